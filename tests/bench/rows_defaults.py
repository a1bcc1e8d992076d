"""What an application sees with the default settings, on Redis: the time from the leader's end until the other
replica's application works. The other groups turn off what would hide the part that they measure.

Each figure comes from pairs of replicas with an election of their own. Their leaders end one after the other, so
at different points between two renewals.
"""

import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

from bench.figures import Row, median, number, without_goal
from bench.testbed import Testbed, stop
from kit.clock import boottime_ns
from kit.readme import ROOT
from kit.sidecar import clean_env

TTL_S = 10
APART_S = 0.37


class Replica:
    def __init__(self, testbed: Testbed, election: str, way: str) -> None:
        self.sidecar = testbed.sidecar(elections=[election])
        env = clean_env({"GAVEL_SOCKET": self.sidecar.socket_path, "PYTHONPATH": ROOT + "/sidecar/clients/python"})
        self.application = subprocess.Popen([sys.executable, ROOT + "/tests/bench/programs/application.py", way],
                                            env=env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        testbed.stack.callback(stop, self.application)

    def fileno(self) -> int:
        assert self.application.stdout
        return self.application.stdout.fileno()

    def terminate(self) -> None:
        self.sidecar.terminate()

    def crash_application(self) -> None:
        self.application.kill()

    def crash(self) -> None:
        self.sidecar.kill9()
        self.application.kill()


CASES: list[tuple[str, str, Callable[[Replica], None]]] = [
    ("shutdown, attached application", "run", Replica.terminate),
    ("shutdown, application that asks each second", "ask", Replica.terminate),
    ("crash of an attached application", "run", Replica.crash_application),
    ("crash of the host", "run", Replica.crash)]


def first_working(replicas: list[Replica]) -> tuple[int, int]:
    """Which application works, and since when. A question to the sidecar would delay its handover."""
    (replica,) = select.select(replicas, [], [], 6 * TTL_S)[0]
    return replicas.index(replica), int(os.read(replica.fileno(), 100).split()[0])


def gaps_ms(pairs: list[list[Replica]], end: Callable[[Replica], None]) -> list[float]:
    ended = []
    for pair in pairs:
        leader, _ = first_working(pair)
        time.sleep(APART_S)
        ended.append((boottime_ns(), pair[1 - leader]))
        end(pair[leader])
    return [(first_working([successor])[1] - since) / 1e6 for since, successor in ended]


def defaults(testbed: Testbed) -> Iterator[Row]:
    count = testbed.rounds(15, 2)
    pairs = [[[Replica(testbed, f"e{case}-{i}", way) for _ in range(2)] for i in range(count)]
             for case, (_, way, _) in enumerate(CASES)]
    time.sleep(2 * TTL_S)  # as in production, the sidecars have had the time to check the server's clock
    for (what, _, end), of_case in zip(CASES, pairs):
        gaps = gaps_ms(of_case, end)
        yield without_goal(f"defaults: {what}, of {count}",
                           f"p50 {number(median(gaps))} ms, max {number(max(gaps))} ms")


GROUPS = [("defaults", defaults)]
