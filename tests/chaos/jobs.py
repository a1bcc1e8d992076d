"""Scheduled jobs beside the rounds. Every two seconds another one is due, and all pods call it. None may run twice."""

import dataclasses
import subprocess
import threading
from collections.abc import Sequence

from chaos.history import History
from chaos.pods import Pod
from kit.clock import S, boottime_ns
from kit.sidecar import GAVELCTL

EVERY_S = 2
PERIOD_S = 120  # of each job
CALL_S = 50     # a call ends within half a period, after which it would be for the next due time
POLL_S = 0.2


@dataclasses.dataclass
class Due:
    job: str
    at: int
    calls: dict[str, "subprocess.Popen[str]"]  # by pod, until they end
    ran: list[str] = dataclasses.field(default_factory=list)


class Jobs:
    def __init__(self, pods: Sequence[Pod], history: History) -> None:
        self.pods, self.history = pods, history
        self.due_times = self.runs = 0
        self.last_runs: dict[str, int] = {}  # by pod: the latest due time that it has run
        self._open: list[Due] = []
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._schedule, daemon=True)
        self._thread.start()

    def _schedule(self) -> None:
        next_at = boottime_ns()
        while not self._over.wait(POLL_S):
            if boottime_ns() >= next_at:
                self._call(f"job-{self.due_times % (PERIOD_S // EVERY_S)}")
                next_at = boottime_ns() + EVERY_S * S
            for due in self._open:
                self._collect(due, boottime_ns() > due.at + CALL_S * S)
            self._open = [due for due in self._open if due.calls]

    def _call(self, job: str) -> None:
        self.due_times += 1
        words = [job, "--once-per", f"{PERIOD_S}s", "--", "echo", "ran"]
        self._open.append(Due(job, boottime_ns(), {pod.name: subprocess.Popen(
            [GAVELCTL, "job", "--socket", pod.sidecar.socket_path, *words],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
            for pod in self.pods}))

    def _collect(self, due: Due, give_up: bool) -> None:
        for pod, call in list(due.calls.items()):
            if give_up:
                call.kill()
            elif call.poll() is None:
                continue
            del due.calls[pod]
            if call.communicate()[0] != "ran\n":
                continue
            self.runs += 1
            self.last_runs = {**self.last_runs, pod: max(due.at, self.last_runs.get(pod, 0))}
            due.ran.append(pod)
            if len(due.ran) > 1:
                self.history.record("violation", "job ran twice", due.at, f"{due.job} ran on {' and '.join(due.ran)}")

    def close(self) -> None:
        self._over.set()
        self._thread.join()
        for due in self._open:
            self._collect(due, True)
