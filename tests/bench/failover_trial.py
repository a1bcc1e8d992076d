"""One event on a new replicated store, in a network namespace of its own."""

import contextlib
import dataclasses
import enum
import os
import random
import shutil
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from bench.failover_stores import PATIENCE_S, STORES, Setup
from bench.figures import longest_pause, overlap
from bench.testbed import Testbed
from kit import zone
from kit.clock import S, boottime_ns, wait_until
from kit.sidecar import GAVEL, Sidecar
from kit.violation import TooSlow
from kit.workers import Asker, Holder

LEASE_S = 12  # a little more than a lease
CUT_S = 30  # how long a cut goes on after the failover
RECOVERY_S = 45  # work that hasn't resumed by then counts as stopped


class Kind(enum.Enum):
    POLLING = enum.auto()  # the README's loop, and a lock that both replicas want
    EARLIER = enum.auto()  # the same with the build of --against
    WORKING = enum.auto()  # the leader is in announced work


@dataclasses.dataclass
class Outcome:
    """Of one election. Times are in seconds."""
    setup: str
    advised: bool
    kind: Kind
    outage: float
    extra: float  # the time without work, minus the outage and the application's sleep
    two_leaders: float
    two_holders: float
    moved: bool
    lock_lost: bool
    resumed: bool


def pause_s(times: list[int], since: int, until: int) -> float:
    return longest_pause([(at, at) for at in times], since, until) / S


@dataclasses.dataclass
class Election:
    """Two replicas. The first one leads, and holds the lock, until the event."""
    setup: Setup
    kind: Kind
    namespace: str
    sidecars: list[Sidecar] = dataclasses.field(default_factory=list)
    askers: list[Asker] = dataclasses.field(default_factory=list)
    holders: list[Holder] = dataclasses.field(default_factory=list)

    def has_worked_since(self, since: int) -> bool:
        if self.holders and not any(holder.has_worked_since(since) for holder in self.holders):
            return False
        return any(asker.has_worked_since(since) for asker in self.askers)

    def check_follower(self) -> None:
        """Without a rival, the leader would stay and never overlap."""
        follower = self.sidecars[1]
        wait_until(lambda: follower.state() != "unknown", RECOVERY_S, "the follower reaches the store", poll=0.5)
        assert follower.status()["competes"], follower.log()


class Trial:
    def __init__(self, testbed: Testbed, store: str, event: str, against: str | None) -> None:
        self._testbed, self._event, self._against = testbed, EVENTS[event], against
        self._zone = zone.Zone()
        self._store = STORES[store](testbed)
        self._zone.add_servers(self._store.zone_ports)
        self._cut = range(0)  # work in the zone doesn't count during this time
        namespaces = self._store.namespaces()
        self._elections = [Election(setup, kind, next(namespaces))
                           for setup in self._store.setups for kind in self._kinds(setup)]

    def _kinds(self, setup: Setup) -> list[Kind]:
        polling = [Kind.POLLING, Kind.EARLIER] if self._against else [Kind.POLLING]
        kinds = polling * self._testbed.rounds(5, 1)
        if self._event.with_work and setup.advised:
            kinds += [Kind.WORKING] * self._testbed.rounds(12, 1)
        return kinds

    def _add_replica(self, election: Election, in_zone: bool) -> None:
        setup = election.setup
        url = setup.zone_url if in_zone and setup.zone_url else setup.url
        sidecar = self._testbed.sidecar(
            "--namespace", election.namespace, "--ask-timeout", "10s", *setup.options,
            store=url, env=self._store.env, http="127.0.0.1:0", prefix=zone.PREFIX if in_zone else (),
            binary=f"{self._against}/gavel" if election.kind is Kind.EARLIER else GAVEL)
        if in_zone:
            self._zone.spare(sidecar.http_port)
        election.sidecars.append(sidecar)
        election.askers.append(self._testbed.closing(Asker(sidecar, "10m" if election.kind is Kind.WORKING else "")))
        if election.kind is not Kind.WORKING:
            election.holders.append(self._testbed.closing(Holder(sidecar)))
        time.sleep(10 / 3 / len(self._elections))  # spreads the renewals on Redis

    def _wait_work(self) -> None:
        now = boottime_ns()
        wait_until(lambda: all(e.has_worked_since(now) for e in self._elections), RECOVERY_S, "all work", poll=0.5)

    def _wait_writes(self) -> None:
        now = boottime_ns() + S  # a write from before the event may still be recorded
        wait_until(lambda: all(max(setup.writes()) > now for setup in self._store.setups), PATIENCE_S,
                   "the store takes writes", poll=0.5)

    def switch_over(self) -> None:
        self._store.switch_over()

    def restart_in_turn(self) -> None:
        self._store.restart_in_turn()

    def kill_replica(self) -> None:
        for process in self._store.replica:
            process.kill()
        time.sleep(2 * LEASE_S)

    def kill_zone(self) -> None:
        """The cut comes first, because a dead host closes no connection."""
        self._zone.cut()
        if self._event.leaders_in_zone:
            for election in self._elections:
                election.sidecars[0].kill9()
        for process in self._store.primary:
            process.kill()

    def cut_zone(self) -> None:
        self._store.prepare_cut(self._zone)
        began = boottime_ns()
        self._zone.cut()
        self._wait_writes()
        time.sleep(CUT_S)
        self._zone.heal()
        self._cut = range(began, boottime_ns())

    def measure(self) -> list[Outcome]:
        for in_zone in (self._event.leaders_in_zone, False):
            for election in self._elections:
                self._add_replica(election, in_zone)
            self._wait_work()
        time.sleep(LEASE_S + random.uniform(0, 10 / 3))  # a new sidecar would wait longer
        assert not any(e.askers[1].yeses for e in self._elections), "a leader has moved before the event"
        began = boottime_ns()
        self._event.play(self)
        self._wait_writes()
        time.sleep(LEASE_S)  # a lease from before the event proves nothing
        settled = boottime_ns()
        with contextlib.suppress(TooSlow):
            self._wait_work()
        for election in self._elections:
            election.check_follower()
        return [self._outcome(election, began, settled) for election in self._elections]

    def _outcome(self, election: Election, began: int, settled: int) -> Outcome:
        setup, now = election.setup, boottime_ns()
        first, second = ([(yes.receive, yes.deadline) for yes in asker.yeses] for asker in election.askers)
        work = [at for at, _ in first if at not in self._cut] + [at for at, _ in second]
        held: Sequence[list[tuple[int, int]]] = [holder.spans() for holder in election.holders] or [[], []]
        outage = max(0, pause_s(setup.writes(), began, now) - setup.writers[0].sleep_s)
        return Outcome(setup.name, setup.advised, election.kind, outage,
                       extra=max(0, pause_s(work, began, now) - Asker.sleep_s - outage),
                       two_leaders=overlap(first, second) / S, two_holders=overlap(*held) / S, moved=bool(second),
                       lock_lost=any(began - S < end < settled for _, end in held[0]),
                       resumed=election.has_worked_since(settled))

    def keep_logs(self, folder: str) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        for election in self._elections:
            for role, sidecar in zip(("leader", "follower"), election.sidecars):
                Path(folder, f"{election.namespace}-{election.kind.name.lower()}-{role}.log").write_text(sidecar.log())
        for log in Path(self._testbed.folder).rglob("*.log"):
            shutil.copy(log, Path(folder, "-".join(log.relative_to(self._testbed.folder).parts)))


@dataclasses.dataclass
class Event:
    play: Callable[[Trial], None]
    leaders_in_zone: bool = False
    with_work: bool = False


EVENTS = {
    "switchover": Event(Trial.switch_over, with_work=True),
    "rolling-restart": Event(Trial.restart_in_turn),
    "dead-replica": Event(Trial.kill_replica),
    "dead-primary": Event(Trial.kill_zone, with_work=True),
    "dead-zone": Event(Trial.kill_zone, leaders_in_zone=True),
    "cut-zone": Event(Trial.cut_zone, leaders_in_zone=True),
}


def run_trial(store: str, event: str, quick: bool, against: str | None, logs: str) -> list[Outcome]:
    """Call it in a process of its own, which stays in the trial's network."""
    with Testbed(quick) as testbed:
        trial = Trial(testbed, store, event, against)
        try:
            return trial.measure()
        finally:
            trial.keep_logs(logs)
