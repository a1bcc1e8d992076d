"""Finds names that the previous release's manual shows, and this one doesn't. As a script, prints each with its page.

Only what the manual shows is stable, so a name that leaves the manual is no longer promised to users. A word is a name
if the old manual shows it as code, and the old product defines it (see DEFINITIONS). It must still be on a page, as
code. A name that a release removes from the product only has to appear in upgrading.md.

A chart's value or a pod's annotation may instead be in the file that explains it, if a page names that file.

This compares words, not meanings. A job's code `busy` counts as shown as long as a page has a lock's code `busy`.
"""

import io
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
PAGE = r"README\.md|deploy/docs/.*\.md|sidecar/clients/.*\.md"
UPGRADE_PAGE = "deploy/docs/upgrading.md"  # the old one has names that its own release had already removed

Files = dict[str, str]  # the text of each path


class Definition(NamedTuple):
    files: str
    pattern: str  # has one group
    name: str = "{}"


PROGRAM = r"(sidecar/(?!clients/|store/\w+/)|health/).*\.[ch]"
STORES = r"sidecar/store/.*\.[ch]"
COMMANDS = r"sidecar/(cli|config)/.*\.[ch]"
CLIENTS = r"sidecar/clients/(c|go|java|node|python|sh)/(?![eE]xample|.*\.md).*"
API = r"sidecar/openapi\.yaml"
DEFINITIONS = (
    # Subcommands, socket verbs, JSON fields, codes, log events, metrics and their labels.
    Definition(PROGRAM, r'"([a-z][\w-]*)(?=\\?"|\\n| %)'),
    Definition(PROGRAM, r'\b(\w+)=\\"'),
    # Stores have many words of their servers, but those have no hyphen.
    Definition(STORES, r'"([a-z]+(?:-[a-z]+)+)"'),
    Definition(STORES, r'\bLOG_[A-Z]+\("(\w+)"'),
    # Options, their twins that read a file, and headers.
    Definition(COMMANDS, r"(?:^ *\" +|\bor |, )(--[a-z][a-z-]+|-[a-zA-Z]\b)"),
    Definition(f"{COMMANDS}|{STORES}", r'name = "([a-z-]+)"', "--{}"),
    Definition(f"{COMMANDS}|{STORES}", r'name = "([a-z-]+)"', "--{}-file"),
    Definition(PROGRAM, r'"((?:[A-Z][a-z]+-)+[A-Z][a-z]+|Origin)"'),
    # Routes, parameters, fields and codes.
    Definition(API, r"^  (/\S+):"),
    Definition(API, r"^ +([a-z]\w+):"),
    Definition(API, r"\b(?:name|operationId): (\w+)"),
    Definition(API, r"\b([a-z]+(?:-[a-z]+)+)(?=[,\]`])"),
    # The clients' codes, functions and options, and those of the guards and the library chart.
    Definition(CLIENTS, r"""(?:["']|gavel_\w+ )([a-z]+(?:-[a-z]+)+)["' ]"""),
    Definition(CLIENTS,
               r"(?:\b(?:def|class|type) |^const |^func (?:\(.*?\) )?|^ *public [^(=]* (?=\w+\())([A-Za-z]\w+)"),
    Definition(r"sidecar/clients/(c/gavel\.h|node/.*\.d\.mts|go/gavel\.go)",
               r"^\s+(?:\w+ )*(?:\(?\*)?([A-Za-z]\w+)\??[:;()<]"),
    Definition(r"sidecar/clients/guards/.*\.py", r"^(?:def|class) ([A-Za-z]\w+)"),
    Definition(r"sidecar/clients/guards/.*\.sql", r"\b(\w+) interval\b"),
    Definition(r"deploy/helm/.*/_public\.tpl", r'define "gavel-sidecar\.(\w+)"'),
    Definition(r"deploy/monitoring/alerts\.yaml", r"^ {10}(\w+):"),  # the alerts' labels and annotations
    # Whatever has gavel's own prefix: alerts, SQL objects, and functions in C and the shell.
    Definition(r"(?!.*\.md$).*", r"\b(gavel_[a-z_]+|Gavel[A-Z]\w+)"),
)
VALUES = ("deploy/helm/gavel/values.yaml", "deploy/helm/gavel/charts/gavel-sidecar/values.yaml")
ANNOTATIONS = "deploy/kubernetes/inject.yaml"

# Words that the rules above mistake for gavel's names.
NOT_NAMES = {
    "cd", "export", "link", "sleep", "timens_offsets",  # the shell's and the kernel's
    "Content-Type", "down-after-milliseconds", "for", "verify-full",  # HTTP's, Sentinel's, Prometheus' and libpq's
    "request",  # a column's heading
}

CODE = re.compile(r"^ *```(?P<language>\w*)\n(?P<block>.*?)^ *```|`(?P<span>[^`]+)`|^    (?P<line>[^\n]*)",
                  re.DOTALL | re.MULTILINE)
WORD = re.compile(r"(?<![\w/-])gavel/[a-z-]+(?![\w/.-])|(?:(?<![\w./-])|(?<=\d))/(?:v1/)?[a-z]+(?:/[\w{}-]+)*"
                  r"|-{0,2}\w+(?:-\w+)*")
# A plain word such as "time" is in code by chance, unless it stands in one of these places.
PLAIN = re.compile(r"[A-Za-z][a-z]*")
PLACEHOLDER = re.compile(r"(?!GAVEL_)[A-Z_]+")
PLACES = re.compile(r"\A(?:<- )?(?:error )?(\w+)(?=\Z|[(=]| +[A-Z\[]|  )|\bgavel(?:ctl)? (\w+)"
                    r'|[?&](\w+)=|"(\w+)":|\.([A-Z]\w+)\(')


def normal(word: str) -> str:
    """/v1/jobs/import and /v1/jobs/{name} are one route."""
    return re.sub(r"^(/v1/\w+|/leader)/[^/]+", r"\1/NAME", word)


def words_in(code: str) -> set[str]:
    return {normal(word) for word in WORD.findall(code)}


def shown_on(page: str) -> set[str]:
    """All words in the page's code. Only the names of alerts count in its prose too."""
    code = "\n".join(found["block"] or found["span"] or found["line"] or "" for found in CODE.finditer(page))
    return words_in(code) | set(re.findall(r"\bGavel[A-Z]\w+", page))


def promised_on(page: str) -> set[str]:
    """Like shown_on(), but without the words that an example has by chance."""
    placed = {"".join(groups) for found in CODE.finditer(page)
              for groups in PLACES.findall(found["block"] or found["span"] or found["line"] or "")
              if found["language"] in (None, "sh", "text", "json")}
    return {word for word in shown_on(page)
            if not PLACEHOLDER.fullmatch(word) and (word in placed or not PLAIN.fullmatch(word))}


def defined_in(files: Files) -> set[str]:
    return {normal(definition.name.format(found)) for definition in DEFINITIONS for path, text in files.items()
            if re.fullmatch(definition.files, path) for found in re.findall(definition.pattern, text, re.MULTILINE)}


def pages_in(files: Files) -> Files:
    return {path: text for path, text in files.items() if re.fullmatch(PAGE, path)}


def places_of_names(old: Files) -> Iterator[tuple[str, str, tuple[str, ...]]]:
    """Each name, its page, and the files to which it may move."""
    defined = defined_in(old)
    values = {key for path in VALUES for key in re.findall(r"^ *(\w+):", old.get(path, ""), re.MULTILINE)}
    for path, page in pages_in(old).items():
        for word in sorted(promised_on(page) - NOT_NAMES) if path != UPGRADE_PAGE else ():
            # The program builds the names of its variables from those of its options.
            if word in defined or re.fullmatch(r"GAVEL_\w*[A-Z]", word):
                yield word, path, ()
            elif word in values:
                yield word, path, VALUES
            elif word.startswith("gavel/") and word in words_in(old.get(ANNOTATIONS, "")):
                yield word, path, (ANNOTATIONS,)


def missing(old: Files, new: Files) -> dict[str, list[str]]:
    """The old pages of each name that is gone."""
    pages = pages_in(new).values()
    shown = {word for page in pages for word in shown_on(page)}
    explained = {path: words_in(new.get(path, "")) for path in (*VALUES, ANNOTATIONS)
                 if any(Path(path).name in page for page in pages)}
    gone: dict[str, list[str]] = {}
    for name, page, files in places_of_names(old):
        if name not in shown and not any(name in explained.get(path, ()) for path in files):
            gone.setdefault(name, []).append(page)
    return gone


def files_of(commit: str) -> Files:
    """Empty if the clone lacks the commit."""
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit, "README.md", "deploy", "health", "sidecar"],
                             capture_output=True, check=False)
    if archive.returncode != 0:
        return {}
    with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as tar:
        return {member.name: file.read().decode(errors="replace") for member in tar
                if member.isfile() and (file := tar.extractfile(member))}


def main() -> int:
    old_commit = (ROOT / "tests/setup/old_commit").read_text().strip()
    old = files_of(old_commit)
    if not old:
        print(f"Commit {old_commit} is not in this clone's history.")
        return 77
    paths = [ROOT / "README.md", *ROOT.glob("deploy/docs/**/*.md"), *ROOT.glob("sidecar/clients/**/*.md"),
             *(ROOT / path for path in (*VALUES, ANNOTATIONS))]
    gone = missing(old, {str(path.relative_to(ROOT)): path.read_text() for path in paths})
    print("\n".join(f"{name}: was in {', '.join(pages)}" for name, pages in gone.items()) or "no name is missing")
    return 1 if gone else 0


if __name__ == "__main__":
    sys.exit(main())
