"""Rounds with named locks. After the faults of each, every waiter must be served. Then the workers rest, and the
table must become empty: a lock without an owner would not outlast the next fault of its sidecar. From
then until the next fault, each "busy" is judged too.

Each of these may take 8 x ttl + 48 s, and a late host excuses as in healing.py. The table of locks is deleted too.
Every other round spares the servers, since a new table grants nothing for 10 s. A run proves nothing with fewer
than 100 grants, or if less than a tenth of the faults met a held lock.
"""

import time
from collections.abc import Callable

from chaos.faults import NOT_DONE
from chaos.healing import Outcome
from chaos.lock_workers import PATIENT
from chaos.schedule import Rounds
from kit.clock import S, boottime_ns
from kit.resp import RespError

CLOSED_S = 10  # a new table grants nothing for this long
LIST_EVERY_S = 0.1


class LockRounds:
    def __init__(self, rounds: Rounds) -> None:
        self.rounds, self.history, self.pods = rounds, rounds.history, rounds.pods
        self.served_s: list[float] = []
        self.emptied = 0  # rounds
        self.undecided = 0
        self._is_empty = True  # the table, between two rounds

    def run_round(self, number: int, length: float) -> bool:
        """Returns False if the whole run must end."""
        began = boottime_ns()
        self._set_lease(self.rounds.testbed.ttl_ms / 1000)
        if not self._serve_all() or not self.rounds.run_round(number, length):
            return False
        at = boottime_ns()
        if self._is_empty:
            faults = [start for _, _, start, _ in self.history.faults if start >= began]
            self.history.record("locks_calm", began, min([at, *faults]))
        if not self._serve_all():
            return False
        self.served_s.append((boottime_ns() - at) / S)
        at = boottime_ns()
        self._set_lease(0)
        if not self._expect("endless call", lambda: self._working(at)):
            return False
        self.history.record("locks_rest")
        undecided = self.undecided
        goes_on = self._expect("lock without an owner", self._listed)
        self._is_empty = goes_on and undecided == self.undecided
        self.emptied += self._is_empty
        return goes_on

    def _set_lease(self, lease_s: float) -> None:
        for pod in self.pods:
            pod.spec["lock_lease_s"] = lease_s
            pod.app.send(f"locks {lease_s}")

    def _serve_all(self) -> bool:
        at = boottime_ns()
        return self._expect("starved waiter", lambda: self._waiting(at))

    def _waiting(self, since: int) -> list[str]:
        grants = self.history.last_grants()
        return [f"{pod.name} ({worker})" for pod in self.pods for worker in PATIENT
                if grants.get((pod.name, worker), 0) < since]

    def _working(self, since: int) -> list[str]:
        return [pod.name for pod in self.pods if not self.history.rests(pod.name, since)]

    def _listed(self) -> list[str]:
        try:
            left = self.rounds.testbed.list_locks()
        except (*NOT_DONE, RespError, OSError) as e:
            left = [f"the table cannot be read: {e!r}"]
        if left:
            time.sleep(LIST_EVERY_S)
        return left

    def _expect(self, kind: str, missing: Callable[[], list[str]]) -> bool:
        """Waits until nothing is missing. On a quiet host, that takes the wait of a new table, the removal of dead
        sessions, and the holds of those who are ahead."""
        at, left = boottime_ns(), ["everything"]

        def happened() -> int | None:
            left[:] = missing()
            return None if left else boottime_ns()

        outcome, _ = self.rounds.wait_for(happened, at, int((CLOSED_S + 2 * self.rounds.bound_s()) * S))
        if outcome is Outcome.FAILED:
            self.history.record("violation", kind, boottime_ns(), f"after {(boottime_ns() - at) / S:.0f} s without "
                                f"faults: {', '.join(left) or 'only just done'}")
        self.undecided += outcome is Outcome.UNDECIDED
        return outcome in (Outcome.LED, Outcome.UNDECIDED)

    def numbers(self) -> dict[str, object]:
        return {**self.history.lock_numbers(), "rounds": self.emptied, "not_judged": self.undecided,
                "served_within_s": round(max(self.served_s, default=0), 1)}
