"""run.py repeats a search unless the same program has found it safe with the same arguments."""

import pathlib
import subprocess
import sys

import pytest

RUN = pathlib.Path(__file__).with_name("run.py")


def run_group(build: pathlib.Path, group: str, script: str) -> tuple[bool, list[str]]:
    """Uses `script` as the search. Returns whether the group passed, and the arguments of each search that ran."""
    program, calls = build / "tests/search/search", build / "calls"
    program.parent.mkdir(parents=True, exist_ok=True)
    program.write_text(f'#!/bin/sh\necho "$*" >>"{calls}"\n{script}\n')
    program.chmod(0o755)
    calls.write_text("")
    done = subprocess.run([sys.executable, RUN, build, group], capture_output=True, check=False)
    return done.returncode == 0, calls.read_text().splitlines()


def test_only_a_new_program_or_new_arguments_are_searched(tmp_path: pathlib.Path) -> None:
    passed, calls = run_group(tmp_path, "quick", ": old")
    assert passed and calls
    assert run_group(tmp_path, "quick", ": old") == (True, [])
    assert run_group(tmp_path, "walks", ": old") == run_group(tmp_path / "fresh", "walks", ": old")
    assert run_group(tmp_path, "quick", ": new") == (True, calls)


@pytest.mark.parametrize("ending", ["exit 1", "exit 2", "kill -9 $$"], ids=["violation", "cut short", "killed"])
def test_a_search_that_did_not_pass_is_repeated(tmp_path: pathlib.Path, ending: str) -> None:
    script = f'[ "$1" != etcd ] || {ending}'
    _, calls = run_group(tmp_path, "quick", script)
    assert run_group(tmp_path, "quick", script) == (False, [call for call in calls if call.startswith("etcd ")])
