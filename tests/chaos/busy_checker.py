"""Judges the answer "busy". Without faults, it is right only if others have held all slots, or stood ahead, at some
time between the end of the wait and the answer. So as many other calls as the lock has slots must then have been in the
table or a sidecar's queue.

A call is there from its beginning until its release is confirmed. If it has left without a confirmation, only later
grants to the same pod show that the store knows. Times are CLOCK_BOOTTIME in nanoseconds.
"""

import bisect
import collections
import dataclasses
import math
from collections.abc import Iterator

from chaos.availability import Span
from kit.clock import S
from kit.history import Finding

# How a call has ended. After TROUBLE, a session may be left in the table, so nothing more is judged.
RELEASED, LEFT, BUSY, TROUBLE = "released", "left", "busy", "trouble"


@dataclasses.dataclass(slots=True)
class Attempt:
    replica: str
    worker: str
    name: str
    slots: int
    wait_s: float | None  # None: no limit
    asked: int
    granted: int | None = None
    ended: float = math.inf
    outcome: str = ""


class BusyChecker:
    def __init__(self) -> None:
        self.judged = 0
        self._attempts: list[Attempt] = []
        self._latest: dict[tuple[str, str], Attempt] = {}
        self._calm: Span | None = None

    def calling(self, attempt: Attempt) -> None:
        self._attempts.append(attempt)
        self._latest[attempt.replica, attempt.worker] = attempt

    def granted(self, replica: str, worker: str, at: int) -> None:
        if attempt := self._latest.get((replica, worker)):
            attempt.granted = at

    def called(self, replica: str, worker: str, at: int, outcome: str) -> None:
        attempt = self._latest.pop((replica, worker))
        attempt.ended, attempt.outcome = at, outcome

    def calm(self, start: int, end: int) -> None:
        """The table was empty at `start`, and there was no fault until `end`."""
        self._calm = start, end

    def judge(self) -> Iterator[Finding]:
        """Call this when no worker has a call. It forgets all calls."""
        attempts = sorted(self._attempts, key=lambda attempt: attempt.asked)
        start, end = self._calm or (0, 0)
        self._attempts, self._calm = [], None
        end = min([end, *(one.asked for one in attempts if one.outcome == TROUBLE and one.ended < end)])
        grants: dict[str, list[Span]] = collections.defaultdict(list)
        for one in attempts:
            if one.granted is not None:
                grants[one.replica].append((one.asked, one.granted))
        present: dict[str, list[tuple[Attempt, float]]] = collections.defaultdict(list)
        for one in attempts:
            if one.outcome != BUSY or one.wait_s != 0:
                present[one.name].append((one, _gone_by(one, grants[one.replica])))
        for one in attempts:
            if one.outcome == BUSY and start <= one.asked and one.ended < end:
                self.judged += 1
                due = one.asked + (one.wait_s or 0) * S
                ahead = sum(other is not one and other.asked <= one.ended and gone >= due
                            for other, gone in present[one.name])
                if ahead < one.slots:
                    yield Finding("busy without a reason", int(one.ended), f"{one.replica} ({one.worker}) found "
                                  f"{one.name!r} busy, but {ahead} other calls wanted its {one.slots} slots")


def _gone_by(attempt: Attempt, grants: list[Span]) -> float:
    """It takes two grants in turn, because the sidecar may read the first one's request before the `unlock`."""
    at = attempt.ended
    for _ in range(0 if attempt.outcome == RELEASED else 2):
        index = bisect.bisect(grants, at, key=lambda grant: grant[0])
        at = grants[index][1] if index < len(grants) else math.inf
    return at
