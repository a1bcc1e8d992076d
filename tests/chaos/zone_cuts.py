"""Cuts off or pauses a zone, which is one machine: a Redis server, its Sentinel if there is one, and a pod. If that
server is the master, the others promote a replica, while the pod still reaches the old master.

The other pods must work while the zone is away, whether or not there is a failover. No violation is excused, even
after a freeze, which gavel's promises don't cover.

A restart of the zone's servers can leave two leaders. So each of these faults has a round of its own, whose other
faults hit only pods.
"""

import contextlib
import dataclasses
import functools
import signal
import subprocess
import typing
from collections.abc import Callable, Iterable, Iterator

from chaos.faults import UNRELAYED, Kind
from chaos.healing import Outcome
from chaos.zones import ZONES, Zone
from kit.clock import S, boottime_ns

if typing.TYPE_CHECKING:
    from chaos.schedule import Fault

ROUND_S = {"sentinel": 12, "cluster": 18, "pair": 12}  # so that the other faults also meet the failover
FAILOVER_S = 40
CLOSED_S = 10       # a new master grants no locks or jobs for this long
NOTICED_S = 12      # by then gavel counts a replica as silent
BRIEF_S = (0.3, 3)  # too short for a failover
LONG_S = 65         # a master drops its replicas after 60 s
QUEUED_S = (0, 3)   # a paused virtual machine queues the first packets, and loses the rest
THAWED_S = 15       # a master that thaws inside a cut takes up to 10 s to notice that


def _wait_for(fault: "Fault", condition: Callable[[], object], seconds: float = float("inf")) -> None:
    end = boottime_ns() + seconds * S
    while not condition() and boottime_ns() < end and not fault.cancelled():
        fault.wait(0.1)


def _missing_work(fault: "Fault", zone: Zone, since: int) -> list[str]:
    """What the pods outside the zone haven't had since then."""
    history, inside = fault.rounds.history, fault.pod.name if zone.has_pod else None
    leader = history.leader(since)
    missing = [] if leader and leader[0] != inside else ["a leader"]
    if fault.testbed.locks and not any(pod != inside and at > since for (pod, _), at in history.last_grants().items()):
        missing.append("a lock")
    if (jobs := fault.rounds.jobs) and not any(pod != inside and at > since for pod, at in jobs.last_runs.items()):
        missing.append("a job")
    return missing


def _expect_work(fault: "Fault", zone: Zone, situation: str) -> None:
    """The time limit is that of healing.py. It begins when the round's other faults have ended."""
    if zone.is_needed:
        return
    rounds = fault.rounds
    missing = functools.partial(_missing_work, fault, zone, boottime_ns())
    _wait_for(fault, lambda: not missing() or rounds.others_ended.is_set())
    if not missing():
        return
    at, bound_s = boottime_ns(), rounds.bound_s() + CLOSED_S * bool(fault.testbed.locks or rounds.jobs)
    outcome, _ = rounds.wait_for(lambda: None if missing() else boottime_ns(), at, int(bound_s * S))
    rounds.undecided += outcome is Outcome.UNDECIDED
    if outcome is Outcome.FAILED:
        rounds.history.record("violation", "work stalled", boottime_ns(), f"{situation}, the pods outside the zone "
                              f"went {(boottime_ns() - at) / S:.0f} s without {' or '.join(missing()) or 'work'}")


def _wait_failover(fault: "Fault", zone: Zone) -> None:
    _wait_for(fault, zone.is_replaced, FAILOVER_S)


def _expect_work_without_master(fault: "Fault", zone: Zone) -> None:
    _wait_failover(fault, zone)
    _expect_work(fault, zone, "after the failover" if zone.is_replaced() else "with no failover")


@contextlib.contextmanager
def _cut(fault: "Fault", zone: Zone) -> Iterator[None]:
    fault.testbed.hosts.cut(zone.host, *[fault.testbed.first_pod + fault.pod.number] * zone.has_pod)
    try:
        yield
    finally:
        fault.testbed.hosts.heal()


@contextlib.contextmanager
def _frozen(fault: "Fault", processes: Iterable[subprocess.Popen[typing.Any]]) -> Iterator[None]:
    """They thaw in any order, as a machine's scheduler might run them."""
    processes = list(processes)
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in fault.rng.sample(processes, len(processes)):
            process.send_signal(signal.SIGCONT)


def _paused(fault: "Fault", zone: Zone) -> contextlib.AbstractContextManager[None]:
    return _frozen(fault, (part.process for part in (*zone.servers, fault.pod.sidecar, fault.pod.app)))


# How long a pause lasts.
Length = Callable[["Fault", Zone], None]


def _briefly(fault: "Fault", _: Zone) -> None:
    fault.wait(fault.rng.uniform(*BRIEF_S))


def _over_a_minute(fault: "Fault", zone: Zone) -> None:
    end = boottime_ns() + LONG_S * S
    _expect_work_without_master(fault, zone)
    fault.wait(max(0, end - boottime_ns()) / S)


# The faults.
def _master_cut_off(fault: "Fault", zone: Zone) -> None:
    """In half of the cuts, its servers are frozen until the failover, so that their timeouts start too late. The
    sidecars' vote needs a master that runs."""
    with _cut(fault, zone):
        if fault.rng.random() < 0.5 and fault.rounds.store != "pair":
            with _frozen(fault, (server.process for server in zone.servers)):
                _wait_failover(fault, zone)
        _expect_work_without_master(fault, zone)
        fault.wait(fault.seconds)


def _replica_cut_off(fault: "Fault", zone: Zone) -> None:
    with _cut(fault, zone):
        fault.wait(NOTICED_S)
        _expect_work(fault, zone, "with a replica cut off")


def _replica_alone_cut_off(fault: "Fault", zone: Zone) -> None:
    _replica_cut_off(fault, dataclasses.replace(zone, is_needed=False, has_pod=False))


def _paused_briefly(fault: "Fault", zone: Zone) -> None:
    """If a late host makes the Sentinels replace this master after its thaw, nothing is cut off. So those two masters
    are an excuse, like any others."""
    fault.testbed.cut_off = None
    with _paused(fault, zone):
        _briefly(fault, zone)


def _paused_without_cut(length: Length, fault: "Fault", zone: Zone) -> None:
    with _paused(fault, zone):
        length(fault, zone)
    fault.wait(fault.seconds)


def _paused_losing_packets(length: Length, fault: "Fault", zone: Zone) -> None:
    with _paused(fault, zone):
        fault.wait(fault.rng.uniform(*QUEUED_S))
        with _cut(fault, zone):
            length(fault, zone)
    fault.wait(fault.seconds)


def _thawed_inside_cut(length: Length, fault: "Fault", zone: Zone) -> None:
    with contextlib.ExitStack() as later:
        with _paused(fault, zone):
            fault.wait(fault.rng.uniform(*QUEUED_S))
            later.enter_context(_cut(fault, zone))
            length(fault, zone)
        _expect_work_without_master(fault, zone)
        fault.wait(THAWED_S)


def _kind(name: str, play: Callable[["Fault", Zone], None], of_master: bool = True, also: tuple[str, ...] = ()) -> Kind:
    def inject(fault: "Fault") -> None:
        with ZONES[fault.rounds.store](fault, of_master) as zone:
            play(fault, zone)
    return Kind(name, "server", UNRELAYED, inject, also=also)


def _pause(name: str, play: Callable[..., None], *length: Length) -> Kind:
    return _kind(f"master's machine paused {name}", functools.partial(play, *length), also=("sidecar", "application"))


MASTER_CUT_OFF = _kind("master's zone cut off", _master_cut_off)
REPLICA_CUT_OFF = _kind("replica's zone cut off", _replica_cut_off, of_master=False)
REPLICA_ALONE_CUT_OFF = _kind("replica cut off without a pod", _replica_alone_cut_off, of_master=False)
BRIEF_PAUSE = _pause("briefly", _paused_briefly)
# A run has time for only a few of these, so it plays them in turn.
CUTS = (MASTER_CUT_OFF, REPLICA_CUT_OFF, MASTER_CUT_OFF)
PAUSES = (_pause("for over a minute, thaws inside a cut", _thawed_inside_cut, _over_a_minute),
          BRIEF_PAUSE,
          _pause("for over a minute", _paused_without_cut, _over_a_minute),
          _pause("briefly, thaws inside a cut", _thawed_inside_cut, _briefly),
          _pause("for over a minute, loses packets", _paused_losing_packets, _over_a_minute),
          _pause("until the failover, thaws inside a cut", _thawed_inside_cut, _expect_work_without_master),
          _pause("until the failover", _paused_without_cut, _expect_work_without_master))


def of_round(store: str, number: int, long_pauses: bool) -> Kind | None:
    """Of every four rounds, the second has a cut and the third a pause. The sidecars' vote can't see a pause, so a pair
    gets another cut instead."""
    turn, place = divmod(number, 4)
    places = {1: CUTS, 2: PAUSES if long_pauses else (BRIEF_PAUSE,)}
    if store == "pair":
        places = {1: (MASTER_CUT_OFF,), 2: (REPLICA_CUT_OFF, REPLICA_ALONE_CUT_OFF)}
    kinds = places.get(place)
    return kinds[turn % len(kinds)] if kinds else None
