"""Ordinary schedulers call their jobs over HTTP, and the first run fails. Each due time must still get one run."""

import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from e2e.support.crew import Crew, ctl_ok
from e2e.support.replicas import Closing
from kit.http_jobs import PATIENCE_S, delete
from kit.schedule import RawCall
from kit.sidecar import Sidecar
from kit.violation import in_time

PERIOD_S = 3
DUE_TIMES = range(4)
OPTIONS = ("--http-jobs", "--mode", "efficiency")


class Schedulers:
    """Each replica has one thread. Like most schedulers, it skips a due time that passes while it is busy."""

    def __init__(self, *pods: Sidecar) -> None:
        self._pods = pods
        self._runs: list[tuple[str, int]] = []
        pods[0].wait_leader(PATIENCE_S)
        self._start = time.monotonic() + 0.5

    def sleep_until(self, due: int, late_s: float) -> bool:
        """Returns False if that time has passed."""
        left_s = self._start + due * PERIOD_S + late_s - time.monotonic()
        time.sleep(max(0, left_s))
        return left_s > 0

    def call(self, pod: Sidecar, due: int, name: str = "mail", *, fails: bool, period_s: int = PERIOD_S,
             work_s: float = 0, timeout_s: float = PATIENCE_S) -> None:
        with suppress(TimeoutError):
            reply = pod.request(f"/v1/jobs/{name}?once_per={period_s}s&ttl=10m", "POST", timeout=timeout_s)
            if reply.status == 200:
                self._runs.append((name, due))
                time.sleep(work_s)
                assert delete(pod, reply, status=int(fails)) == 204

    def play(self, task: Callable[[Sidecar, int], None]) -> None:
        def schedule(pod: Sidecar) -> None:
            for due in DUE_TIMES:
                if self.sleep_until(due, 0.3 * self._pods.index(pod)):
                    task(pod, due)
        with ThreadPoolExecutor() as pool:
            list(pool.map(schedule, self._pods))

    def check(self, *names: str) -> None:
        """A host that stalls for half a period loses or doubles a run too."""
        runs = Counter(self._runs)
        counts = {name: [runs[name, due] for due in DUE_TIMES] for name in names}
        in_time(counts == dict.fromkeys(names, [1] * len(DUE_TIMES)), f"the runs of each due time: {counts}")


@pytest.fixture
def crew(folder: str, closing: Closing) -> Crew:
    return Crew("redis", folder, closing, ttl_s=10)


def test_many_jobs_on_one_thread(crew: Crew) -> None:
    schedulers, names = Schedulers(crew.add("a", *OPTIONS)), [f"tenant-{number}" for number in range(10)]

    def task(pod: Sidecar, due: int) -> None:
        for name in names:
            schedulers.call(pod, due, name, fails=due == 0)
    schedulers.play(task)
    schedulers.check(*names)


def test_a_frequent_job_behind_a_rare_one_that_has_failed(crew: Crew) -> None:
    crew.ttl_s = 30  # a waiting call then looks at the store less often
    first = crew.add("a", *OPTIONS)
    first.wait_leader(PATIENCE_S)
    schedulers = Schedulers(first, crew.add("b", *OPTIONS))

    def task(pod: Sidecar, due: int) -> None:
        if due % 2 == 0:
            schedulers.call(pod, due, "rare", fails=due == 0, period_s=2 * PERIOD_S)
        schedulers.call(pod, due, fails=False)
    schedulers.play(task)
    schedulers.check("mail")


def test_a_timeout_of_a_second(crew: Crew) -> None:
    schedulers = Schedulers(crew.add("a", *OPTIONS))
    schedulers.play(lambda pod, due: schedulers.call(pod, due, fails=due == 0, timeout_s=1))
    schedulers.check("mail")


def test_runs_that_nearly_fill_their_period(crew: Crew) -> None:
    schedulers = Schedulers(crew.add("a", *OPTIONS))
    schedulers.play(lambda pod, due: schedulers.call(pod, due, fails=due == 0, work_s=0.8 * PERIOD_S if due else 0))
    schedulers.check("mail")


def test_a_rollout_just_after_a_due_time(crew: Crew) -> None:
    pod = crew.add("a", *OPTIONS)
    schedulers = Schedulers(pod)
    with ThreadPoolExecutor() as pool:
        played = pool.submit(schedulers.play, lambda pod, due: schedulers.call(pod, due, fails=due == 0))
        schedulers.sleep_until(1, late_s=0.7)
        pod.stop()
        pod.start()
        played.result()
    schedulers.check("mail")


@pytest.mark.quick
@pytest.mark.parametrize("end", ["ended 1", "ended 0 timed-out", "nonsense, which interrupts the run", "pause"])
def test_no_call_waits_because_of_what_happened_before(crew: Crew, closing: Closing, end: str) -> None:
    """The due times lie in the past, so each run has started late."""
    pod = crew.add("a", *OPTIONS)
    pod.wait_leader(PATIENCE_S)

    def begin(minutes_ago: int, verb: str) -> RawCall:
        call = closing(RawCall(pod))
        call.ask("mail", 60_000, time.time_ns() // 1_000_000 - minutes_ago * 60_000)
        line = call.lines.readline().decode()
        in_time(not line.startswith("wait the store"), line)
        assert line.split()[0] == verb, line
        return call
    first = begin(3, "run")
    if end == "pause":
        first.end()
        ctl_ok(pod, "pause", "--force")
    else:
        first.send(end)
        first.answer()
    first.close()
    ctl_ok(pod, "jobs")  # by now, the sidecar has noticed the end
    second = begin(2, "run")
    begin(1, "busy")
    second.end()
