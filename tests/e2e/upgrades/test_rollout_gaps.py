"""A rolling update from the previous release, and then the rollback, on a replicated Redis with the default settings.
Leaders and lock holders never overlap, and work pauses only briefly. `pytest -s` prints the gaps."""

import itertools
import re
from collections.abc import Sequence

import pytest

from e2e.support.redis_zones import PATIENCE_S, SETUPS
from e2e.support.replicas import Closing
from kit.builds import NEW, OLD, Build, require
from kit.clock import S, boottime_ns, wait_until
from kit.locker import Locker
from kit.redis_server import Redis
from kit.sampler import Change, Sampler
from kit.sidecar import Sidecar
from kit.violation import in_time

GAP_MAX_S = 4
VOTED_S = 22  # by this lag of an only replica, a lost vote would have left a longer gap
LOCK = "orders"


def gaps_s(changes: Sequence[Change]) -> list[float]:
    """From each moment at which no sidecar says yes any more, to the next yes."""
    leaders: set[str] = set()
    gaps, since = [], None
    for change in changes:
        if change.leader:
            if since and not leaders:
                gaps.append((change.receive - since) / S)
            leaders.add(change.replica)
        elif change.replica in leaders:
            leaders.remove(change.replica)
            since = change.send
    return gaps


def leader_of(pods: Sequence[Sidecar]) -> Sidecar:
    """Waits until the others follow it, as a rollout waits for its pods."""
    def settled() -> Sidecar | None:
        states = [pod.state() for pod in pods]
        return pods[states.index("leader")] if sorted(states) == ["follower", "follower", "leader"] else None
    leader: Sidecar = wait_until(settled, PATIENCE_S, "one leads, and the others follow", poll=0.05)
    return leader


def wait_sampled(sampler: Sampler, pods: Sequence[Sidecar]) -> None:
    token = leader_of(pods).check().token
    wait_until(lambda: any(change.token == token for change in sampler.changes), PATIENCE_S, "it is sampled")


def lag_s(master: Redis) -> int:
    return int(re.findall(r",lag=(\d+)", master.cli("INFO", "replication"))[0])


def replace(pod: Sidecar, build: Build, other: Sidecar, closing: Closing) -> float:
    """The pod stops while it holds a lock that the other one awaits. Returns how long nobody held that lock."""
    holder = closing(Locker(pod.socket_path))
    held = holder.lock(LOCK)
    waiter = closing(Locker(other.socket_path))
    awaited = waiter.ask(LOCK)
    waiter.release(waiter.lock("another").call)  # so the store has the first call too
    pod.terminate()
    assert not waiter.has(awaited, "locked"), "a lock has two holders"
    released_ns = boottime_ns()
    holder.close()
    grant = waiter.granted(awaited)
    assert grant.token > held.token
    waiter.release(awaited)
    assert pod.wait() == 0
    pod.binary = build.gavel
    pod.start()
    return float((grant.at_ns - released_ns) / S)


@pytest.mark.long
@pytest.mark.parametrize("setup, hangs", [
    ("sentinel", False), ("cluster", False), ("address-pair", False), ("address-pair", True)])
def test_an_update_and_its_rollback_pause_work_only_briefly(setup: str, hangs: bool, folder: str,
                                                            closing: Closing) -> None:
    require(OLD)
    zones = SETUPS[setup](folder, closing)
    pods = [closing(Sidecar(folder, zones.url(zone), f"pod-{zone}", env=zones.env, binary=OLD.gavel))
            for zone in range(3)]
    sampler = closing(Sampler(pods, ways=("socket",), every_ms=20))
    for what, build in ("update", NEW), ("rollback", OLD):
        before, lock_gaps = len(gaps_s(sampler.changes)), []
        # A follower goes first, so that both versions compete when the leader leaves.
        leader = leader_of(pods)
        first, last = (pod for pod in pods if pod is not leader)
        if hangs:  # from just before the first pod leaves, so that the vote would miss those that didn't sign off
            zones.servers[1].freeze()
        for pod, other in itertools.pairwise((first, leader, last, first)):
            lock_gaps.append(replace(pod, build, other, closing))
            wait_sampled(sampler, pods)
        if hangs:
            wait_until(lambda: lag_s(zones.servers[0]) >= VOTED_S, PATIENCE_S, "the vote is over", poll=0.2)
            zones.servers[1].thaw()
            wait_until(lambda: lag_s(zones.servers[0]) == 0, PATIENCE_S, "the replica is back", poll=0.2)
            wait_sampled(sampler, pods)
        gaps = gaps_s(sampler.changes)[before:]
        text = (f"{setup}{', whose replica hangs' * hangs}, {what}: "
                f"no leader for {', '.join(f'{gap:.2f}' for gap in gaps)} s, "
                f"and no holder of the lock for up to {max(lock_gaps):.2f} s")
        print(text)
        assert gaps, "the leader never changed"
        in_time(max(gaps + lock_gaps) <= GAP_MAX_S, text)
    sampler.stop()
