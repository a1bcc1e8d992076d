"""Measures how late this host wakes up sleeping threads, and steps of its wall clock. No process on
the host can do better."""

import threading
import time

from kit.clock import MS, S, boottime_ns
from kit.violation import in_time

NAP_S = 0.002
MIN_NS = 5 * MS
LATE_HOST_NS = 100 * MS  # tests with time bounds need every process to wake up within this time


def cpu_wait_ns(*pids: int) -> int:
    """Total time that these processes' main threads have waited for a CPU."""
    waited = 0
    for pid in pids:
        with open(f"/proc/{pid}/schedstat", encoding="ascii") as f:
            waited += int(f.read().split()[1])
    return waited


class Latency:
    def __init__(self, min_ns=MIN_NS):
        self._min_ns = min_ns
        self._late = []  # (due, awake)
        self._steps = []  # (when, size) of wall clock steps
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self):
        ahead = time.time_ns() - boottime_ns()
        while not self._stop.is_set():
            due = boottime_ns() + int(NAP_S * 1e9)
            time.sleep(NAP_S)
            now = boottime_ns()
            if now - due > self._min_ns:
                self._late.append((due, now))
            stepped = time.time_ns() - boottime_ns() - ahead
            if abs(stepped) > self._min_ns:
                self._steps.append((now, abs(stepped)))
                ahead += stepped

    def late(self, start, end, min_late_ns):
        """(due, awake) of all late wake-ups in this period that were at least this late."""
        return [(since, until) for since, until in list(self._late)
                if until > start and since < end and until - since >= min_late_ns]

    def worst_ns(self, start, end):
        """The latest wake-up or largest clock step in this period. After a clock step, sidecars
        have to measure the servers' clocks again."""
        late = [until - since for since, until in self.late(start, end, 0)]
        steps = [by for when, by in list(self._steps) if start < when < end]
        return max(late + steps, default=0)

    def expect(self, condition: object, last_s: float, message: str) -> None:
        """Asserts an outcome that is no timeout, but that a late host can spoil. Its failure counts as slowness only if
        the host was late in the last `last_s` seconds."""
        if not condition:
            now = boottime_ns()
            late_ns = self.worst_ns(now - int(last_s * S), now)
            in_time(late_ns <= LATE_HOST_NS, f"{message} (the host was late by {late_ns // MS} ms)")
            raise AssertionError(message)

    def close(self):
        self._stop.set()
        self._thread.join(5)
