"""The replicas that rows_stops.py compares. Each starts when it is made. Their times are on CLOCK_REALTIME."""

import contextlib
import datetime
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Protocol

import yaml

from bench.testbed import Testbed, stop
from kit.builds import Build
from kit.client_go import ClientGo
from kit.kubernetes import Kubernetes
from kit.readme import PATCH, ROOT, text_of
from kit.sidecar import clean_env

LOOP = [sys.executable, f"{ROOT}/tests/bench/programs/pieces.py"]
LOOP_ALONE = [*LOOP, "alone"]
SCRIPT_ALONE = ["sh", "-c", "date +%s.%N; exec sleep 1000"]


class Replica(Protocol):
    def competes(self) -> bool: ...

    def began(self) -> float | None:
        """When it first worked."""

    def shut_down(self) -> None:
        """Doesn't wait."""

    def crash(self) -> None:
        """Kills only the application."""


class Program:
    """It prints the time whenever it works."""

    def __init__(self, testbed: Testbed, command: list[str], **variables: str) -> None:
        self._times = Path(tempfile.mkdtemp(dir=testbed.folder), "times")
        with self._times.open("w") as times:
            self._process = subprocess.Popen(command, stdout=times, stderr=subprocess.DEVNULL, process_group=0,
                                             env=clean_env({"PYTHONPATH": f"{ROOT}/deploy/example", **variables}))
        testbed.closing(self)

    def began(self) -> float | None:
        first, newline, _ = self._times.read_text().partition("\n")
        return float(first) if newline else None

    def close(self) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
        stop(self._process)


class LoopPod(Program):
    """The loop, beside a sidecar with the options and the preStop hook of sidecar-patch.yaml."""

    def __init__(self, build: Build, store: str, testbed: Testbed, election: str) -> None:
        (container,) = yaml.safe_load(text_of(PATCH))["spec"]["template"]["spec"]["initContainers"]
        self._testbed = testbed
        self._sidecar = testbed.sidecar(*container["args"][3:], store=store, elections=[election], http="127.0.0.1:0",
                                        binary=build.gavel)
        self._hook = [build.gavelctl, *container["lifecycle"]["preStop"]["exec"]["command"][1:]]
        super().__init__(testbed, LOOP, GAVEL_HTTP=f"127.0.0.1:{self._sidecar.http_port}")

    def competes(self) -> bool:
        return any(event.get("condition") == "ready" for event in self._sidecar.events)

    def shut_down(self) -> None:
        """Like the kubelet. That stops the sidecar only after the loop has ended, which is too late to matter."""
        self._process.terminate()
        hook = subprocess.Popen(self._hook, env=clean_env({"GAVEL_SOCKET": self._sidecar.socket_path}),
                                stdout=subprocess.DEVNULL)
        self._testbed.stack.callback(stop, hook)

    def crash(self) -> None:
        self._process.kill()


class UnderEtcdctl(Program):
    """`etcdctl lock` starts the worker once it has the lock, and unlocks when the worker has ended."""

    def __init__(self, worker: list[str], endpoint: str, testbed: Testbed, election: str) -> None:
        self._listing = ["etcdctl", "--endpoints", endpoint, "get", "--prefix", "--keys-only", election + "/"]
        self._before = self._keys()
        super().__init__(testbed, ["etcdctl", "--endpoints", endpoint, "lock", election, "--", *worker])

    def _keys(self) -> set[bytes]:
        return set(subprocess.check_output(self._listing).split())

    def competes(self) -> bool:
        return bool(self._keys() - self._before)

    def _signal_worker(self, number: int) -> None:
        for children in Path(f"/proc/{self._process.pid}/task").glob("*/children"):
            with contextlib.suppress(FileNotFoundError):  # a thread has ended
                for pid in children.read_text().split():
                    os.kill(int(pid), number)

    def shut_down(self) -> None:
        self._signal_worker(signal.SIGTERM)

    def crash(self) -> None:
        self._signal_worker(signal.SIGKILL)


class Scheduler:
    """kube-scheduler has client-go's default times and ReleaseOnCancel. It counts as working from the moment at which
    it sends the request that takes the Lease."""

    def __init__(self, server: Kubernetes, testbed: Testbed, election: str) -> None:
        self._server, self._election = server, election
        self._peer = testbed.closing(ClientGo(server, tempfile.mkdtemp(dir=testbed.folder), election))

    def competes(self) -> bool:
        return bool(self._peer.competes())

    def began(self) -> float | None:
        if not self._peer.leads():
            return None
        return datetime.datetime.fromisoformat(self._server.lease(self._election)["spec"]["acquireTime"]).timestamp()

    def shut_down(self) -> None:
        self._peer.signal(signal.SIGTERM)

    def crash(self) -> None:
        self._peer.signal(signal.SIGKILL)
