"""A command goes on, or says why not, if a system call blocks or fails."""

import contextlib
import errno
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.private import Command
from kit.sidecar import GAVEL, Sidecar, clean_env

CALLS = {"exec": ["exec"], "lock": ["lock", "x"], "job": ["job", "x", "--once-per", "1d"]}


@pytest.fixture
def pod(start: Callable[..., Sidecar]) -> Sidecar:
    sidecar = start("a", "--mode", "efficiency", "--ttl", "2s")
    sidecar.wait_leader()
    return sidecar


@pytest.fixture(params=["pipe", "socket"])
def full_stream(request: pytest.FixtureRequest) -> Iterator[int]:
    reader, writer = os.pipe() if request.param == "pipe" else [end.detach() for end in socket.socketpair()]
    os.set_blocking(writer, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writer, bytes(4096))
    os.set_blocking(writer, True)
    yield writer
    os.close(reader)
    os.close(writer)


@pytest.mark.parametrize("words, status", [
    (["exec", "--", "sh", "-c", "sleep 60 &"], 0),
    (["exec", "--", "/nowhere"], 127),
    (["lock", "x", "-c", "kill -9 $PPID"], 125),
    ([*CALLS["job"], "--max-time", "100ms", "--", "sleep", "60"], 124),
    (["watch", "other"], 64),
], ids=["supervisor", "child", "guard", "job", "watch"])
def test_a_full_stderr_blocks_no_process(words: list[str], status: int, pod: Sidecar, full_stream: int) -> None:
    env = clean_env({"GAVEL_SOCKET": pod.socket_path})
    assert subprocess.run([GAVEL, *words], env=env, stderr=full_stream, timeout=20).returncode == status


def failing(folder: str, call: str, how: str, forks: bool = True) -> list[str]:
    """A wrapper that makes this system call fail. strace counts the calls of each process separately."""
    if not shutil.which("strace") or subprocess.run(["strace", "-o", os.devnull, "true"]).returncode != 0:
        pytest.skip("strace is not permitted")
    return ["strace", "-Df" if forks else "-D", "-o", folder + "/trace", "-E", "ASAN_OPTIONS=detect_leaks=0",
            f"--trace={call}", f"--inject={call}:{how}"]


@pytest.mark.parametrize("name, nth", [("exec", 1), ("exec", 2), ("job", 1), ("lock", 1)])
def test_a_command_runs_after_a_failed_send(name: str, nth: int, pod: Sidecar, folder: str, closing: Closing) -> None:
    command = closing(Command([*CALLS[name], "--socket", pod.socket_path], "echo ran", folder,
                              failing(folder, "sendto", f"error=ENOBUFS:when={nth}")))
    assert (command.line(), command.line(), command.end()[0]) == ("ran", "", 0)
    assert "INJECTED" in Path(folder, "trace").read_text()


def test_a_signal_arrives_after_failed_sends(pod: Sidecar, folder: str, closing: Closing) -> None:
    command = closing(Command(["exec", "--socket", pod.socket_path], "echo ran; exec sleep 20", folder,
                              failing(folder, "sendto", "error=ENOBUFS:when=1..3", forks=False)))
    assert command.line() == "ran"
    command.process.terminate()
    assert command.end()[0] == 128 + signal.SIGTERM


def test_the_guard_learns_the_deadline_after_a_failed_send(pod: Sidecar, folder: str, closing: Closing) -> None:
    """The first message has the connection, and the second announces the deadline. Stopping the supervisor would
    prove nothing, because SIGCHLD wakes the guard too."""
    command = closing(Command(["exec", "--socket", pod.socket_path], "echo ran; exec sleep 60", folder,
                              failing(folder, "sendmsg", "error=ENOBUFS:when=2")))
    assert command.line() == "ran"
    repeated = re.compile(r"(sendmsg\(\d+,).*INJECTED.*\1", re.S)
    wait_until(lambda: repeated.search(Path(folder, "trace").read_text()), 10, "the message is repeated")


@pytest.mark.parametrize("call, error", [("getrandom", "ENOSYS"), ("clone,clone3", "EAGAIN")])
def test_an_abort_is_logged(call: str, error: str, folder: str) -> None:
    done = subprocess.run([*failing(folder, call, f"error={error}"), GAVEL, "run", "--store", f"local:{folder}/store",
                           "--election", "a", "--http", "off", "--health", "off"], cwd=folder,
                          env=clean_env({"RUNTIME_DIRECTORY": folder}), capture_output=True, timeout=30)
    last = json.loads(done.stderr.splitlines()[-1])
    assert (done.returncode, last["event"]) == (-signal.SIGABRT, "aborted")
    assert last["last_error"] == os.strerror(getattr(errno, error))


@pytest.mark.parametrize("call, how, text", [("getrandom", "error=ENOSYS", "gavel: aborted"),
                                             ("listen", "signal=KILL", "has died at its start: Killed")])
def test_a_private_sidecar_that_dies_at_its_start(call: str, how: str, text: str, folder: str) -> None:
    status, errors = Command(["exec", "a", "--store", f"local:{folder}/store"], "true", folder,
                             failing(folder, call, how)).end()
    assert status == 125 and text in errors
