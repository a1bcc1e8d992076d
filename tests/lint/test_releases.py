"""What may name an earlier release, if this one is 0.15.0."""

import pytest

from lint.releases import UPGRADE_PAGE, check_line


@pytest.mark.parametrize("path, line, message", [
    ("sidecar/a.c", "/* Sidecars of 0.9.0 send no such word. */", "names 0.9.0"),
    ("sidecar/a.c", "/* 0.14.0 needs this. */", "names 0.14.0"),
    ("sidecar/a.c", "/* PREVIOUS(0.13.0) */", "delete the code for 0.13.0"),
    ("sidecar/a.c", "/* An older sidecar sends no such word. */", '"older sidecar"'),
    ("sidecar/a.c", "/* Version 0.2 takes no options. */", '"Version 0.2"'),
    (UPGRADE_PAGE, "## From 0.13.0", "names 0.13.0"),
    ("sidecar/a.c", "/* STORED(0.2.0), PREVIOUS(0.14.0), 0.15.0, 10.0.1.0, 0.0.0.0, libmicrohttpd 0.9.72 */", None),
    (UPGRADE_PAGE, "## From 0.14.0", None),
    ("tests/a.py", "# a record of 0.2.0", None),
])
def test_lines(path: str, line: str, message: str | None) -> None:
    findings = list(check_line(path, line, "0.14.0", "0.15.0"))
    assert [str(message) in finding for finding in findings] == ([True] if message else []), findings
