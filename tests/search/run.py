#!/usr/bin/env python3
"""Runs the searches of searches.py, and checks that each ends as expected.

    tests/search/run.py BUILD GROUP...

The groups are quick, walks, conditions and planted, and wide/STORE for the single kinds of fault and their pairs.
small has quick and the smaller searches of wide/*. A search that ends complete and safe is recorded in
BUILD/tests/search/safe, and is not repeated until the program or its arguments change.
"""

import hashlib
import pathlib
import shlex
import subprocess
import sys
import tempfile

sys.dont_write_bytecode = True

import searches  # noqa: E402
from planted import Change  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
# Only for a search that would never end. Each of them needs much less.
SECONDS_MAX = 1800


def build_with(changes: list[Change], build: pathlib.Path, folder: pathlib.Path) -> pathlib.Path:
    """The changed files come before the library, so the linker takes them instead of the shipped ones."""
    texts: dict[str, str] = {}
    for file, old, new in changes:
        text = texts.get(file) or (ROOT / file).read_text()
        if text.count(old) != 1:
            sys.exit(f"planted.py: expected once in {file}, found {text.count(old)} times: {old}")
        texts[file] = text.replace(old, new)
    sources = [folder / file for file in texts]
    for source, text in zip(sources, texts.values()):
        source.parent.mkdir(parents=True, exist_ok=True)
        source.write_text(text)
    compiler = shlex.split((build / "compiler").read_text())
    program = folder / "search"
    subprocess.run([*compiler, "-w", HERE / "search.c", *sources, build / "libgavel_search.a", "-o", program],
                   check=True)
    return program


def records_of(program: pathlib.Path) -> pathlib.Path:
    """A file with the arguments of each safe search on a line. Nothing else influences the program's result."""
    records = program.parent / "safe" / hashlib.sha256(program.read_bytes()).hexdigest()
    records.parent.mkdir(exist_ok=True)
    records.touch()
    return records


def check(search: searches.Search, build: pathlib.Path) -> bool:
    """Runs the search, unless it is already known to be safe."""
    if search.finds or search.planted:
        return ends_as_expected(search, build)
    records = records_of(build / "search")
    if search.words in records.read_text().splitlines():
        print(f"search {search.words}: not repeated, because this program has passed it")
        return True
    if not ends_as_expected(search, build):
        return False
    with records.open("a") as file:
        file.write(f"{search.words}\n")
    return True


def ends_as_expected(search: searches.Search, build: pathlib.Path) -> bool:
    with tempfile.TemporaryDirectory() as folder:
        program = build_with(search.planted, build, pathlib.Path(folder)) if search.planted else build / "search"
        done = subprocess.run([program, *search.words.split(), f"seconds={SECONDS_MAX}"], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=False)
    if search.finds:
        good = done.returncode == 1 and f"\nVIOLATION: {search.finds}" in done.stdout
        print(f"\n{search.title}:")
    else:
        good = done.returncode == 0
    separator = ": " if good and not search.finds else "\n"
    print(f"search {search.words}{separator}{done.stdout}", end="")
    if not good:
        print(f"FAILED: expected {search.finds or 'a complete search without a violation'}")
    sys.stdout.flush()
    return good


def main() -> None:
    if len(sys.argv) < 3 or not set(sys.argv[2:]) <= searches.GROUPS.keys():
        sys.exit(__doc__)
    build = pathlib.Path(sys.argv[1], "tests/search").resolve()
    results = [check(search, build) for group in sys.argv[2:] for search in searches.GROUPS[group]]
    print(f"\n{sum(results)} of {len(results)} searches ended as expected")
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
