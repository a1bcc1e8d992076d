"""The marked blocks of the manual, so that the tests run the commands it shows."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
README = os.path.join(ROOT, "README.md")
PATCH = "deploy/kubernetes/sidecar-patch.yaml"
WITHOUT_DUE = "tests/kit/jobs_without_due.md"
INSTALL_PAGE = "deploy/docs/guides/install.md"
PAGES = ("README.md", *sorted(str(page.relative_to(ROOT)) for page in Path(ROOT, "deploy/docs").rglob("*.md")),
         "deploy/kubernetes/README.md", "deploy/example/forward.md", "tests/README.md", "tests/bench/README.md")


def guides(*names: str) -> tuple[str, ...]:
    """A name may end with #ANCHOR."""
    return tuple("deploy/docs/guides/{}.md{}{}".format(*name.partition("#")) for name in names)


FENCING = (*guides("guards"), "deploy/docs/reference/tokens.md#repair-a-fence")


def anchor_of(heading: str) -> str:
    """As GitHub makes it."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def section_in(text: str, anchor: str) -> str:
    """From the heading with this anchor to the next one of the same or a higher level."""
    block_or_heading = re.finditer(r"^```.*?^```|^(#+) ([^\n]*)", text, re.DOTALL | re.MULTILINE)
    headings = [found for found in block_or_heading if found[1]]
    (start,) = [found for found in headings if anchor_of(found[2]) == anchor]
    ends = [found.start() for found in headings if found.start() > start.start() and len(found[1]) <= len(start[1])]
    return text[start.start():min(ends, default=len(text))]


def text_of(*pages: str) -> str:
    """Here and below, PAGE#ANCHOR stands for one section of a page."""
    parts = []
    for page in pages:
        path, _, anchor = str(page).partition("#")
        text = Path(ROOT, path).read_text(encoding="utf-8")
        parts.append(section_in(text, anchor) if anchor else text)
    return "".join(parts)


def prose_of(*pages: str) -> str:
    """The text on one line, so that a search does not depend on where its lines break."""
    return " ".join(text_of(*pages).split())


def source_of(*files: str | Path) -> str:
    """The text of C files without their comments."""
    literal_or_comment = r"""("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|/\*.*?\*/|//[^\n]*"""
    return re.sub(literal_or_comment, lambda found: found[1] or " ", text_of(*map(str, files)), flags=re.DOTALL)


def commands(*pages: str) -> list[tuple[str, str]]:
    """(mark, text) of every block of shell commands on these pages, or on all."""
    found = []
    for page in pages or PAGES:
        text = text_of(page)
        blocks = re.findall(r"(?:<!-- test: (\w+) -->\n)?```sh\n(.*?)```", text, re.DOTALL)
        assert len(re.findall("^```sh", text, re.MULTILINE)) == len(blocks), page
        found += blocks
    return found


class Block(NamedTuple):
    kind: str
    text: str
    output: str  # what the page says that it prints


def blocks_in(text: str) -> list[Block]:
    """The marked blocks of commands, each with the block of text that directly follows it."""
    pattern = r"<!-- test: (\w+) -->\n```sh\n(.*?)```\n(?:```text\n(.*?)```)?"
    return [Block(*found) for found in re.findall(pattern, text, re.DOTALL)]


def first_use() -> list[Block]:
    """The README's demonstration, and then the installation and the first sidecar."""
    demonstration = [block for block in blocks_in(text_of("README.md")) if block.kind == "once"]
    return demonstration + blocks_in(text_of(INSTALL_PAGE))[:2]


def sections_of(page: str) -> dict[str, str]:
    """The text under each heading of the second level."""
    return dict(re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", text_of(page), re.DOTALL | re.MULTILINE))


def block_with(words: str, *pages: str) -> str:
    """The only fenced block on these pages that contains these words, in any language."""
    blocks = re.findall(r"^```\w+\n(.*?)^```", text_of(*pages), re.DOTALL | re.MULTILINE)
    (text,) = [block for block in blocks if words in block]
    return str(text)


def with_example(block: str) -> str:
    """Replaces a block's import of deploy/example/sidecar.py with that file, which gives a whole program."""
    return re.sub(r"from sidecar import .*", lambda _: text_of("deploy/example/sidecar.py"), block)


def framework(words: str) -> str:
    """The block with the mark `framework` that contains these words."""
    (text,) = [text for kind, text in commands() if kind == "framework" and words in text]
    return text


def assert_prints(shown: str, printed: str) -> None:
    """Compares all but tokens, times and the widths of columns. A first line `...` stands for any lines."""
    def lines(text: str) -> list[str]:
        text = re.sub(r"\b\d{13}\b", "TOKEN", text)
        text = re.sub(r"leader TOKEN \d+ \w+", "leader TOKEN TIME TIME", text)
        text = re.sub(r'\d+ ms\b|\d+s ago|(?<=_ms":)\d+|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d', "TIME", text)
        return [" ".join(line.split()) for line in text.splitlines()]
    expected, actual = lines(shown), lines(printed)
    if expected[:1] == ["..."]:
        expected = expected[1:]
        actual = actual[-len(expected):]
    assert actual == expected, f"the manual shows:\n{shown}\nbut this was printed:\n{printed}"


END_OF_BLOCK = "-- end of block --\n"


def as_one_script(blocks: list[Block]) -> str:
    """A bash script that runs the blocks in one shell, as a reader would, and stops at the first failure."""
    script = "exec 2>&1\nset -euo pipefail\ntrap 'kill $(jobs -p) 2>/dev/null || :; wait' EXIT\n"
    for block in blocks:
        script += block.text
        script += f"printf %s {shlex.quote(END_OF_BLOCK)}\n"
    return script


def assert_each_prints(blocks: list[Block], printed: str) -> None:
    """Checks the output of as_one_script(). Only an installation may print what the page doesn't show."""
    parts = (printed.rstrip("\n") + "\n").split(END_OF_BLOCK)
    assert len(parts) == len(blocks) + 1, printed[-3000:]
    for block, part in zip(blocks, parts):
        if block.kind != "install":
            assert_prints(block.output, part)


def sql(mark: str) -> str:
    """The SQL statement with that mark."""
    text = text_of(*PAGES)
    found = re.findall(rf"<!-- sql: {mark} -->\n```sql\n(.*?)```", text, re.DOTALL)
    assert len(found) == 1, mark
    return found[0]
