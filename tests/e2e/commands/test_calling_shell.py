"""exec, job and lock leave alone what the calling shell has set up."""

import contextlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from e2e.support.crew import PATIENCE_S
from kit.clock import wait_stopped, wait_until
from kit.gavel_exec import children_of, is_running
from kit.netns import can_mount_privately
from kit.sidecar import GAVEL, Sidecar, clean_env

VERBS = {"exec": "exec", "lock": "lock x", "job": "job x --once-per 1h --now"}
AS_USER = "setpriv --reuid 4101 --regid 4101 --clear-groups"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

# $RUN is gavel, or nothing. `later` returns when the script's own process, which may have become gavel, has exited.
# `orphan` starts a process that loses its parent while the command runs.
FUNCTIONS = """
later() { while [ -d /proc/$$ ]; do sleep 0.01; done; }
orphan() { ( (later; echo orphan) & read x <started ); echo >orphaned; }
"""
AWAIT_ORPHAN = "echo >started; read x <orphaned"
FOR_BOTH = [
    "seq 50000 | $RUN sort -rn | cksum",
    "{ $RUN yes; echo $? >&2; } | head -1",
    "echo \"$($RUN sh -c 'cat; echo three >&3' 3>&2 <<END\ntext\nEND\n)\"",
    "$RUN sh -c 'cat; exit 4' & wait $!",
    "(later; echo background) & exec $RUN sh -c 'echo work; exit 3'",
    "false & exec $RUN true",
    "(later; cksum) <pipe & exec $RUN seq 1000 >pipe",
    f"orphan & exec $RUN sh -c '{AWAIT_ORPHAN}'",
]
FOR_BASH = [
    "$RUN seq 50000 > >(gzip | zcat | cksum); exit $?",
    "$RUN sh -c 'echo out; echo error >&2; exit 3' 2> >(sort >&2); exit $?",
    "$RUN head -1 < <(echo input; later; echo producer >&2); exit $?",
    "exec > >(tee log) 2>&1; echo before; exec $RUN seq 1000",
    "exec > >(tee log); $RUN seq 1000; echo after",
    "coproc { later; echo coprocess >&2; }; exec $RUN true",
]


class Shell:
    """Runs scripts in a folder that is open to all users."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        self.gavel = shutil.copy(GAVEL, folder)
        os.chmod(folder, 0o1777)
        os.mkdir(f"{folder}/counters")
        os.chmod(f"{folder}/counters", 0o777)
        for name in "pipe", "started", "orphaned":
            os.mkfifo(f"{folder}/{name}")
            os.chmod(f"{folder}/{name}", 0o666)

    @contextlib.contextmanager
    def start(self, program: str, script: str, run: str) -> Iterator["subprocess.Popen[str]"]:
        env = clean_env({"RUN": run, "TMPDIR": self.folder})
        if AS_USER in run:
            # A coverage build that can't save its counters fills the pipe with error messages.
            env["GCOV_PREFIX"] = f"{self.folder}/counters"
        with subprocess.Popen([*program.split(), "-c", FUNCTIONS + script], cwd=self.folder, start_new_session=True,
                              env=env, text=True,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def result(self, program: str, script: str, run: str) -> tuple[int, str, str]:
        with self.start(program, script, run) as process:
            return result_of(process)


def result_of(process: "subprocess.Popen[str]") -> tuple[int, str, str]:
    """Reaps the process first, because `later` waits for that. Leaves out the lines that a slow start causes."""
    status = process.wait(PATIENCE_S)
    out, errors = ("".join(line for line in text.splitlines(keepends=True) if ": waiting: " not in line)
                   for text in process.communicate(timeout=PATIENCE_S))
    return status, out, errors


@pytest.fixture
def shell(folder: str) -> Shell:
    return Shell(folder)


@pytest.fixture
def pod(start: Callable[..., Sidecar]) -> Sidecar:
    started = start("a", "--mode", "efficiency", "--ttl", "3s", "--socket-mode", "0666")
    os.chmod(started.folder, 0o755)
    return started


@pytest.mark.parametrize("user", [pytest.param("", id="same-user", marks=pytest.mark.quick),
                                  pytest.param(AS_USER, id="below-root", marks=needs_root)])
@pytest.mark.parametrize("verb", VERBS)
def test_output_and_status_are_as_without_gavel(verb: str, user: str, shell: Shell) -> None:
    election = "" if verb == "lock" else "--election a"
    run = f"{user} {shell.gavel} {VERBS[verb]} {election} --store local:{shell.folder}/store --mode efficiency --"
    for program, scripts in ("dash", FOR_BOTH), ("bash", FOR_BOTH + FOR_BASH):
        for script in scripts:
            assert shell.result(program, script, run) == shell.result(program, script, user), (program, script)


@contextlib.contextmanager
def beside_an_orphan(shell: Shell, pod: Sidecar, verb: str) -> Iterator[tuple["subprocess.Popen[str]", dict[str, int]]]:
    """Yields the script and the processes by name. The worker has a session of its own, and ends with its input."""
    script = f"""orphan & exec $RUN sh -c '{AWAIT_ORPHAN}; setsid sh -c "echo \\$\\$; exec cat"; exit'"""
    with shell.start("dash", script, f"{GAVEL} {VERBS[verb]} --socket {pod.socket_path} --") as process:
        assert process.stdout
        worker = int(process.stdout.readline())
        reaper = children_of(process.pid)[-1]
        supervisor, = children_of(reaper)
        yield process, {"guard": process.pid, "reaper": reaper, "supervisor": supervisor, "worker": worker}


@pytest.mark.parametrize("victim, number, status", [
    ("guard", signal.SIGTERM, 143), ("guard", signal.SIGKILL, -9), ("reaper", signal.SIGKILL, 125),
    ("supervisor", signal.SIGKILL, 125)])
def test_only_the_command_ends_with_gavel(victim: str, number: int, status: int, shell: Shell, pod: Sidecar) -> None:
    with beside_an_orphan(shell, pod, "lock") as (process, pids):
        os.kill(pids[victim], number)
        successor = f"{GAVEL} lock x --socket {pod.socket_path} --"
        assert shell.result("dash", f"$RUN test ! -d /proc/{pids['worker']}", successor)[0] == 0
        assert result_of(process)[:2] == (status, "orphan\n")


def test_the_deadline_holds_with_a_frozen_supervisor(shell: Shell, pod: Sidecar) -> None:
    with beside_an_orphan(shell, pod, "lock") as (process, pids):
        os.kill(pids["supervisor"], signal.SIGSTOP)
        wait_stopped(lambda: not is_running(pids["worker"]), 15)
        os.kill(pids["supervisor"], signal.SIGCONT)
        assert result_of(process)[:2] == (124, "orphan\n")


@pytest.mark.parametrize("frozen, killed", [("reaper", "supervisor"), ("supervisor", "reaper")])
def test_the_guard_wakes_the_survivor(frozen: str, killed: str, shell: Shell, pod: Sidecar) -> None:
    with beside_an_orphan(shell, pod, "lock") as (process, pids):
        os.kill(pids[frozen], signal.SIGSTOP)
        os.kill(pids[killed], signal.SIGKILL)
        wait_stopped(lambda: not is_running(pids["worker"]), 15)
        assert result_of(process)[:2] == (125, "orphan\n")


def test_a_frozen_reaper_does_not_delay_the_exit(shell: Shell, pod: Sidecar) -> None:
    with beside_an_orphan(shell, pod, "lock") as (process, pids):
        os.kill(pids["reaper"], signal.SIGSTOP)
        process.terminate()
        assert result_of(process)[:2] == (143, "orphan\n")


def processor_ticks(pid: int) -> int:
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]))


def test_a_job_without_its_supervisor_ends_with_its_command(shell: Shell, pod: Sidecar) -> None:
    with beside_an_orphan(shell, pod, "job") as (process, pids):
        os.kill(pids["supervisor"], signal.SIGKILL)
        wait_until(lambda: not is_running(pids["supervisor"]), PATIENCE_S)
        before = processor_ticks(process.pid)
        again = shell.result("dash", "$RUN true", f"{GAVEL} {VERBS['job']} --socket {pod.socket_path} --")
        time.sleep(0.3)
        assert "still running" in again[2] and processor_ticks(process.pid) - before < 5
        os.kill(pids["worker"], signal.SIGTERM)
        assert result_of(process)[:2] == (125, "orphan\n")


@pytest.mark.skipif(not can_mount_privately(), reason="needs root, and / as a mount point")
def test_process_1_does_not_wait_for_the_orphans_of_others(shell: Shell, pod: Sidecar) -> None:
    """root has entered the container, as with `docker exec`, and has left a process behind."""
    run = f"{AS_USER} {shell.gavel} lock x --socket {pod.socket_path} --"
    with shell.start("unshare -pf --mount-proc dash", "exec $RUN sh -c 'echo; read x <pipe'", run) as process:
        assert process.stdout and process.stdout.readline()
        init, = children_of(process.pid)
        subprocess.run(["nsenter", "--pid", f"--target={init}", "sh", "-c", "sleep 600 &"], check=True)
        Path(shell.folder, "pipe").write_text("\n")
        assert result_of(process) == (0, "", "")
