"""exec, job and lock in an interactive shell: who gets the terminal, and what Ctrl-Z and Ctrl-C do."""
from __future__ import annotations

import contextlib
import os
import re
import select
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from e2e.support.crew import PATIENCE_S
from kit.clock import wait_until
from kit.gavel_exec import children_of, is_running
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, clean_env
from kit.violation import in_time

pytestmark = pytest.mark.quick

VERBS = {"exec": "exec", "job": "job x --once-per 1h --now", "lock": "lock x"}
READS = """sh -c 'echo ready $$. >&2; while read x </dev/tty; do echo "got $x" >&2; done'"""
SLEEPS = """sh -c 'echo ready $$. >&2; exec sleep 600'"""


class Shell:
    """Interactive bash. $G is the start of a command line, up to CMD."""

    def __init__(self, folder: str, prefix: str) -> None:
        self.master, slave = os.openpty()
        self.unread = ""
        self.process = subprocess.Popen(
            ["env", "--default-signal", "setsid", "-c", "bash", "--norc", "--noediting", "+o", "history", "-i"],
            stdin=slave, stdout=slave, stderr=slave, cwd=folder, env={**clean_env(), "PS1": "[$?]> ", "G": prefix})
        os.close(slave)

    def type(self, keys: str) -> None:
        os.write(self.master, keys.encode())

    def expect(self, pattern: str) -> re.Match[str]:
        while not (found := re.search(pattern, self.unread)):
            in_time(select.select([self.master], [], [], PATIENCE_S)[0], f"no {pattern!r} in {self.unread!r}")
            self.unread += os.read(self.master, 4096).decode()
        self.unread = self.unread[found.end():]
        return found

    def begin(self, line: str) -> int:
        """Returns the pid of CMD."""
        self.type(line + "\n")
        return int(self.expect(r"ready (\d+)\.")[1])

    def prompt(self) -> tuple[int, str]:
        """The exit status, and the output up to the prompt."""
        found = self.expect(r"(?s)(.*?)\[(\d+)\]> ")
        return int(found[2]), found[1]

    def close(self) -> None:
        processes = [self.process.pid]
        for process in processes:
            with contextlib.suppress(OSError):
                processes += children_of(process)
                os.kill(process, signal.SIGKILL)
        self.process.wait()
        os.close(self.master)


def state_of(process: int) -> tuple[str, int]:
    """With its parent."""
    state, parent = Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[:2]
    return state, int(parent)


@pytest.fixture(params=VERBS)
def shell(request: pytest.FixtureRequest, start: Callable[..., Sidecar], folder: str) -> Iterator[Shell]:
    if request.param == "private":
        prefix = f"{os.path.abspath(GAVEL)} lock x --store local:{folder}/locks --mode efficiency --"
    else:
        ttl = ["--ttl", "500ms"] if request.param == "job" else []  # a first job may wait for one ttl
        socket_path = start("a", "--mode", "efficiency", *ttl, store=f"local:{folder}/locks").socket_path
        prefix = f"{os.path.abspath(GAVELCTL)} {VERBS[request.param]} --socket {socket_path} --"
    with contextlib.closing(Shell(folder, prefix)) as opened:
        opened.prompt()
        yield opened


def test_a_pager_and_the_command_take_turns(shell: Shell, folder: str) -> None:
    os.mkfifo(f"{folder}/turn")  # opened once: a second reader could get the first writer's end of file
    pager = 'read x; read x </dev/tty; echo "pager got $x"; echo >&3\n'
    command = 'echo; read x <&3; read x; echo "command got $x" >&2\n'
    Path(folder, "pager").write_text("exec 3>turn\n" + pager * 2)
    Path(folder, "command").write_text("exec 3<turn\n" + command * 2)
    shell.type("$G sh command | sh pager\n")
    for word, reader in enumerate(["pager", "command"] * 2):
        shell.type(f"{word}\n")
        shell.expect(f"{reader} got {word}")
    assert shell.prompt()[0] == 0


def test_a_command_from_the_background_gets_the_terminal(shell: Shell) -> None:
    command = shell.begin(f"$G {READS} &")
    wait_until(lambda: state_of(command)[0] == "T", PATIENCE_S)
    shell.type("fg\nword\n")
    shell.expect("got word")


def test_job_control_does_not_stop_the_supervision(shell: Shell) -> None:
    command = shell.begin(f"$G {SLEEPS}")
    supervisor = state_of(command)[1]
    guard = state_of(supervisor)[1]
    shell.expect("\n")
    for number in signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU, signal.SIGTERM:
        os.kill(supervisor, number)
        os.kill(guard, number)
    assert shell.prompt()[0] == 143 and not is_running(command)


@pytest.mark.parametrize("line", [f"$G {READS}", f"$G {READS} | cat", f"$G timeout 600 {READS}"],
                         ids=["alone", "pipeline", "wrapped"])
def test_ctrl_z_is_refused(shell: Shell, line: str) -> None:
    shell.begin(line)
    shell.type("first\n")
    shell.expect("got first")
    shell.type("\x1a")
    shell.expect("cannot be suspended")
    shell.type("word\n")
    shell.expect("got word")
    shell.type("\x04")
    assert shell.prompt()[0] == 0


@pytest.mark.parametrize("shell", [*VERBS, "private"], indirect=True)
def test_ctrl_c_ends_a_script(shell: Shell, folder: str) -> None:
    traps = """sh -c 'trap "exit 1" INT; echo ready $$. >&2; while :; do sleep 0.05; done'"""
    for line in f"$G {SLEEPS}", f"$G {SLEEPS} </dev/null", f"$G {traps}":
        Path(folder, "script").write_text(f"{line}\necho went on\n")
        shell.begin("bash script")
        shell.type("\x03")
        status, text = shell.prompt()
        assert status == 130 and "went on" not in text, line


@pytest.mark.parametrize("shell", ["lock"], indirect=True)
def test_ctrl_c_leaves_a_descendant_time(shell: Shell, folder: str) -> None:
    Path(folder, "worker").write_text("trap '' INT TERM; echo ready $$. >&2; read x <go; sleep 1.2; echo finished")
    os.mkfifo(f"{folder}/go")
    shell.begin("$G sh -c 'sh worker & wait'")
    shell.type("\x03")
    Path(folder, "go").write_text("\n")
    assert "finished" in shell.prompt()[1]


@pytest.mark.parametrize("shell", ["exec"], indirect=True)
def test_a_standby_ends_with_its_terminal(shell: Shell) -> None:
    shell.type("${G% --socket*} --socket /none --timeout 1h -- true\n")
    shell.expect("waiting: no sidecar")
    guard, = children_of(shell.process.pid)
    with open(os.devnull, "rb") as null:
        os.dup2(null.fileno(), shell.master)  # hangs up
    wait_until(lambda: not is_running(guard), PATIENCE_S)


def test_another_sigint_does_not_end_a_script(shell: Shell, folder: str) -> None:
    Path(folder, "script").write_text("$G sh -c 'kill -INT 0'\necho went on $?\n")
    shell.type("bash script\n")
    status, text = shell.prompt()
    assert status == 0 and "went on 130" in text
