"""Rounds in which the store is slow or has little capacity. Nothing else goes wrong, so there must be a leader
during the fault. availability.py judges that.

Before the timed rounds, and after every 20th, the fault is a slow store (round trips of about ttl/4), and then one
that serves about 12 requests per ttl, with a handover. Sentinel and Cluster get only the first, as a master that
stalls.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from chaos.availability import Span
from chaos.faults import NOT_DONE
from chaos.lateness import Lateness
from chaos.pods import Pod
from chaos.schedule import Rounds
from chaos.settings import Setting
from kit.clock import MS, S, boottime_ns

SLOW, BUSY = "slow store", "store of limited capacity"
REQUESTS_PER_LEASE = 10  # three replicas at rest send about 7 to Redis
ROUND_TRIP, SPREAD = 0.3, 0.25  # as a share of the leader's lease, and of itself
POLL_S = 0.03


class Strain:
    def __init__(self, rounds: Rounds, setting: Setting) -> None:
        self.rounds, self.history, self.pods = rounds, rounds.history, rounds.pods
        self.ttl_ns = max(setting.ttls_ms) * MS
        # What is left of the shortest lease after the slowest renewal; ttl/6 if all ttls are the same.
        leases_ms = [ttl_ms - setting.margin_ms(pod) for pod, ttl_ms in enumerate(setting.ttls_ms)]
        slack_ms = min(lease_ms * (1 - ROUND_TRIP * (1 + SPREAD)) - ttl_ms / 3
                       for lease_ms, ttl_ms in zip(leases_ms, setting.ttls_ms))
        self.late_ns = int(0.4 * slack_ms * MS)  # a renewal can be delayed more than once
        self.slow_probes: list[Span] = []
        self.late_trips: list[Span] = []
        self.leases_s = [lease_ms / 1000 for lease_ms in leases_ms]  # by pod
        self.relays = [(name, relay) for pod in self.pods for name, relay in pod.relays.items()]

    def run(self, after_faults: bool) -> None:
        if not self.rounds.testbed.servers:
            return  # a lock file
        for pod in self.pods:
            pod.app.send(f"pause {POLL_S}")  # less CPU, so that the host is on time
        if after_faults:  # the leader may not have noticed the last of them
            self.rounds.stopping.wait(self.rounds.bound_s())
        pids = [pod.sidecar.pid for pod in self.pods]
        with contextlib.closing(Lateness(pids, self.late_ns)) as lateness:
            self.late_trips = lateness.spans
            if self.relays:
                self._slow_network()
                self._limited_capacity()
            else:
                with self._fault(SLOW):
                    self._expect_leader(SLOW, 4, self._stall_master)
        for pod in self.pods:
            pod.app.send("pause")

    def _leader(self) -> Pod:
        pods: dict[str, Pod] = {pod.name: pod for pod in self.pods}
        return pods[self.history.leader()[0]]

    def _round_trip_s(self) -> float:
        return float(ROUND_TRIP * self.leases_s[self._leader().number])

    def _slow_network(self) -> None:
        with self._fault(SLOW):
            for _, relay in self.relays:
                relay.slow(self._round_trip_s(), SPREAD)
            self._expect_leader(SLOW, 4)

    def _stall_master(self) -> None:
        """Sentinels tell the sidecars the master's own address, so there is no relay to slow down."""
        master = self.rounds.testbed.master()
        master.freeze()
        try:
            time.sleep((1 + SPREAD) * self._round_trip_s())
        finally:
            master.thaw()

    def _limited_capacity(self) -> None:
        """Includes a handover, because all replicas then ask at once."""
        with self._fault(BUSY):
            for name, relay in self.relays:
                relay.throttle(REQUESTS_PER_LEASE / min(self.leases_s), queue_of=self.pods[0].relays[name])
            self._expect_leader(BUSY, 1)
            old = self.history.token()
            with self._leader().sidecar.connection() as connection:
                connection.sendall(b"resign\n")
                self._wait(lambda: self.history.token() > old)
            self._expect_leader(BUSY, 2)

    @contextlib.contextmanager
    def _fault(self, name: str) -> Iterator[None]:
        since = boottime_ns()
        self._wait(lambda: self.history.leader(since) and self._all_answered(since))
        start = boottime_ns()
        yield
        for _, relay in self.relays:
            relay.slow(0)
            relay.throttle(0)
        self.history.record("fault", name, "server", start, boottime_ns())

    def _all_answered(self, since: int) -> bool:
        return all(self.history.answered(pod.name, pod.app.generation, "http", since) for pod in self.pods)

    def _probe(self) -> None:
        start = boottime_ns()
        with contextlib.suppress(*NOT_DONE):
            self.rounds.testbed.probe()
        if boottime_ns() - start > self.late_ns:
            self.slow_probes.append((start, boottime_ns()))
        time.sleep(self.ttl_ns / S / 10)

    def _wait(self, condition: Callable[[], object]) -> None:
        """Waits as long as a takeover may take. If that is not enough, the next period lacks its leader."""
        end = boottime_ns() + self.rounds.bound_s() * S
        while not condition() and boottime_ns() < end:
            time.sleep(POLL_S)

    def _expect_leader(self, fault: str, ttls: int, step: Callable[[], None] | None = None) -> None:
        start = boottime_ns()
        end = start + ttls * self.ttl_ns
        while boottime_ns() < end:
            (step or self._probe)()
            time.sleep(POLL_S)
        self._wait(lambda: self._all_answered(end))
        late = self.rounds.latency.late(start - self.ttl_ns, end, self.late_ns) + self.slow_probes + self.late_trips
        self.history.record("period", fault, start, end, self.ttl_ns, late)
