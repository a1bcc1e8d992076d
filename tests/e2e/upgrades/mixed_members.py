"""Members of different versions, for test_rolling_update.py. A later version may add to its replies, so only the
keys named here are compared."""

import datetime
import time
from typing import Any

from e2e.support.crew import PATIENCE_S, members_of, read_listing, wait_change
from kit.clock import wait_until
from kit.sidecar import Sidecar
from kit.violation import in_time

HOUR_S = 3600
POLL_S = 0.1


def seconds_ago(text: str) -> float:
    return time.time() - datetime.datetime.fromisoformat(text).timestamp()


def pick(entry: dict[str, Any], keys: str) -> tuple[Any, ...]:
    return tuple(entry[key] for key in keys.split())


def require_leases_kept(*pods: Sidecar) -> None:
    """A busy host can cost a leader its lease. The changes of leader then differ from those that the test expects."""
    for pod in pods:
        missed = [event for reason in ("deadline", "paused") for event in pod.event("state", reason=reason)]
        in_time(not missed, f"{pod.identity} has not renewed in time: {missed}")


def steer(pod: Sidecar, request: str) -> None:
    """Sends a transfer, pause or resume, and waits until it has succeeded."""
    with pod.connection(PATIENCE_S) as connection, connection.makefile() as lines:
        connection.sendall(request.encode() + b"\n")
        reply = next(line for line in lines if not line.startswith("wait "))
    require_leases_kept(pod)
    in_time(not reply.startswith("error store-unavailable"), f"{pod.identity}: {request}: {reply}")
    assert reply == "ok\n", f"{pod.identity}: {request}: {reply}"


def wait_member(pod: Sidecar, other: Sidecar, keys: str, *values: Any, election: str = "") -> None:
    """Waits until `pod` lists `other` with these values."""
    def matches() -> bool:
        member = members_of(pod, f"read-members {election}".strip()).get(other.identity)
        return member is not None and pick(member, keys) == values
    wait_until(matches, PATIENCE_S, f"{pod.identity} lists {other.identity} with {keys}: {values}", POLL_S)


def check_listed(pod: Sidecar, other: Sidecar, priority: int, version: str) -> None:
    address = f"http://{other.identity}"
    wait_member(pod, other, "condition priority address version", "ready", priority, address, version)
    assert 0 <= seconds_ago(members_of(pod)[other.identity]["last_beat"]) < PATIENCE_S


def check_change(pods: list[Sidecar], previous: Sidecar, leader: Sidecar, lease: str, why: str | None) -> None:
    """The new leader writes the entry, and all of `pods` must read it."""
    token = leader.wait_leader(PATIENCE_S).token
    for pod in pods:
        change = wait_change(pod, token)
        require_leases_kept(previous, leader)
        assert pick(change, "election holder previous_holder previous_lease") == \
            ("a", leader.identity, previous.identity, lease) and change["why"] == why, (pod.identity, change)
        assert 0 <= seconds_ago(change["at"]) < PATIENCE_S, change


def check_same_history(pods: list[Sidecar], length: int) -> None:
    one, other = ([pick(change, "at holder token previous_holder previous_lease why")
                   for change in read_listing(pod, "history")["history"]] for pod in pods)
    assert one == other and len(one) >= length, (one, other)


def check_pause(leader: Sidecar, follower: Sidecar) -> None:
    """The follower pauses the leader and takes over. The paused replica ends the pause."""
    steer(follower, f"pause {leader.identity} {HOUR_S * 1000} 0")
    assert not leader.leads() and leader.status()["sits_out"] == "paused"
    check_change([leader, follower], leader, follower, "released", "paused")
    wait_member(follower, leader, "condition reason", "out", "paused")
    (pause,) = read_listing(leader, "read-members")["pauses"]
    assert pick(pause, "identity election") == (leader.identity, None), pause
    assert 0 <= HOUR_S + seconds_ago(pause["until"]) < PATIENCE_S, pause

    steer(leader, f"resume {leader.identity}")
    wait_member(follower, leader, "condition", "ready")
    assert read_listing(follower, "read-members")["pauses"] == []


def check_transfer(asked: Sidecar, leader: Sidecar, target: Sidecar) -> None:
    wait_member(asked, target, "condition", "ready")
    require_leases_kept(leader)
    steer(asked, f"transfer {target.identity}")
    assert target.leads()
    check_change([leader, target], leader, target, "released", "transferred")
    wait_until(lambda: all(read_listing(pod, "read-members")["transfer"] is None
                           for pod in (leader, target)), PATIENCE_S, "the transfer is over", POLL_S)


def wait_removed(pod: Sidecar, other: Sidecar) -> None:
    wait_until(lambda: other.identity not in members_of(pod), PATIENCE_S, f"{other.identity} is removed", POLL_S)
