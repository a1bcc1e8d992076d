"""The time with a leader is judged correctly in made-up histories. Times are in ms."""

import contextlib
import itertools

import pytest

from chaos import lateness, report
from chaos.availability import Span
from chaos.checker import Run
from chaos.history import History
from chaos.test_checker import led
from kit.clock import MS, S, wait_until

LOST = [led("a", 5, 0, 1, 3000), led("b", 6, 4000, 4001, 9000)]
CASES = {  # answers, when the host was late, percent with a leader, whether that is a violation
    "one leader": ([led("a", 5, 0, 1, 9000)], [], 100, False),
    "the application paused": ([led("a", 5, 0, 1, 2000), led("a", 5, 5000, 5001, 9000)], [], 100, False),
    "gaps before and after": ([led("a", 4, 0, 1, 100), led("a", 5, 900, 901, 6000),
                               led("b", 6, 8000, 8001, 9000)], [], 100, False),
    "a quick handover": ([led("a", 5, 0, 1, 3000), led("b", 6, 3050, 3051, 9000)], [], 99, False),
    "no leader": ([], [], 0, True),
    "a leader only after the fault": ([led("a", 5, 0, 1, 2000), led("b", 6, 6100, 6101, 9000)], [], 20, True),
    "no leader at first": ([led("a", 5, 3500, 3501, 9000)], [], 50, True),
    "a lost lease": (LOST, [], 80, True),
    "the host was late during that lease": (LOST, [(2500, 2700)], 80, False),
    "the host was late long before": (LOST, [(1500, 1700)], 80, True),
    "the host was late afterwards": (LOST, [(3100, 3300)], 80, True),
    "only one of two gaps is excused": ([LOST[0], led("b", 6, 4000, 4001, 5000)], [(2500, 2700)], 60, True),
}


@pytest.mark.parametrize("runs,late,percent,violated", CASES.values(), ids=CASES)
def test_time_with_a_leader(runs: list[Run], late: list[Span], percent: int, violated: bool) -> None:
    history = History()
    history.checker.runs += runs
    history.record("period", "slow store", 1000 * MS, 6000 * MS, 1000 * MS, [(a * MS, b * MS) for a, b in late])
    assert history.checker.percent_with_leader() == {"slow store": percent}
    assert [v.kind for v in history.violations()] == ["unavailable"] * violated


def test_a_wait_for_the_cpu_is_lateness(monkeypatch: pytest.MonkeyPatch) -> None:
    readings = itertools.chain([0, 0, 0], itertools.repeat(100 * S))
    monkeypatch.setattr(lateness, "cpu_wait_ns", lambda _: next(readings))
    with contextlib.closing(lateness.Lateness([1], 60 * S)) as measured:
        wait_until(lambda: measured.spans, 20, "a late round trip")
    assert [end - start for start, end in measured.spans] == [100 * S]


@pytest.mark.parametrize("answers, failures, ordinary", [
    (LOST, [], True), (LOST, ["the monitor thread failed"], False),
    ([*LOST, led("c", 7, 5000, 5001, 9000)], [], False), ([LOST[0], led("b", 4, 4000, 4001, 9000)], [], False)])
def test_only_a_missing_leader_allows_a_second_try(answers: list[Run], failures: list[str], ordinary: bool) -> None:
    history = History()
    history.checker.runs += answers
    history.record("period", "slow store", 1 * S, 6 * S, S, [])
    history.record("healed", 10 * S, None, 20 * S)
    history.record("violation", "work stalled", 30 * S, "the pods outside the zone went 20 s without a leader")
    kinds = {finding.kind for finding in history.violations()}
    assert kinds >= set(report.NO_LEADER)
    assert report.is_ordinary({"violations": [{"kind": k} for k in kinds], "harness_failures": failures}) == ordinary
