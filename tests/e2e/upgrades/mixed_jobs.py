"""Scheduled jobs on replicas of different versions, for test_rolling_update.py."""

import contextlib
import itertools
import json
import secrets
import time
from collections.abc import Iterator
from typing import Any

from e2e.support.crew import PATIENCE_S
from e2e.upgrades.mixed_members import POLL_S, pick
from kit.builds import NEW
from kit.clock import wait_until
from kit.many_jobs import HOUR_MS
from kit.schedule import RawCall
from kit.sidecar import Sidecar

PERIOD_MS = 1000
REPORT = "Prüfung::Daily"  # stored as a hash, with its spelling beside it
RUN_KEYS = "state holder token started ended duration_ms exit_status"


class MixedJobs:
    """The due times are in the past, so nothing waits for the next one."""

    def __init__(self, pods: list[Sidecar]) -> None:
        self.pods = pods
        self.due_ms = time.time_ns() // 1_000_000 - 300 * PERIOD_MS
        self.token = 0

    @contextlib.contextmanager
    def _calls(self) -> Iterator[list[RawCall]]:
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(contextlib.closing(RawCall(pod))) for pod in self.pods]

    def _ask(self, calls: list[RawCall]) -> list[RawCall]:
        """Returns those that may run the job."""
        for call in calls:
            call.ask("import", PERIOD_MS, self.due_ms)
        winners = []
        for call in calls:
            words = call.answer().split()
            assert words[0] in ("run", "done"), words
            if words[0] == "run":
                token = int(words[1])
                assert token > self.token
                self.token = token
                winners.append(call)
        return winners

    def check_once(self) -> None:
        """Each replica runs one due time, which the others must respect. Then all race for one."""
        with self._calls() as calls:
            assert not (self.token and self._ask(calls)), "the last due time ran again"
            for first in (*([call] for call in calls), calls):
                self.due_ms += PERIOD_MS
                (winner,) = self._ask(first)
                winner.end()
                assert not self._ask(calls), "it ran twice"

    def check_no_overlap(self) -> None:
        """A run on one version holds back the next due time on the other."""
        with self._calls() as calls:
            one_of_each = {pod.binary: call for pod, call in zip(self.pods, calls)}
            for running, rival in itertools.permutations(one_of_each.values()):
                self.due_ms += 2 * PERIOD_MS
                assert self._ask([running])
                rival.ask("import", PERIOD_MS, self.due_ms + PERIOD_MS)
                line = rival.lines.readline()
                assert line.startswith((b"wait ", b"busy ")), line
                running.end()
                if line.startswith(b"wait ") and rival.answer().startswith("run "):
                    rival.end()
                    self.due_ms += PERIOD_MS

    def check_change_of_period(self) -> None:
        """Two calls, just under half the shorter period apart, with each order of versions and each mix of periods."""
        def runs(call: RawCall, period_ms: int, late_ms: int = 0) -> bool:
            call.ask("import", period_ms, self.due_ms + late_ms)
            verdict = call.answer().split()[0]
            assert verdict in ("run", "done"), verdict
            if verdict == "run":
                call.end()
            return verdict == "run"

        with self._calls() as calls:
            for (pod, first), (_, second) in itertools.permutations(zip(self.pods, calls), 2):
                for periods_ms in ((HOUR_MS, PERIOD_MS), (PERIOD_MS, HOUR_MS), (HOUR_MS, HOUR_MS)):
                    self.due_ms += 2 * PERIOD_MS
                    ran = [runs(first, periods_ms[0]), runs(second, periods_ms[1], PERIOD_MS // 2 - 1)]
                    assert ran == [True, False], (pod.binary, periods_ms)
                    self.due_ms += 2 * PERIOD_MS
                    assert runs(first, PERIOD_MS)
                    # This also shows that run to the second. Otherwise a read that is still in flight could answer its
                    # next call from the hourly record, because these due times pass in milliseconds.
                    assert not runs(second, PERIOD_MS), "it ran twice"


def check_retries(pods: list[Sidecar]) -> None:
    """Each version repeats the other's run, and only once. Every run fails."""
    new, old = sorted(pods, key=lambda pod: pod.binary != NEW.gavel)
    first_ms = time.time_ns() // 1_000_000 - 3 * HOUR_MS
    started: list[tuple[str, int]] = []

    def runs(pod: Sidecar, minute: int) -> bool:
        with contextlib.closing(RawCall(pod)) as call:
            call.ask("backup", HOUR_MS, first_ms + minute * 60_000, retries=1)
            verdict, detail, *_ = call.answer().split()
            if verdict == "run":
                assert not started or int(detail) > started[-1][1]
                started.append((pod.identity, int(detail)))
                call.end(3)
            else:
                assert (verdict, detail) == ("done", started[-1][0])
        return verdict == "run"

    assert [runs(new, 0), runs(old, 1), runs(new, 2), runs(old, 3)] == [True, True, False, False]
    assert runs(new, 60) and runs(old, 120), "a pending repeat holds back the next due time"
    assert [runs(new, 121), runs(old, 122)] == [True, False], "the next due time has inherited the pending repeat"
    for pod in pods:
        def shown() -> list[tuple[Any, ...]]:
            return [pick(run, "holder token state") for run in json.loads(pod.ask("runs backup", PATIENCE_S))["runs"]]
        wait_until(lambda: shown() == [(*run, "failed") for run in reversed(started)], PATIENCE_S,
                   f"{pod.identity} shows {started}", POLL_S)


def check_due(pods: list[Sidecar]) -> None:
    """Only the calls on this version's sidecar name their due time, which is on the hour."""
    new, old = sorted(pods, key=lambda pod: pod.binary != NEW.gavel)
    first_s = int(time.time()) // 3600 * 3600 - 5 * 3600

    def call_at(pod: Sidecar, minute: int, status: int = 0, retries: int = 0) -> str:
        with contextlib.closing(RawCall(pod)) as call:
            if pod is new:  # at the real time, hours late
                call.ask("settle", HOUR_MS, due=str(first_s + minute * 60))
            else:
                call.ask("settle", HOUR_MS, (first_s + minute * 60) * 1000, retries)
            verdict: str = call.answer().split()[0]
            if verdict == "run":
                call.end(status)
        return verdict

    assert [call_at(new, 0, status=3), call_at(old, 1)] == ["run", "done"]
    wait_until(lambda: call_at(new, 0) == "run", PATIENCE_S, "the failed run is repeated", 0.5)
    assert [call_at(new, 0), call_at(old, 2), call_at(old, 60), call_at(new, 60)] == ["done", "done", "run", "done"]
    assert [call_at(new, 120, status=3), call_at(old, 180), call_at(new, 120)] == ["run", "run", "done"]
    assert [call_at(new, 240, status=3), call_at(old, 241, retries=3), call_at(new, 240)] == ["run", "run", "done"]


def run_report(pod: Sidecar, end: str) -> None:
    """`end` is a status, perhaps with "timed-out"."""
    now_ms = time.time_ns() // 1_000_000
    with contextlib.closing(RawCall(pod)) as call:
        call.send(f"job {REPORT} {secrets.token_hex(16)} {now_ms} {HOUR_MS} 1,overdue={3 * HOUR_MS}")
        assert call.answer().startswith("run ")
        call.send(f"ended {end}")
        assert call.answer() == "ok"


def details_of(pod: Sidecar) -> tuple[list[tuple[Any, ...]], list[tuple[Any, ...]]]:
    jobs = [pick(job, "last_success once_per_ms overdue_after_ms")
            for job in json.loads(pod.ask("read-jobs", PATIENCE_S))["jobs"] if job["name"] == REPORT]
    runs = json.loads(pod.ask(f"runs {REPORT}", PATIENCE_S))["runs"] if jobs else []
    return jobs, [pick(run, RUN_KEYS) for run in runs]


def check_details(writer: Sidecar, reader: Sidecar, *states: str) -> None:
    """The reader has started after these runs, so it knows all but the last one only from the stored details."""
    jobs, runs = details_of(writer)
    assert [job[1:] for job in jobs] == [(HOUR_MS, 3 * HOUR_MS)], jobs
    assert tuple(run[0] for run in runs) == states, runs
    wait_until(lambda: details_of(reader) == (jobs, runs), PATIENCE_S, f"{reader.identity} shows {jobs} {runs}", POLL_S)
