"""Named locks on two sidecars of different versions, for test_rolling_update.py."""

import json
import pathlib
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from e2e.locks.test_locks_stores import count_up
from e2e.support.crew import PATIENCE_S
from e2e.support.replicas import Closing
from e2e.upgrades.mixed_members import POLL_S, pick, seconds_ago
from kit.clock import S, wait_until
from kit.locker import Locker
from kit.sidecar import Sidecar
from kit.violation import Violation

NAME = "Zoë's order/42"
ROUNDS = 5


def listed(pod: Sidecar, name: str) -> dict[str, Any]:
    listing = json.loads(pod.ask(f"locks {name}", PATIENCE_S))
    assert listing.get("table") == "open" and len(listing["locks"]) == 1, listing
    return dict(listing["locks"][0])


def users(pod: Sidecar, name: str) -> tuple[list[tuple[Any, ...]], list[str]]:
    """The holders with their slots, and the waiters."""
    lock = listed(pod, name)
    assert not lock["damaged"], lock
    return (sorted(pick(holder, "identity slot") for holder in lock["holders"]),
            [waiter["identity"] for waiter in lock["waiters"]])


class MixedLocks:
    """The first sidecar makes the table, and holds one lock until it is killed."""

    def __init__(self, first: Sidecar, closing: Closing) -> None:
        """Only asks, because a new table stays closed for 10 s."""
        self._closing = closing
        self.first = first
        self._holder = closing(Locker(first.socket_path))
        self._call = self._holder.ask(NAME)

    def join(self, second: Sidecar) -> None:
        """The second sidecar waits for that lock from now on."""
        self.second = second
        self._grant = self._holder.granted(self._call)
        self._waiter = self._closing(Locker(second.socket_path))
        answer = self._waiter.attempt(NAME)
        assert answer == "busy", answer
        self._wait = self._waiter.ask(NAME)
        self._joined_deadline_ns = self._holder.deadline_ns
        for pod in (self.first, second):
            wait_until(lambda p=pod: users(p, NAME) == ([(self.first.identity, 0)], [second.identity]), PATIENCE_S,
                       f"{pod.identity} lists the holder and the waiter", POLL_S)
        assert 0 <= seconds_ago(listed(second, NAME)["holders"][0]["since"]) < 2 * PATIENCE_S

    def check_contention(self, path: pathlib.Path) -> None:
        lockers = [self._closing(Locker(pod.socket_path)) for pod in (self.first, self.second) * 2]
        path.write_text("0 0")
        with ThreadPoolExecutor(len(lockers)) as pool:
            list(pool.map(lambda locker: count_up(locker, str(path), ROUNDS), lockers))
        assert int(path.read_text().split()[0]) == ROUNDS * len(lockers)

        slots = [locker.lock("two", slots=2).slot for locker in lockers[:2]]
        assert slots == [0, 1] or (slots == [1, 0] and self.first.store.startswith("redlock:"))  # it takes any free one
        for pod, locker in zip((self.first, self.second), lockers[2:]):
            assert users(pod, "two") == ([(self.first.identity, slots[0]), (self.second.identity, slots[1])], [])
            assert locker.attempt("two", slots=2) == "busy"
        assert lockers[1].attempt("counter", slots=3).startswith("locked")
        assert lockers[0].attempt("counter").startswith("failed other-slots")
        for locker in lockers:
            locker.close()

    def check_live_session_stays(self, lease_s: float) -> None:
        """The waiter must see the holder's renewals, or it would remove its session."""
        wait_until(lambda: self._holder.deadline_ns > self._joined_deadline_ns + 1.5 * lease_s * S, PATIENCE_S,
                   "the holder renews", POLL_S)
        assert not self._holder.has(self._call, "lost") and not self._waiter.has(self._wait, "locked")

    def check_dead_session_goes(self) -> None:
        """Call it after the first sidecar was killed."""
        grant = self._waiter.granted(self._wait)
        if grant.at_ns < self._holder.deadline_ns or grant.token <= self._grant.token:
            raise Violation(f"{grant} follows {self._grant}, which was valid until {self._holder.deadline_ns}")
        assert users(self.second, NAME) == ([(self.second.identity, 0)], [])
        self._grant = grant

    def check_release(self) -> None:
        """Call it after the first sidecar has started again. It takes the lock back."""
        locker = self._closing(Locker(self.first.socket_path))
        call = locker.ask(NAME)
        wait_until(lambda: users(self.second, NAME)[1], PATIENCE_S, "it waits", POLL_S)
        self._waiter.unlock(self._wait)
        assert locker.granted(call).token > self._grant.token
        locker.close()
