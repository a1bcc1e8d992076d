"""A command goes on, or says why not, if a system call blocks or fails."""

import contextlib
import os
import socket
import subprocess
from collections.abc import Callable, Iterator

import pytest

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
], ids=["supervisor", "child", "guard", "job"])
def test_a_full_stderr_blocks_no_process(words: list[str], status: int, pod: Sidecar, full_stream: int) -> None:
    env = clean_env({"GAVEL_SOCKET": pod.socket_path})
    assert subprocess.run([GAVEL, *words], env=env, stderr=full_stream, timeout=20).returncode == status
