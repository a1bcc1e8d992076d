"""Lost due times of a job that replicas of different versions share, for test_rolling_update.py. A night is one of its
due times. They are an hour apart and in the past, so nothing waits for the next one."""

import contextlib
import json
import secrets
import time
from datetime import datetime

from e2e.support.crew import PATIENCE_S
from e2e.upgrades.mixed_members import POLL_S
from kit.builds import NEW
from kit.clock import wait_until
from kit.many_jobs import HOUR_MS
from kit.schedule import RawCall
from kit.sidecar import Sidecar

JOB = "nightly"
HOUR_S = 3600


class MixedNights:
    def __init__(self, pods: list[Sidecar]) -> None:
        self.pods = pods
        self.first_s = int(time.time()) // HOUR_S * HOUR_S - 20 * HOUR_S
        self.succeeded: set[int] = set()

    def _run(self, pod: Sidecar, night: int, status: int = 0, now: bool = False) -> None:
        """Calls until it gets the run. With this `overdue`, a night without any call counts as lost too."""
        due_s = self.first_s + night * HOUR_S
        options = f"{now:d},overdue={HOUR_MS * 3 // 2},due={due_s}"
        with contextlib.closing(RawCall(pod)) as call:
            def claim() -> bool:
                at_ms = time.time_ns() // 1_000_000
                call.send(f"job {JOB} {secrets.token_hex(16)} {at_ms} {HOUR_MS} {options}")
                return bool(call.answer().startswith("run "))
            wait_until(claim, PATIENCE_S, f"{pod.identity} runs night {night}", 0.5)
            call.end(status)
        if status == 0:
            self.succeeded.add(night)

    def _lost(self, pod: Sidecar) -> set[int]:
        """PREVIOUS(0.17.0): it has no such list."""
        lost = json.loads(pod.ask(f"runs {JOB}", PATIENCE_S)).get("lost", [])
        return {(int(datetime.fromisoformat(due).timestamp()) - self.first_s) // HOUR_S for due in lost}

    def _assert_no_success_is_lost(self) -> None:
        for pod in self.pods:
            wrong = self._lost(pod) & self.succeeded
            assert not wrong, f"{pod.identity} shows the nights {wrong} as lost, but they have succeeded"

    def check_shared(self) -> None:
        """Night 7 stays lost, and all others succeed in the end."""
        new, old = sorted(self.pods, key=lambda pod: pod.binary != NEW.gavel)
        # Each version repeats a failure of the other. Then the old one has two nights alone.
        for pod, night, status in (new, 0, 3), (old, 0, 0), (new, 1, 0), (old, 2, 3), (new, 2, 0), (old, 3, 0), \
                                  (old, 4, 0), (new, 5, 0):
            self._run(pod, night, status)
            self._assert_no_success_is_lost()

        # Night 6 fails, and nobody calls in night 7.
        self._run(new, 6, status=3)
        self._run(new, 8)
        assert self._lost(new) == {6, 7}
        self._run(old, 6, now=True)
        wait_until(lambda: 6 not in self._lost(new), PATIENCE_S, "the night that was made up leaves the list", POLL_S)
        for pod, night in (old, 9), (new, 10):
            self._run(pod, night)
            self._assert_no_success_is_lost()

    def check_one_version(self) -> None:
        """After the update or rollback. Only this version lists night 12, which fails."""
        first, second = self.pods
        for pod, night, status in (first, 11, 0), (second, 12, 3), (first, 13, 0):
            self._run(pod, night, status)
            self._assert_no_success_is_lost()
        if second.binary == NEW.gavel:
            wait_until(lambda: 12 in self._lost(second), PATIENCE_S, f"{second.identity} lists night 12", POLL_S)
            self._assert_no_success_is_lost()
