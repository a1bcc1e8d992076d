"""A replica that is leaving or paused, or whose last run has failed, lets the others run a due job. The simulator of
jobs tests the rule under faults, and test_whole_chain.py counts the runs of each replica."""

import time

import pytest

from e2e.support.crew import Crew, ctl_ok
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.http_jobs import begin_post, delete, post, verdict
from kit.schedule import RawCall, end_of, job
from kit.sidecar import Sidecar
from kit.violation import in_time

HOLD_S = 2
PERIOD_MS = 10_000
HAS_FAILED = "wait this replica's last run has failed"


@pytest.mark.parametrize("store", ["redis", "postgres"])
def test_a_replica_that_stays_runs_the_job_although_it_calls_later(store: str, folder: str, closing: Closing) -> None:
    """The job is new, so both calls first wait for a ttl. The head start must come on top of that."""
    crew = Crew(store, folder, closing)
    leaves, stays = crew.add("leaves"), crew.add("stays")
    early, late = closing(RawCall(leaves)), closing(RawCall(stays))
    ctl_ok(leaves, "resign", "--leaving")
    early.ask("report", 3_600_000)
    assert early.lines.readline().startswith(b"wait the job is new")
    late.ask("report", 3_600_000)
    assert late.answer().startswith("run ")
    assert early.answer().startswith("done stays ")


def test_a_lone_replica_runs_the_job_late_and_in_silence(folder: str, closing: Closing) -> None:
    pod = Crew("local", folder, closing).add("leaves", "--members", "off", "--mode", "efficiency")
    ctl_ok(pod, "resign", "--leaving")
    began_ns = boottime_ns()
    assert end_of(job(pod, "report", "1h", "--", "echo", "ran")) == (0, "ran\n")
    assert boottime_ns() - began_ns >= HOLD_S * S


def test_a_short_period_shortens_the_wait(folder: str, closing: Closing) -> None:
    pod = Crew("local", folder, closing).add("leaves", "--mode", "efficiency")
    call = closing(RawCall(pod))
    ctl_ok(pod, "resign", "--leaving")
    began_ns = boottime_ns()
    call.ask("report", 200)
    assert call.answer().startswith("run ")
    in_time(boottime_ns() - began_ns < HOLD_S * S, "the wait is half a period")


class Calls:
    """Each call is for the next due time. Those lie in the past, so that no test has to wait for them."""

    def __init__(self, folder: str, closing: Closing) -> None:
        self.crew, self._closing = Crew("local", folder, closing), closing
        self.at_ms = time.time_ns() // 1_000_000 - 100 * PERIOD_MS

    def add(self, identity: str) -> Sidecar:
        return self.crew.add(identity, "--mode", "efficiency", "--http-jobs")

    def begin(self, pod: Sidecar, expected: str) -> RawCall:
        """`expected` is the start of the first reply."""
        self.at_ms += PERIOD_MS
        call = self._closing(RawCall(pod))
        call.ask("report", PERIOD_MS, self.at_ms)
        line = call.lines.readline().decode()
        in_time(not line.startswith("wait the store"), line)
        assert line.startswith(expected)
        return call

    def run_late(self, pod: Sidecar) -> RawCall:
        call = self.begin(pod, HAS_FAILED)
        assert call.answer().startswith("run ")
        return call


@pytest.fixture
def calls(folder: str, closing: Closing) -> Calls:
    return Calls(folder, closing)


@pytest.mark.parametrize("end", ["ended 1", "ended 0 timed-out", "nonsense, which interrupts the run"])
def test_any_failure_counts_until_a_success(calls: Calls, end: str) -> None:
    pod = calls.add("a")
    call = calls.begin(pod, "run ")
    call.send(end)
    call.answer()
    call.close()
    calls.run_late(pod).close()  # a crash at the start of a run is not a caller's timeout
    ctl_ok(pod, "jobs")
    calls.run_late(pod).end()
    calls.begin(pod, "run ").end()


def test_a_failure_counts_for_five_runs_and_outlasts_the_sidecar(calls: Calls) -> None:
    broken, healthy = calls.add("broken"), calls.add("healthy")
    calls.begin(broken, "run ").end(1)
    for _ in range(4):
        calls.begin(healthy, "run ").end()
    broken.stop()
    broken.start()
    calls.run_late(broken).end(1)
    for _ in range(5):
        calls.begin(healthy, "run ").end()
    ctl_ok(broken, "jobs")  # it has missed these due times, so let it catch up
    calls.begin(broken, "run ").end()


def test_a_delayed_run_does_not_cost_the_next_due_time(calls: Calls) -> None:
    pod = calls.add("a")
    calls.begin(pod, "run ").end(1)
    delayed = calls.run_late(pod)
    following = calls.begin(pod, "wait the last run")
    delayed.end()
    in_time(following.answer().startswith("run "), "the delayed run has ended within its delay")
    following.end(1)
    too_long = calls.run_late(pod)
    assert calls.begin(pod, "wait the last run").answer().startswith("busy ")
    too_long.end()


def test_another_replica_notices_the_end_of_a_delayed_run_before_its_next_poll(calls: Calls) -> None:
    calls.crew.ttl_s = 30
    pod, other = calls.add("a"), calls.add("b")
    calls.begin(pod, "run ").end(1)
    delayed = calls.run_late(pod)
    following = calls.begin(other, "wait the last run")
    time.sleep(0.5)
    delayed.end()
    ended_ns = boottime_ns()
    assert following.answer().startswith("run ")
    in_time(boottime_ns() - ended_ns < S, "it looks again soon")
    following.end()


def test_nobody_waits_for_a_run_that_started_on_time(calls: Calls) -> None:
    pod = calls.add("a")
    calls.at_ms = time.time_ns() // 1_000_000 + 60_000  # however slow the claim is
    running = calls.begin(pod, "run ")
    calls.begin(pod, "busy ")
    running.end()


def test_a_run_that_nearly_fills_its_period_is_hardly_delayed(calls: Calls) -> None:
    pod = calls.add("a")
    first = calls.begin(pod, "run ")
    time.sleep(PERIOD_MS / 1000 - 1)
    first.end(1)
    began_ns = boottime_ns()
    calls.run_late(pod).end()
    in_time(boottime_ns() - began_ns < S, "a run of the same length would end before the next due time")


@pytest.mark.parametrize("next_caller, prompt_runs", [(None, 20), ("a", 0), ("b", 0)])
def test_delays_stop_for_a_while_if_one_has_cost_a_due_time(calls: Calls, next_caller: str | None, prompt_runs: int,
                                                            closing: Closing) -> None:
    pod, _ = calls.add("a"), calls.add("b")
    calls.begin(pod, "run ").end(1)
    calls.begin(pod, HAS_FAILED).close()
    ctl_ok(pod, "jobs")  # by now, the sidecar has noticed that
    if next_caller:
        same_due_time = closing(RawCall(calls.crew.pods[next_caller]))
        same_due_time.ask("report", PERIOD_MS, calls.at_ms)
        assert same_due_time.answer().startswith("run ")
        same_due_time.end(1)
    for _ in range(prompt_runs):
        calls.begin(pod, "run ").end(1)
    calls.run_late(pod).end()


@pytest.mark.parametrize("period", ["4s", "800ms"])
def test_an_http_client_with_a_short_timeout_loses_only_one_due_time(calls: Calls, period: str) -> None:
    """The sidecar looks for closed connections once a second. With the shorter period, it has claimed by then."""
    pod = calls.add("a")
    assert delete(pod, post(pod, now="true"), status=1) == 204
    with begin_post(pod, once_per=period):
        time.sleep(0.2)
    wait_until(lambda: pod.event("job-undecided") or pod.event("job-interrupted"), 30)
    time.sleep(2)  # half a period, so the next call is for another due time
    began_ns = boottime_ns()
    assert delete(pod, post(pod, once_per="4s")) == 204
    in_time(boottime_ns() - began_ns < S, "it is not delayed")


def test_a_slow_store_leaves_no_time_for_a_delay(folder: str, closing: Closing) -> None:
    crew = Crew("redis", folder, closing, ttl_s=30)
    assert crew.store is not None
    route = crew.store.route()
    pod = crew.add("a", "--mode", "efficiency", "--http-jobs", route=route)
    assert delete(pod, post(pod, now="true"), status=1) == 204
    route.slow(0.7)
    reply = post(pod, wait="2s")
    in_time(verdict(reply) == "200", reply.body)
    assert delete(pod, reply) == 204


@pytest.mark.parametrize("way", ["http", "command"])
def test_a_lone_caller_with_a_short_limit_gets_its_run(calls: Calls, way: str) -> None:
    pod = calls.add("a")
    calls.begin(pod, "run ").end(1)
    if way == "command":
        result = end_of(job(pod, "report", "10s", "--timeout", "1s", "--", "echo", "ran"))
        in_time(result == (0, "ran\n"), result)
    else:
        reply = post(pod, "report", "10s", wait="1s")
        in_time(verdict(reply) == "200", reply.body)
        assert delete(pod, reply) == 204
