"""Checks a history of answers for two leaders, falling tokens and late answers.

An answer was composed at some unknown moment between `send` and `receive`, and is valid from then
until `deadline`. Two answers from different replicas certainly overlap if each was received before
the other's deadline. Only certain overlaps are reported.
All times are CLOCK_BOOTTIME in nanoseconds, read on this host.
"""

import bisect
import collections
import dataclasses
from collections.abc import Callable

from kit.violation import Violation

REPORTED_MAX = 20  # findings of each kind


@dataclasses.dataclass(frozen=True, slots=True)
class Answer:
    replica: str
    send: int
    receive: int
    leader: bool
    token: int = 0
    deadline: int = 0  # earliest possible end of the validity


@dataclasses.dataclass(frozen=True)
class Finding:
    kind: str
    at: int
    text: str


class History:
    def __init__(self, excused: Callable[[int, int], bool] = lambda start, end: False) -> None:
        """`excused(start, end)`: whether two leaders were allowed during all of this time."""
        self.grants: dict[int, str] = {}  # token -> replica, in order of first appearance
        self.findings: list[Finding] = []
        self.answers = 0
        self.leader_answers = 0
        self._excused = excused
        self._now = 0
        self._stopped: set[str] = set()
        # By replica, the answers that can still overlap with a later one. Their deadlines rise.
        self._live: dict[str, collections.deque[Answer]] = collections.defaultdict(collections.deque)
        self._highest: list[Answer] = []  # each has a higher token than all answers before it
        self._reported: dict[str, set[object]] = collections.defaultdict(set)

    @property
    def violations(self) -> list[str]:
        return [f"{finding.kind}: {finding.text}" for finding in self.findings]

    def add(self, answer: Answer) -> None:
        """Applies all checks to one answer. Each check needs its answers ordered by `receive`."""
        assert answer.receive >= self._now, "answers must be added in order of arrival"
        self._now = answer.receive
        self.answers += 1
        if not answer.leader:
            return
        self.leader_answers += 1
        self.check_deadline(answer)
        self.check_owner(answer)
        self.check_overlap(answer)
        self.check_order(answer)

    def stop_readers(self, replica: str, at: int) -> None:
        """The application beside this replica has stopped. Earlier answers no longer count, and
        later ones count only at the moment they are composed, which may be as early as `send`."""
        self._now = max(self._now, at)
        self._stopped.add(replica)
        self._live[replica].clear()

    def resume_readers(self, replica: str) -> None:
        self._stopped.discard(replica)

    def _report(self, kind: str, text: str, *answers: Answer) -> None:
        """Reports each kind once for the same grants, at the time of the last answer."""
        grants = tuple((answer.replica, answer.token) for answer in answers)
        if grants not in self._reported[kind] and len(self._reported[kind]) < REPORTED_MAX:
            self._reported[kind].add(grants)
            self.findings.append(Finding(kind, answers[-1].receive, text))

    def check_deadline(self, answer: Answer) -> None:
        if answer.deadline < answer.send:
            self._report("late answer", f"{answer.replica} answered leader {answer.token} to a request sent "
                         f"{answer.send - answer.deadline} ns after its deadline", answer)

    def check_owner(self, answer: Answer) -> None:
        owner = self.grants.setdefault(answer.token, answer.replica)
        if owner != answer.replica:
            self._report("shared token", f"{answer.token} came from {owner} and {answer.replica}", answer)

    def check_overlap(self, answer: Answer) -> None:
        if answer.replica in self._stopped:
            answer = dataclasses.replace(answer, deadline=min(answer.deadline, answer.send))
        for replica, live in self._live.items():
            while live and live[0].deadline <= answer.receive:
                live.popleft()
            for older in reversed(live) if replica != answer.replica else ():
                end = min(older.deadline, answer.deadline)
                if older.receive < answer.deadline and not self._excused(answer.receive, end):
                    self._report("two leaders", "; ".join(
                        f"{a.replica} ({a.token}) answered at {a.receive}, valid until {a.deadline}"
                        for a in (older, answer)), older, answer)
                    break
        own = self._live[answer.replica]
        if answer.deadline > (own[-1].deadline if own else answer.receive):
            own.append(answer)

    def check_order(self, answer: Answer, kind: str = "tokens fell") -> None:
        """A request must not return a lower token than one received before it was sent."""
        if not self._highest or answer.token > self._highest[-1].token:
            self._highest.append(answer)
        elif answer.token < self._highest[-1].token:
            newer = self._highest[bisect.bisect(self._highest, answer.token, key=lambda a: a.token)]
            if newer.receive < answer.send and not self._excused(newer.receive, answer.send):
                self._report(kind, f"{answer.replica} used {answer.token} {(answer.send - newer.receive) / 1e6:.3f} ms "
                             f"after {newer.replica} had used {newer.token}", answer)

    def check(self) -> None:
        if self.findings:
            raise Violation("\n".join(self.violations[:10]))
