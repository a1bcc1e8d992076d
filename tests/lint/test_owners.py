"""lint/owners.py finds each way to change a grant, the delay or the losses, and allows reading."""

import pathlib

import pytest

from lint import owners


@pytest.mark.parametrize("statement,allowed", [
    ("e->next_op_ns = e->grant.lease.boot_deadline_ns", True),
    ("grant_abandon(&e->grant)", True),
    ("e->grant.phase = GRANT_LEADING", False),
    ("e->grant.config = e->config", False),
    ("struct grant *g = &e->grant; g->notes.own.token++", False),
    ("e->grant.ended[0][0] = 1", False),
    ("shortcuts_give_up(&e->grant.notes)", False),
    ("shortcuts_give_up((struct shortcut_notes *)&e->grant.notes)", False),
    ("e[0].grant = e[1].grant", False),
    ("memset(&e->grant, 0, sizeof e->grant)", False),
    ("e->next_op_ns = e->delay.expiry_ns", True),
    ("e->delay.goes_last = true", False),
    ("e->losses.unreliable = true", False),
    ("memset(&e->delay, 0, sizeof e->delay)", False),
])
def test_statement(statement: str, allowed: bool, tmp_path: pathlib.Path) -> None:
    source = tmp_path / "other.c"
    source.write_text('#include "election/election.h"\n#include <string.h>\n'
                      f"void f(struct election *e) {{ {statement}; }}\n")
    assert all(owners.errors(source, field) == "" for field in owners.TYPES) == allowed
