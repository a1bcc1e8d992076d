"""lint/owners.py finds each way to change a struct that has another owner, and allows reading."""

import pathlib
import subprocess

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


def in_function(statement: str, parameters: str, folder: pathlib.Path) -> pathlib.Path:
    source = folder / "other.c"
    source.write_text(f'#include "members/state.h"\n#include <string.h>\nvoid f({parameters}) {{ {statement}; }}\n')
    return source


RULE = "struct work *work, const struct candidacy *c"
CALLER = "struct group *group, struct candidacy *candidacy"


@pytest.mark.parametrize("statement,allowed", [
    ("work->until_ns = c->step_down.next_try_ns", True),
    ("c->step_down.next_try_ns = 0", False),
    ("c->group->sync.failures++", False),
    ("c->group->candidacies[0].flapping.losses = 0", False),
    ("c->group->roster.others[0]->declined = true", False),
    ("group_candidacy(c->group, 0)->pinned = true", False),
    ("step_down_settle(&c->step_down, c)", False),
])
def test_an_ordinary_build_refuses_a_rule(statement: str, allowed: bool, tmp_path: pathlib.Path) -> None:
    command = owners.compiler(in_function(statement, RULE, tmp_path), str(tmp_path))
    assert (subprocess.run([*command, "-fsyntax-only", "-Werror"], check=False).returncode == 0) == allowed


@pytest.mark.parametrize("name,parameters,statement,allowed", [
    ("readiness/work.c", RULE, "work->until_ns = 0; group_wake_at(c->group, 0)", True),
    ("readiness/stuck.c", RULE, "work->until_ns = 0", False),
    ("readiness/work.c", RULE, "c->group->agenda->wake_ns = 0", False),
    ("readiness/work.c", RULE, "c->group->roster.cells[0]->member.late = true", False),
    ("readiness/work.c", RULE, "((struct step_down *)&c->step_down)->refusals = 0", False),
    ("readiness/work.c", RULE, "memset(c->group->agenda, 0, 1)", False),
    ("readiness/work.c", RULE, "work->overran = c->group->commands.first != nullptr", False),
    ("readiness/work.c", CALLER, "", False),
    ("group.c", CALLER, "candidacy->pinned = true; work_end(&candidacy->work, group)", True),
    ("group.c", CALLER, "candidacy->work.until_ns = 0", False),
    ("group.c", CALLER, "group->history.own = nullptr", False),
    ("group.c", CALLER, "memset(&group->sync, 0, sizeof group->sync)", False),
])
def test_members(name: str, parameters: str, statement: str, allowed: bool, tmp_path: pathlib.Path) -> None:
    assert (owners.member_errors(in_function(statement, parameters, tmp_path), name) == "") == allowed
