"""A sidecar, and an application that records when it works."""

import subprocess
import sys

from bench.testbed import Testbed, stop
from kit.clock import boottime_ns
from kit.ports import free_port
from kit.readme import ROOT
from kit.sidecar import Sidecar, clean_env
from kit.stores import Route
from kit.workers import Asker

Span = tuple[int, int]  # of work, in BOOTTIME
NEVER = sys.maxsize


class Polling(Asker):
    """Asks over HTTP, works for an instant after each yes, and sleeps."""

    def leads(self) -> bool:
        return self.yes_ends > boottime_ns()

    def spans(self) -> list[Span]:
        return [(yes.receive, yes.receive) for yes in self.yeses]


class PollingOften(Polling):
    sleep_s = 0.1


class Attached:
    """Works in `run` of the Python client, in a process of its own."""

    def __init__(self, sidecar: Sidecar) -> None:
        self._path = sidecar.socket_path + ".work"
        self._killed = NEVER
        env = clean_env({"GAVEL_SOCKET": sidecar.socket_path, "PYTHONPATH": ROOT + "/sidecar/clients/python"})
        with open(self._path, "w") as times:
            self._process = subprocess.Popen([sys.executable, ROOT + "/tests/bench/programs/application.py"],
                                             env=env, stdout=times, stderr=subprocess.DEVNULL)

    def spans(self) -> list[Span]:
        with open(self._path) as file:
            times = [*map(int, file), self._killed]
        return list(zip(times[::2], times[1::2]))

    def leads(self) -> bool:
        return any(end > boottime_ns() for _, end in self.spans()[-1:])

    def close(self) -> None:
        self._killed = min(self._killed, boottime_ns())
        stop(self._process)


Application = type[Polling] | type[Attached]


class Pod:
    def __init__(self, testbed: Testbed, route: Route, election: str, application: Application,
                 options: tuple[str, ...]) -> None:
        self.route = route
        self.sidecar = testbed.sidecar(*options, store=route.url, env=route.env, elections=[election],
                                       http=f"127.0.0.1:{free_port()}")
        self.application = application(self.sidecar)
        testbed.closing(self.application)

    def works(self) -> bool:
        """This doesn't ask the sidecar, because a yes would delay its handover."""
        return self.application.leads()

    def kill(self) -> None:
        self.sidecar.kill9()
        self.application.close()
