"""Checks a history: the answers that applications received, their writes, and what was accepted.

Equal successive answers on one interface are stored as one run, so that an hour needs some ten thousand
runs instead of millions of answers. An answer is composed at an unknown moment between request and reply,
and is valid until its deadline. So a replica certainly counted as leader from `begin`, when the first
answer arrived (or its deadline, if that was earlier), until the latest deadline. An answer that arrives
after that deadline starts a new run. Only these certain intervals can cause a violation. All times are
CLOCK_BOOTTIME in nanoseconds, read on this host.

The rules:
- No two replicas are certainly trusted at once. Tokens rise, and none is given twice.
- No write is accepted after one with a newer token, and none refused while its writer was trusted.
- Answers by HTTP, on the page or outside the attachment count until their validity ends, also after done, a
  resignation or the application's end. A token may come from one run of one sidecar only.
"""

import collections
import dataclasses
from collections.abc import Sequence

from chaos.availability import SHARE_MIN, Period, Span
from chaos.lock_checker import LockChecker
from kit.clock import S
from kit.history import REPORTED_MAX, Answer, Finding, History

# Requests of the attached process on connections opened after it had attached. These answers are valid
# only until `done`, `resign` or the end of the attachment; other answers keep their full validity.
OF_ATTACHMENT = ("attached", "socket, attached")


@dataclasses.dataclass(slots=True)
class Run:
    replica: str
    generation: int     # 0 for the replica's first application process, 1 for the next
    interface: str      # socket, http, page, or one of OF_ATTACHMENT
    state: str          # leader or another state; "none" without an answer
    token: int
    first_send: int
    begin: int
    first_receive: int
    last_send: int
    last_receive: int
    deadline: int       # the latest one
    late: int = 0       # the longest time from an answer's deadline to its request, if positive
    count: int = 1

    def update(self, last_send, last_receive, deadline, late, count):
        self.last_send, self.last_receive = last_send, last_receive
        self.deadline, self.late, self.count = deadline, late, count


@dataclasses.dataclass(slots=True)
class Writes:
    """Successive writes with one token and one result."""
    replica: str
    generation: int
    token: int
    accepted: bool
    valid: bool         # completed before the validity of the leader answer ended
    first_send: int
    first_receive: int
    last_send: int
    last_receive: int
    highest: int = 0    # if refused: the lowest token that the resource gave as the reason
    count: int = 1

    def update(self, last_send, last_receive, highest, count):
        self.last_send, self.last_receive = last_send, last_receive
        self.highest, self.count = highest, count


def _first_and_last(runs: Sequence[Run | Writes]) -> list[Answer]:
    """The first and the last answer of each run, in order of arrival."""
    return sorted((Answer(r.replica, send, receive, True, r.token) for r in runs
                   for send, receive in ((r.first_send, r.first_receive), (r.last_send, r.last_receive))),
                  key=lambda answer: answer.receive)


class Checker:
    def __init__(self):
        self.runs = []
        self.writes = []
        self.excuses = []     # (start, end) of times with two masters
        self.healings = []    # (end of all faults, when a candidate led or None, deadline)
        self.periods: list[Period] = []
        self._ended = {}      # (replica, generation) -> when the attached application stopped working
        self._started = {}    # replica -> when its sidecar was started again
        self._direct = []     # violations found while recording
        self._highest = 0     # the highest token that the resource accepted
        self._writers = {}    # token -> replica
        self.accepted = 0
        self.locks = LockChecker()

    def stopped(self, replica, generation, at):
        """The attached application stopped working: it sent `done` or `resign`, or was killed. Answers on
        other interfaces remain valid."""
        self._ended.setdefault((replica, generation), []).append(at)

    def started(self, replica, at):
        self._started.setdefault(replica, []).append(at)

    def contradiction(self, replica, at, text):
        self.direct("contradiction", at, f"{replica}: {text}")

    def direct(self, kind, at, text):
        """Adds a violation, up to the maximum for its kind."""
        if sum(v.kind == kind for v in self._direct) < REPORTED_MAX:
            self._direct.append(Finding(kind, at, text))

    def accepted_write(self, replica, token, at):
        """Call this in the order in which the resource accepted the writes."""
        self.accepted += 1
        if token < self._highest:
            self.direct("stale write", at, f"the resource accepted {token} from {replica} "
                                           f"after {self._highest}")
        self._highest = max(self._highest, token)
        other = self._writers.setdefault(token, replica)
        if other != replica:
            self.direct("shared token", at, f"{other} and {replica} wrote with {token}")

    def excuse(self, start, end):
        """There were two masters. Two leaders are possible then, but their tokens must still differ."""
        self.excuses.append((start, end))

    def healed(self, at, led_at, until):
        self.healings.append((at, led_at, until))

    def violations(self):
        """All violations, ordered by time."""
        found = self._direct + self.locks.violations(self._is_excused)
        leaders = [r for r in self.runs if r.state == "leader"]
        for check in (self._answers, self._shared_after_restart):
            found += check(leaders)
        for check in (self._falling_writes, self._refused, self._healing, self._unavailable):
            found += check()
        return sorted(found, key=lambda v: v.at)

    def excused(self):
        """The number of violations that are not counted because there were two masters."""
        excuses, self.excuses = self.excuses, []
        total = len(self.violations())
        self.excuses = excuses
        return total - len(self.violations())

    def _is_excused(self, start, end):
        return any(s <= start and end <= e for s, e in self.excuses)

    def _answers(self, leaders: list[Run]) -> list[Finding]:
        history = History(self._is_excused)
        for r in leaders:
            history.check_deadline(Answer(r.replica, r.last_send, r.last_receive, True, r.token, r.last_send - r.late))
        for claim in sorted(self._claims(leaders), key=lambda answer: answer.receive):
            history.check_overlap(claim)
        for answer in _first_and_last(leaders):
            history.check_owner(answer)
            history.check_order(answer)
        return history.findings

    def _claims(self, leaders):
        for r in leaders:
            end = min([r.deadline] + [at for at in self._ended.get((r.replica, r.generation), ())
                                      if r.interface in OF_ATTACHMENT and r.last_send <= at])
            # An answer that arrived after its deadline was composed before it.
            begin = min(r.begin, end - 1)
            if r.first_send < end:
                yield Answer(r.replica, r.first_send, begin, True, r.token, end)

    def _shared_after_restart(self, leaders):
        """A sidecar used one token before and after its restart. An old page can still be read after the
        restart, so a page does not prove that the new process used the token."""
        first, last, found = {}, {}, []
        for r in leaders:
            key = r.replica, r.token
            first[key] = min(first.get(key, r.first_receive), r.first_receive)
            if r.interface != "page":
                last[key] = max(last.get(key, r.last_send), r.last_send)
        for (replica, token), end in last.items():
            found += [Finding("shared token", at, f"{replica} led with {token} both before and "
                              "after its sidecar was restarted")
                      for at in self._started.get(replica, ())
                      if first[replica, token] < at < end]
        return found[:REPORTED_MAX]

    def _falling_writes(self) -> list[Finding]:
        """The tokens of accepted writes must rise, according to the times of the applications."""
        history = History(self._is_excused)
        for write in _first_and_last([w for w in self.writes if w.accepted]):
            history.check_order(write, "stale write")
        return history.findings

    def _refused(self):
        found = []
        for w in self.writes:
            if w.accepted:
                continue
            if w.highest <= w.token:
                found.append(Finding("refused without reason", w.last_receive, f"a write of "
                                     f"{w.replica} with {w.token} was refused because of {w.highest}"))
            elif w.valid and not self._is_excused(w.first_send, w.last_receive):
                found.append(Finding("refused leader", w.last_receive, f"a write of {w.replica} "
                                     f"with {w.token} was refused within its validity, because of "
                                     f"{w.highest}"))
        return found[:REPORTED_MAX]

    def _healing(self):
        return [Finding("nobody leads", until, "nobody led within "
                        f"{(until - at) / S:.1f} s after the last fault")
                for at, led, until in self.healings if led is None or led > until]

    def _grants(self) -> list[Span]:
        """When each token led. A grant that has ended never returns, so pauses of the application don't matter."""
        spans: dict[int, Span] = {}
        for r in self.runs:
            if r.state == "leader":
                start, end = spans.get(r.token, (r.first_send, r.deadline))
                spans[r.token] = min(start, r.first_send), max(end, r.deadline)
        return list(spans.values())

    def _unavailable(self) -> list[Finding]:
        grants, found = self._grants(), []
        for period in self.periods:
            gaps = period.unexcused(period.gaps(grants))
            if period.share(gaps) < SHARE_MIN:
                found.append(Finding("unavailable", gaps[0][0], f"nobody led for {1 - period.share(gaps):.0%} of "
                                     f"{(period.end - period.start) / S:.1f} s with a {period.fault}"))
        return found[:REPORTED_MAX]

    def percent_with_leader(self) -> dict[str, float]:
        """By fault. Gaps count here even if a late host excuses them."""
        grants, led, total = self._grants(), collections.Counter(), collections.Counter()
        for period in self.periods:
            total[period.fault] += period.end - period.start
            led[period.fault] += period.share(period.gaps(grants)) * (period.end - period.start)
        return {fault: round(100 * led[fault] / total[fault], 1) for fault in total}

    def numbers(self):
        counts = collections.Counter()
        for r in self.runs:
            counts["answers"] += r.count
            counts["leader answers"] += r.count * (r.state == "leader")
            counts["answers by " + r.interface] += r.count
        for w in self.writes:
            counts["writes accepted" if w.accepted else "writes refused"] += w.count
        counts["grants"] = len({r.token for r in self.runs if r.state == "leader"})
        return dict(counts)

    def around(self, at, reach=2 * S):
        """The events around a time, as (time, text)."""
        lines = self.locks.around(at, reach)
        for r in self.runs:
            end = r.deadline if r.state == "leader" else r.last_receive
            if r.first_send < at + reach and end > at - reach:
                until = f", valid until {(r.deadline - at) / 1e6:+.3f}" if r.state == "leader" else ""
                lines.append((r.first_send, f"{(r.first_send - at) / 1e6:+.3f} … "
                              f"{(r.last_receive - at) / 1e6:+.3f} ms  {r.replica} {r.interface}: {r.state}"
                              f" {r.token or ''} ({r.count}{until})"))
        for w in self.writes:
            if w.first_send < at + reach and w.last_receive > at - reach:
                result = "accepted" if w.accepted else f"refused because of {w.highest}"
                lines.append((w.first_send, f"{(w.first_send - at) / 1e6:+.3f} … "
                              f"{(w.last_receive - at) / 1e6:+.3f} ms  {w.replica} writes {w.token}: "
                              f"{result} ({w.count})"))
        for (replica, generation), moments in self._ended.items():
            lines += [(m, f"{(m - at) / 1e6:+.3f} ms  application {generation} of {replica} stops working")
                      for m in moments if abs(m - at) < reach]
        for replica, moments in self._started.items():
            lines += [(m, f"{(m - at) / 1e6:+.3f} ms  the sidecar of {replica} restarts")
                      for m in moments if abs(m - at) < reach]
        return lines
