"""A sidecar in each zone of redis_zones.py, with the default settings. The one in zone 0 leads and holds a lock.
Each second a new job is due, and all three call it."""

import dataclasses
import threading
from collections.abc import Callable, Container, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from e2e.support.redis_zones import PATIENCE_S, Zones
from e2e.support.replicas import Closing
from kit import http_jobs
from kit.clock import S, boottime_ns, wait_until
from kit.locker import Locker
from kit.sampler import Sampler
from kit.sidecar import Sidecar
from kit.violation import Violation, in_time

NEW_JOB_S = 10  # the first call of a job waits this long
LOCK = "orders"


@dataclasses.dataclass
class Job:
    name: str
    due_ns: int
    calls: list["Future[int | None]"]  # by zone: when its run began, if it had one

    def runs(self) -> list[int]:
        return [began for call in self.calls if (began := call.result())]


def _call(pod: Sidecar, name: str) -> int | None:
    reply = http_jobs.post(pod, name, ttl="10s")
    if reply.status != 200:
        return None
    began: int = boottime_ns()
    http_jobs.delete(pod, reply, status=0)
    return began


class Work:
    def __init__(self, zones: Zones, folder: str, closing: Closing,
                 prefix: Callable[[int], Sequence[str]] = lambda zone: ()) -> None:
        def start(zone: int) -> Sidecar:
            return closing(Sidecar(folder, zones.url(zone), f"pod-{zone}", options=["--http-jobs"], env=zones.env,
                                   prefix=prefix(zone)))
        self._closing = closing
        self.jobs: list[Job] = []
        self._no_more = threading.Event()
        self._callers = ThreadPoolExecutor(3 * http_jobs.PATIENCE_S)
        self._scheduler = threading.Thread(target=self._schedule, daemon=True)
        self.pods = [start(0)]
        self.leader = self.pods[0]
        self.holder = closing(Locker(self.leader.socket_path))
        self._held = self.holder.ask(LOCK)
        wait_until(lambda: self.leader.state() in ("pending", "leader"), PATIENCE_S, "zone 0 has the lease")
        self.pods += [start(1), start(2)]
        self._scheduler.start()
        closing(self)
        self.token = self.leader.wait_leader(PATIENCE_S).token
        self.holder.granted(self._held)
        self.sampler = closing(Sampler(self.pods, ways=("socket",), every_ms=20))
        self.waiter = closing(Locker(self.pods[1].socket_path))
        self._awaited = self.waiter.ask(LOCK)
        wait_until(lambda: self.jobs and self.jobs[0].runs(), PATIENCE_S, "the first job runs")

    def _schedule(self) -> None:
        while not self._no_more.is_set():
            name = f"job-{len(self.jobs)}"
            self.jobs.append(Job(name, boottime_ns(), [self._callers.submit(_call, pod, name) for pod in self.pods]))
            self._no_more.wait(1)

    def waiting_jobs(self) -> set[str]:
        """The names of those whose call in zone 0 has no answer yet."""
        return {job.name for job in self.jobs if not job.calls[0].done()}

    def end_jobs(self) -> None:
        """No further job becomes due. Those that are due go on."""
        self._no_more.set()
        self._scheduler.join()

    def wait_lock_moved(self) -> None:
        """From zone 0 to zone 1."""
        grant = self.waiter.granted(self._awaited, PATIENCE_S)
        if grant.at_ns < self.holder.deadline_ns:
            raise Violation(f"a lock had two holders for {(self.holder.deadline_ns - grant.at_ns) / S:.1f} s")

    def check_leader_stayed(self) -> None:
        in_time(self.leader.check().token == self.token, f"the leader lost its lease:\n{self.leader.log()}")
        pauses = [change for change in self.sampler.changes if change.replica == "pod-0" and not change.leader]
        in_time(not pauses, f"the leader paused: {pauses}\n{self.leader.log()}")

    def check_undisturbed(self, jobs_late_s: float) -> None:
        self.check_leader_stayed()
        in_time(not self.holder.has(self._held, "lost"), "the holder lost its lock")
        assert not self.waiter.has(self._awaited, "locked"), "a lock has two holders"
        for job in self.jobs:
            in_time(job.runs(), f"{job.name} did not run")
            late_s = (min(job.runs()) - job.due_ns) / S - NEW_JOB_S
            in_time(late_s <= jobs_late_s, f"{job.name} was {late_s:.1f} s late")

    def check_goes_on(self, may_run_twice: Container[str] = ()) -> None:
        """There is a leader, and each sidecar gets a lock and a job. Never were there two leaders, or two runs."""
        self.end_jobs()
        last = [self._callers.submit(_call, pod, f"last-of-{pod.identity}") for pod in self.pods]
        try:
            wait_until(lambda: any(pod.leads() for pod in self.pods), PATIENCE_S, "one leads")
            for pod in self.pods:
                self._closing(Locker(pod.socket_path)).lock(pod.identity)
            in_time(all(call.result() for call in last), "a sidecar gets no job")
        finally:  # slowness must not hide a second run
            if twice := [job.name for job in self.jobs if len(job.runs()) > 1 and job.name not in may_run_twice]:
                raise Violation(f"these ran twice: {twice}")
        self.sampler.stop()

    def close(self) -> None:
        self.end_jobs()
        self._callers.shutdown(wait=False)  # the calls end with their sidecars
