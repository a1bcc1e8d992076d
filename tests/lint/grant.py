"""Checks that only election/grant.c changes a grant.

The other files are compiled against a copy of grant.h in which every field is const. The real header can't do that,
because C wants a struct to have the same definition in all files.
"""

from __future__ import annotations

import pathlib
import re
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
SIDECAR = ROOT / "sidecar"
# The compiler accepts these for a whole struct, even if its fields are const.
OVERWRITE = re.compile(r"\bmem(?:set|cpy|move)\([^,]*\bgrant,.*")


def read_only_header() -> str:
    text = (SIDECAR / "election/grant.h").read_text()
    before, fields, after = re.split(r"(?<=\nstruct grant \{\n)(.*?)(?=\n\};)", text, flags=re.DOTALL)
    return before + re.sub(r"\b(?=\w+(\[\w+\])*;)", "const ", fields) + after


def errors(source: pathlib.Path) -> str:
    """Where the file changes a grant. Empty if it doesn't."""
    with tempfile.TemporaryDirectory() as folder:
        header = pathlib.Path(folder, "election", "grant.h")
        header.parent.mkdir()
        header.write_text(read_only_header())
        command = ["cc", "-std=c11", "-D_GNU_SOURCE", f"-I{folder}", f"-I{SIDECAR}", f"-I{ROOT}", str(source)]
        if str(header) not in subprocess.check_output([*command, "-MM", "-MG"], text=True):
            return ""
        done = subprocess.run([*command, "-fsyntax-only", "-Wcast-qual"], capture_output=True, text=True, check=False)
    return done.stderr + "".join(f"{source}: {line}\n" for line in OVERWRITE.findall(source.read_text()))


def main() -> None:
    sources = {*SIDECAR.rglob("*.c"), *(ROOT / "health").glob("*.c")} - {SIDECAR / "election/grant.c"}
    users = [path for path in sorted(sources) if re.search(r"(\.|->|struct )grant\b", path.read_text())]
    assert users
    if found := "".join(map(errors, users)):
        sys.exit(f"{found}Only election/grant.c may change a grant. Call one of its functions instead.")


if __name__ == "__main__":
    main()
