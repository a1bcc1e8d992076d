"""The chaos checker judges the answer "busy" among twelve sidecars, which is more than a lock's queue may list."""

import concurrent.futures
import json
import subprocess

import pytest

from chaos.busy_checker import BUSY, RELEASED, Attempt, BusyChecker
from e2e.locks.test_locks_stores import AT_ONCE, STORES, crew_of
from e2e.support.crew import PATIENCE_S
from e2e.support.replicas import Closing
from kit.clock import boottime_ns, wait_until
from kit.locker import Locker
from kit.sidecar import GAVELCTL, LONG, Sidecar

SIDECARS = 12
LISTED = 8  # LOCK_WAITERS_MAX
WAIT_S = 0.5  # a sidecar outside the queue pauses for up to 2 s


class Call:
    def __init__(self, checker: BusyChecker, locker: Locker, name: str, wait_s: float | None = None) -> None:
        self.checker, self.locker = checker, locker
        self.caller = f"sidecar {id(locker)}", name
        checker.calling(Attempt(*self.caller, name, 1, wait_s, boottime_ns()))
        self.number = locker.ask(name, wait_s)

    def finish(self) -> None:
        """Waits for the answer, and releases a grant at once."""
        outcome = BUSY
        if self.locker.told(self.number) != "busy":
            self.checker.granted(*self.caller, self.locker.granted(self.number).at_ns)
            self.locker.release(self.number)
            outcome = RELEASED
        self.checker.called(*self.caller, boottime_ns(), outcome)


def count_waiters(sidecar: Sidecar, name: str) -> int:
    listing = subprocess.check_output([GAVELCTL, "locks", "--socket", sidecar.socket_path, "--json"], timeout=60)
    return sum(len(lock["waiters"]) for lock in json.loads(listing)["locks"] if lock["name"] == name)


@pytest.mark.parametrize("store", STORES if LONG else ["postgres", "etcd"])
def test_busy_is_true_when_the_wait_ends(store: str, folder: str, closing: Closing) -> None:
    crew = crew_of(store, folder, closing, ttl_s=10)
    sidecars = [closing(Sidecar(folder, crew.route.url, f"pod-{number}", (), ("--no-election", *AT_ONCE),
                                crew.route.env, http="off", health="off")) for number in range(SIDECARS)]
    first, *others = (closing(Locker(sidecar.socket_path)) for sidecar in sidecars)
    inside, outside = others[:LISTED], others[LISTED:]
    checker, began_ns = BusyChecker(), boottime_ns()

    def fill_queue(name: str) -> list[Call]:
        holder = Call(checker, first, name)
        first.granted(holder.number)
        waiters = [Call(checker, locker, name) for locker in inside]
        wait_until(lambda: count_waiters(sidecars[0], name) == LISTED, PATIENCE_S, "a full queue", poll=0.05)
        return [holder, *waiters]

    def finish(calls: list[Call]) -> None:
        with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
            list(pool.map(Call.finish, calls))

    queue = fill_queue("kept")
    finish([Call(checker, locker, "kept", WAIT_S) for locker in outside])
    finish(queue)
    # One at a time, because the checker accepts any other waiter as a reason.
    for number, locker in enumerate(outside):
        queue = fill_queue(f"freed {number}")
        late = Call(checker, locker, f"freed {number}", WAIT_S)
        Call(checker, locker, f"other {number}").finish()  # so its sidecar has seen the full queue
        finish([*queue, late])
    checker.calm(began_ns, boottime_ns())
    assert list(checker.judge()) == []
    assert checker.judged >= len(outside)
