"""`exec` as the main process of a systemd unit."""

import os
import re
import signal
import socket
import struct
from collections.abc import Callable

import pytest

from e2e.support.crew import PATIENCE_S
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.daemon import Daemon
from kit.gavel_exec import children_of
from kit.readme import text_of
from kit.redis_server import Redis
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, clean_env

CREDENTIALS = struct.Struct("iII")


class Unit:
    """Like systemd, it takes messages only from the main process."""

    def __init__(self, folder: str, closing: Closing, *command: str) -> None:
        self.socket = closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.socket.bind(folder + "/notify")
        env = clean_env({"NOTIFY_SOCKET": folder + "/notify", "WATCHDOG_USEC": "200000"})
        self.main = closing(Daemon(["sh", "-c", 'export WATCHDOG_PID=$$; exec "$@"', "sh", *command],
                                   folder + "/journal", env=env))

    def receive(self, timeout_s: float = PATIENCE_S) -> str:
        self.socket.settimeout(timeout_s)
        message, control, _, _ = self.socket.recvmsg(100, socket.CMSG_SPACE(CREDENTIALS.size))
        assert CREDENTIALS.unpack(control[0][2])[0] == self.main.process.pid
        return message.decode()


@pytest.mark.parametrize("role, program", [("standby", GAVEL), ("leader", GAVELCTL)], ids=["standby", "leader"])
def test_it_gets_ready_and_stops_with_success(role: str, program: str, start: Callable[..., Sidecar], redis: Redis,
                                              folder: str, closing: Closing) -> None:
    pod = start("pod-a", "--mode", "efficiency")
    pod.wait_leader()
    place = ["--store", redis.url] if role == "standby" else ["--socket", pod.socket_path]
    unit = Unit(folder, closing, program, "exec", *place, "a", "--", "sh", "-c", "echo works; exec sleep 600")
    assert unit.receive() == "READY=1"
    if role == "leader":
        wait_until(unit.main.log, PATIENCE_S, "the command runs")
    assert [unit.receive() for _ in range(5)] == ["WATCHDOG=1"] * 5
    unit.main.stop()
    (status,) = re.findall(r"^SuccessExitStatus=(\d+)$", text_of("deploy/docs/guides/exec.md"), re.MULTILINE)
    assert unit.main.process.returncode == int(status)
    assert unit.main.log() == ("works\n" if role == "leader" else "")


def test_the_watchdog_notices_a_frozen_supervisor(start: Callable[..., Sidecar], folder: str, closing: Closing) -> None:
    unit = Unit(folder, closing, GAVELCTL, "exec", "--socket", start("pod-a").socket_path, "--", "sleep", "600")
    assert [unit.receive(), unit.receive()] == ["READY=1", "WATCHDOG=1"]
    (supervisor,) = children_of(unit.main.process.pid)
    os.kill(supervisor, signal.SIGSTOP)
    try:
        with pytest.raises(TimeoutError):
            for _ in range(30):  # some may be waiting in the socket
                unit.receive(0.5)
    finally:
        os.kill(supervisor, signal.SIGCONT)
    assert unit.receive() == "WATCHDOG=1"
