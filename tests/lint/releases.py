"""Finds code and pages for releases that need no support any more. As a script, prints each finding.

A release works beside the previous one, which tests/setup/old_commit names, and reads the data of all.

 1. Outside tests/, an earlier version may appear only as STORED(VERSION), on code that reads its data, or as
    PREVIOUS(VERSION), on code for the previous release. So when old_commit moves on, this lists what to delete.
    The upgrade page may name the previous release freely.
 2. The product doesn't speak of an "older sidecar" or the like, which would get around the first rule.
 3. The tests take programs from no commit but old_commit.
"""

import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
UPGRADE_PAGE = "deploy/docs/upgrading.md"
# The lookarounds leave out IP addresses, and a library's version such as 0.9.72.
VERSION = re.compile(r"(?:(?P<mark>STORED|PREVIOUS)\()?(?<![\d.])(?P<version>0\.[1-9]\d*\.0)(?!\.?\d)")
VAGUE = re.compile(r"\b(older|released)[ _](sidecar|client|gavelctl|version)s?\b|\bold_sidecar|sidecar is too old"
                   r"|\bversion 0\.\d\b(?!\.\d)", re.IGNORECASE)
HAS_VERSIONS_OF_FILES = "sidecar/clients/guards/file_fence.py"
COMMIT = re.compile(r"\b[0-9a-f]{7,40}\b")
READS_OLD_GUARDS = "tests/clients/released_guards.py"  # users have installed them in their databases


def git(*arguments: str, stdin: str = "") -> str:
    return subprocess.run(["git", "-C", ROOT, *arguments], input=stdin, capture_output=True, text=True,
                          errors="replace", check=False).stdout


def minor(version: str) -> int:
    return int(version.split(".")[1])


def check_line(path: str, line: str, previous: str, current: str) -> Iterator[str]:
    if path.startswith("tests/"):
        return
    if path.startswith(("sidecar/", "health/")) and path != HAS_VERSIONS_OF_FILES and (words := VAGUE.search(line)):
        yield f'"{words[0]}": delete this, or mark it with STORED(VERSION) or PREVIOUS({previous})'
    for mark, version in VERSION.findall(line):
        if mark == "PREVIOUS" and version != previous:
            yield f"the previous release is {previous}; delete the code for {version}"
        elif not mark and minor(version) < minor(current) and (path, version) != (UPGRADE_PAGE, previous):
            yield f"names {version}; delete this, or mark it with STORED(VERSION) or PREVIOUS({previous})"


def lines_with(pattern: str, *paths: str) -> Iterator[list[str]]:
    """The path, number and text of each line."""
    for hit in git("grep", "-nIiE", pattern, "--", *paths).split("\n")[:-1]:
        yield hit.split(":", 2)


def check_commits(old_commit: str) -> Iterator[str]:
    places = {word: f"{path}:{number}" for path, number, line in lines_with("[0-9a-f]{7}", "tests/*.py", "tests/*.sh")
              if path != READS_OLD_GUARDS for word in COMMIT.findall(line) if not old_commit.startswith(word)}
    kinds = git("cat-file", "--batch-check=%(objecttype)", stdin="".join(word + "\n" for word in places))
    for (word, place), kind in zip(places.items(), kinds.splitlines()):
        if kind == "commit":
            yield f"{place}: names the commit {word}; use tests/setup/old_commit"


def main() -> int:
    old_commit = (ROOT / "tests/setup/old_commit").read_text().strip()
    old_project = git("show", old_commit + ":CMakeLists.txt")
    if not old_project:
        print(f"Commit {old_commit} is not in this clone's history.")
        return 77
    previous, current = (re.findall(r"project\(gavel VERSION (\S+)", text)[0]
                         for text in (old_project, (ROOT / "CMakeLists.txt").read_text()))
    findings = [f"{path}:{number}: {finding}" for path, number, line in lines_with(r"0\.[0-9]|old|released")
                for finding in check_line(path, line, previous, current)]
    findings += check_commits(old_commit)
    print("\n".join(findings) or "no violations")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
