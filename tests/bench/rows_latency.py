"""The time with a leader on a slow Kubernetes API server, compared with client-go. Both have their default settings
and two candidates. All latencies run side by side, from the first leader on.

kube-scheduler stands for client-go. One that exits is restarted at once.
"""

import math
import time
from collections.abc import Iterator

from bench import stores
from bench.figures import Row, Skipped, at_least, number, without_goal
from bench.testbed import Testbed
from kit.client_go import ClientGo
from kit.clock import wait_until
from kit.daemon import find_program
from kit.relay import Relay

ROUND_TRIPS_S = (1.5, 2, 3, 4, 5, 6)  # each ± 50 %
PROMISED_S = 3  # longer ones only show the limit
POLL_S = 0.2


class Contest:
    """An election of gavel and one of client-go, behind one relay."""

    def __init__(self, store: stores.Store, round_trip_s: float) -> None:
        testbed, name = store.testbed, f"{round_trip_s * 1000:.0f}ms"
        self.round_trip_s = round_trip_s
        self.relay = testbed.closing(Relay(store.server.port))
        env = {**(store.env or {}), "KUBERNETES_SERVICE_PORT": str(self.relay.port)}
        self.sidecars = [testbed.sidecar(store=store.url, env=env, elections=[f"gavel-{name}"]) for _ in range(2)]
        self.peers = [testbed.closing(ClientGo(store.server, f"{testbed.folder}/{name}-{i}", f"client-go-{name}",
                                               port=self.relay.port)) for i in range(2)]
        self.samples: list[tuple[bool, bool]] = []

    def have_leaders(self) -> tuple[bool, bool]:
        for peer in self.peers:
            peer.restart_if_ended()
        return any(sidecar.leads() for sidecar in self.sidecars), any(peer.leads() for peer in self.peers)

    def is_ready(self) -> bool:
        return all(self.have_leaders()) and all(peer.competes() for peer in self.peers)

    def row(self) -> Row:
        ours, theirs = (100 * sum(side) / len(side) for side in zip(*self.samples))
        texts = (f"time with a leader on Kubernetes, round trips of {self.round_trip_s} s ± 50 %",
                 f"{number(ours)} %", f"{number(theirs)} %, client-go")
        ratio = ours / theirs if theirs else math.inf
        row: Row = at_least(*texts, ratio, 1) if self.round_trip_s <= PROMISED_S \
            else without_goal(*texts, f"{number(ratio)} ×")
        return row


def latency(testbed: Testbed) -> Iterator[Row]:
    if not find_program("kube-scheduler"):
        raise Skipped("kube-scheduler is not in PATH")
    store = stores.kubernetes(testbed)
    contests = [Contest(store, round_trip_s) for round_trip_s in ROUND_TRIPS_S]
    wait_until(lambda: all(contest.is_ready() for contest in contests), 180, "all have a leader", poll=POLL_S)
    for contest in contests:
        contest.relay.slow(contest.round_trip_s)
    end = time.monotonic() + testbed.rounds(120, 20)
    while time.monotonic() < end:
        for contest in contests:
            contest.samples.append(contest.have_leaders())
        time.sleep(POLL_S)
    for contest in contests:
        yield contest.row()


GROUPS = [("latency on Kubernetes", latency)]
