"""An application of each kind, as its guide shows it. Those that use HTTP are threads, which cost less."""

import abc
import contextlib
import sys
import threading
import time
import uuid

from e2e.monitoring.alerts.times import duration, scaled
from kit.daemon import Daemon
from kit.json_http import UNREACHABLE
from kit.readme import ROOT
from kit.sidecar import GAVELCTL, Sidecar, clean_env

ASK_TIMEOUT = ("--ask-timeout", duration(10))


class Loop(abc.ABC):
    """Calls step() by the clock."""

    options: tuple[str, ...] = ASK_TIMEOUT  # for its sidecar
    period_s: float = 1

    def __init__(self, sidecar: Sidecar) -> None:
        self.sidecar = sidecar
        self._pieces = 0
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._stopping.wait(-time.time() % scaled(self.period_s)):
            with contextlib.suppress(*UNREACHABLE):
                self._pieces += self.step()

    @abc.abstractmethod
    def step(self) -> bool:
        """Returns whether it has worked."""

    def progress(self) -> int:
        return self._pieces

    def terminate(self) -> None:
        self._stopping.set()

    def close(self) -> None:
        self.terminate()
        self._thread.join()


class Poller(Loop):
    def step(self) -> bool:
        return self.sidecar.request("/v1/leader").status == 200


class UnwatchedPoller(Poller):
    options = ()


class RareAsker(Poller):
    period_s = 30


class NeverAsks(Loop):
    def step(self) -> bool:
        return False


class LongWork(Loop):
    def step(self) -> bool:
        leads = self.sidecar.request("/v1/leader?work=5m").status == 200
        if leads:
            time.sleep(scaled(20))
        self.sidecar.request("/v1/leader?work=0s")
        return leads


class Jobs(Loop):
    options = ("--http-jobs",)
    period_s = 30
    status: int | None = 0  # None: the run never ends

    def step(self) -> bool:
        reply = self.sidecar.request(f"/v1/jobs/report?once_per={duration(self.period_s)}&ttl=1h", "POST", timeout=60)
        if reply.status != 200:
            return False
        if self.status is None:
            self._stopping.wait()
            return False
        self.sidecar.request(f"/v1/jobs/report?token={reply.json()['token']}&status={self.status}", "DELETE")
        return self.status == 0


class FailingJobs(Jobs):
    status = 1


class HangingJobs(Jobs):
    status = None


class Locks(Loop):
    options = ("--no-election", "--http-locks")
    period_s = 5

    def step(self) -> bool:
        lock = f"/v1/locks/export?id={uuid.uuid4()}&ttl=10s"
        granted = self.sidecar.request(lock, "POST", timeout=30).status == 200
        self.sidecar.request(lock, "DELETE")
        return granted


class Program(Daemon):
    """Uses the socket, and prints a line for each piece of work."""

    options: tuple[str, ...] = ASK_TIMEOUT
    words: list[str]

    def __init__(self, sidecar: Sidecar) -> None:
        super().__init__(self.words, f"{sidecar.folder}/{sidecar.identity}.out",
                         env=clean_env({"GAVEL_SOCKET": sidecar.socket_path, "PYTHONDONTWRITEBYTECODE": "1"}))

    def progress(self) -> int:
        return self.log().count("write with")

    def terminate(self) -> None:
        self.process.terminate()

    def close(self) -> None:
        self.stop()


WORK = ["sh", "-c", "while echo write with $GAVEL_TOKEN; do sleep 1; done"]


class AttachedClient(Program):
    words = [sys.executable, f"{ROOT}/sidecar/clients/python/example.py"]


class Exec(Program):
    words = [GAVELCTL, "exec", "--", *WORK]


class LockCommand(Program):
    options = ("--no-election",)
    words = [GAVELCTL, "lock", "export", "--", *WORK]


Application = Loop | Program
