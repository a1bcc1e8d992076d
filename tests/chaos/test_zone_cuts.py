"""Cuts and pauses of a zone, on a simulated clock: what happens in which order, and when a stall is a violation."""

import contextlib
import itertools
import signal
import types
from collections.abc import Callable

import pytest

from chaos import schedule, zone_cuts
from chaos.faults import KINDS, Kind
from chaos.history import History
from chaos.schedule import Planned, Rounds
from chaos.zones import ZONES, Zone
from kit.clock import S

MACHINE = {"redis", "sentinel", "sidecar", "application"}
ALL = sorted({*zone_cuts.CUTS, *zone_cuts.PAUSES}, key=lambda kind: kind.name)
LASTING = [kind for kind in ALL if kind is not zone_cuts.BRIEF_PAUSE]


class World:
    """A zone with pod-a. Its master is replaced after 8 s, pod-b leads, and nothing is late."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = S
        self.events: list[tuple[str, str, int]] = []  # verb, target, time
        self.leader = self.holder = "pod-b"
        self.fails_over, self.is_needed = True, False
        self.meanwhile: Callable[[], None] = lambda: None
        hosts = types.SimpleNamespace(cut=lambda *_: self.note("cut"), heal=lambda: self.note("heal"))
        self.testbed = types.SimpleNamespace(targets=list, independent=False, locks=False, first_pod=8, hosts=hosts,
                                             ttl_ms=1000, min_ttl_ms=1000)
        pod = types.SimpleNamespace(name="pod-a", number=0, sidecar=self.part("sidecar"), app=self.part("application"))
        self.late: list[tuple[int, int]] = []
        self.rounds = Rounds(self.testbed, [pod], History(), "sentinel", "1",
                             types.SimpleNamespace(late=lambda *_: self.late))
        self.rounds.others_ended.set()
        monkeypatch.setattr(self.rounds.history, "leader", lambda _: self.leader and (self.leader, self.now))
        monkeypatch.setattr(self.rounds.history, "last_grants", lambda: {(self.holder, "client 1"): self.now})
        monkeypatch.setattr(self.rounds.stopping, "wait", self.sleep)
        monkeypatch.setattr(schedule, "time", types.SimpleNamespace(sleep=self.sleep))
        for module in schedule, zone_cuts:
            monkeypatch.setattr(module, "boottime_ns", lambda: self.now)
        monkeypatch.setitem(ZONES, "sentinel", lambda *_: contextlib.nullcontext(Zone(
            0, [self.part("redis"), self.part("sentinel")], lambda: self.fails_over and self.now > 9 * S,
            self.is_needed)))

    def note(self, verb: str, target: str = "") -> None:
        self.events.append((verb, target, self.now))

    def part(self, name: str) -> types.SimpleNamespace:
        return types.SimpleNamespace(process=types.SimpleNamespace(
            poll=lambda: None,
            send_signal=lambda number: self.note("stop" if number == signal.SIGSTOP else "thaw", name)))

    def sleep(self, seconds: float) -> None:
        self.now += int(seconds * S)
        self.meanwhile()

    def play(self, kind: Kind) -> list[str]:
        """Returns the violations."""
        self.rounds._inject(Planned(0, kind, 0, 2, "1"))
        assert self.rounds.failures == [] and self.rounds.without_effect == 0
        return [f"{finding.kind}: {finding.text}" for finding in self.rounds.history.violations()]

    def targets(self, verb: str) -> set[str]:
        return {target for done, target, _ in self.events if done == verb}

    def seconds(self, first: str, then: str) -> float:
        times = {verb: at for verb, _, at in self.events}
        return float((times[then] - times[first]) / S)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return World(monkeypatch)


@pytest.mark.parametrize("kind", zone_cuts.PAUSES, ids=lambda kind: kind.name)
def test_a_pause_is_what_its_name_says(kind: Kind, world: World) -> None:
    assert world.play(kind) == []
    assert world.targets("stop") == world.targets("thaw") == MACHINE
    length, _, network = kind.name.removeprefix("master's machine paused ").partition(", ")
    assert [verb for verb, _ in itertools.groupby(verb for verb, _, _ in world.events)] == {
        "": ["stop", "thaw"], "loses packets": ["stop", "cut", "heal", "thaw"],
        "thaws inside a cut": ["stop", "cut", "thaw", "heal"]}[network]
    shortest, longest = {"briefly": (0.3, 6), "until the failover": (8, 9), "for over a minute": (61, 70)}[length]
    assert shortest <= world.seconds("stop", "thaw") <= longest
    assert network != "thaws inside a cut" or world.seconds("thaw", "heal") > 10


@pytest.mark.parametrize("kind", LASTING, ids=lambda kind: kind.name)
@pytest.mark.parametrize("fails_over", (True, False))
@pytest.mark.parametrize("leader", ("", "pod-a"))
def test_work_must_go_on_outside_the_zone(kind: Kind, fails_over: bool, leader: str, world: World) -> None:
    world.fails_over, world.leader = fails_over, leader
    violation = world.play(kind)[0]
    assert violation.startswith("work stalled") and violation.endswith("without a leader")
    assert ("with no failover" in violation) == (not fails_over and kind is not zone_cuts.REPLICA_CUT_OFF)


@pytest.mark.parametrize("kind", zone_cuts.CUTS[:2], ids=lambda kind: kind.name)
def test_a_cut_without_a_failover_counts_if_work_goes_on(kind: Kind, world: World) -> None:
    world.fails_over = False
    assert world.play(kind) == [] and len(world.rounds.history.faults) == 1


@pytest.mark.parametrize("holder, stalls", [("pod-a", True), ("pod-b", False)])
def test_locks_must_go_on_too(holder: str, stalls: bool, world: World) -> None:
    world.testbed.locks, world.holder = True, holder
    assert [text.endswith("without a lock") for text in world.play(zone_cuts.MASTER_CUT_OFF)] == [True] * stalls


def test_no_work_is_expected_without_a_replica_that_the_sidecars_wait_for(world: World) -> None:
    world.leader, world.is_needed = "", True
    assert world.play(zone_cuts.MASTER_CUT_OFF) == []


def test_a_slow_host_leaves_a_stall_undecided(world: World) -> None:
    world.leader, world.late = "", [(0, 1000 * S)]
    assert world.play(zone_cuts.MASTER_CUT_OFF) == [] and world.rounds.undecided == 1


def test_the_time_limit_begins_after_the_other_faults(world: World) -> None:
    def recover() -> None:
        if world.now > 100 * S:
            world.rounds.others_ended.set()
        world.leader = "pod-b" if world.now > 105 * S else ""
    world.rounds.others_ended.clear()
    world.meanwhile = recover
    assert world.play(zone_cuts.MASTER_CUT_OFF) == [] and world.now > 105 * S


@pytest.mark.parametrize("other", ("sidecar frozen", "application frozen"))
def test_no_other_fault_thaws_a_paused_pod(other: str, world: World) -> None:
    def interfere() -> None:
        world.meanwhile = lambda: None
        world.play(KINDS[other])
    world.meanwhile = interfere
    world.play(zone_cuts.BRIEF_PAUSE)
    assert world.rounds.skipped == 1 and len(world.events) == 2 * len(MACHINE)


@pytest.mark.parametrize("kind", ALL, ids=lambda kind: kind.name)
def test_a_run_that_ends_early_leaves_nothing_frozen_or_cut(kind: Kind, world: World) -> None:
    world.leader, world.meanwhile = "", world.rounds.stopping.set
    assert world.play(kind) == []
    assert world.targets("stop") == world.targets("thaw") and world.targets("cut") == world.targets("heal")
