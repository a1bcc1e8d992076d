"""The repository can be checked out on Windows and macOS, to build the image there."""

import re
import subprocess
from collections import Counter
from pathlib import Path, PurePosixPath

from kit.readme import ROOT

DEVICES = {"aux", "con", "conin$", "conout$", "nul", "prn",
           *(f"{port}{number}" for port in ("com", "lpt") for number in range(10))}


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True)


def files_and_folders() -> set[PurePosixPath]:
    files = [PurePosixPath(name) for name in git("ls-files", "-z").split("\0")]
    return {path for file in files for path in (file, *file.parents) if path.name}


def windows_refuses(name: str) -> bool:
    if name.split(".")[0].rstrip().lower() in DEVICES:
        return True
    return name.endswith((" ", ".")) or re.search(r'[\x00-\x1f"*:<>?\\|]', name) is not None


def test_windows_accepts_every_name() -> None:
    assert [path for path in files_and_folders() if windows_refuses(path.name)] == []


def test_no_names_differ_only_in_case() -> None:
    counts = Counter(str(path).lower() for path in files_and_folders())
    assert [name for name, count in counts.items() if count > 1] == []


def test_line_endings_are_not_converted(tmp_path: Path) -> None:
    """Git for Windows sets core.autocrlf by default."""
    for setting in ("true", "false"):
        git("-c", f"core.autocrlf={setting}", "checkout-index", "--all", f"--prefix={tmp_path}/{setting}/")
    subprocess.run(["diff", "-rq", "true", "false"], cwd=tmp_path, check=True)
