"""Rounds with one lasting fault each, from lasting_faults.py. The fault stays until all of this has been seen:

- One grant has led for 3 x ttl.
- Each healthy pod has got a lock three times in a row. The leader held it when the fault began, and all pods want it.
- Each healthy pod has run its job three times in a row.

That may take 4 x ttl + 44 s, and a single lock or job 4 x ttl + 14 s. A late host excuses as in healing.py. So a round
finds work that stops, and does not measure delays. If the fault must not even cost a takeover, availability.py judges
the whole round too.
"""

import contextlib
import itertools
import random
import subprocess
import time

from chaos.availability import Span
from chaos.faults import NOT_DONE
from chaos.healing import Outcome, longest_quiet_ns
from chaos.lasting_faults import LASTING, REPEAT_S, TTL_S, Trial
from chaos.lock_rounds import CLOSED_S
from chaos.pods import Pod
from chaos.schedule import Rounds
from kit.clock import S, boottime_ns
from kit.locker import Locker
from kit.sidecar import GAVELCTL

TTL_NS = TTL_S * S
STEADY_NS = 3 * TTL_NS
LATE_NS = TTL_NS // 10
CALLS = 3
CALL_EVERY_NS = 1 * S
POLL_S = 0.05
LOCK = "ledger"


class Caller:
    """Runs a command under gavelctl again and again."""

    def __init__(self, pod: Pod, first_ns: int, verb: str, *words: str) -> None:
        self.pod, self.verb = pod, verb
        self.in_a_row = 0
        self.error = ""
        self.progress_ns = [first_ns]  # the start, and then each success
        self._command = [GAVELCTL, verb, "--socket", pod.sidecar.socket_path, *words, "--", "echo", "ran"]
        self._next_ns = first_ns
        self._process: subprocess.Popen[str] | None = None

    def poll(self) -> None:
        if self._process is None and boottime_ns() >= self._next_ns:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                             stderr=subprocess.PIPE, text=True)
        elif self._process and self._process.poll() is not None:
            output, self.error = self._process.communicate()
            if self._process.returncode == 0 and output == "ran\n":
                self.in_a_row += 1
                self.progress_ns.append(boottime_ns())
            else:
                self.in_a_row = 0
            self._process, self._next_ns = None, boottime_ns() + CALL_EVERY_NS

    def close(self) -> None:
        if self._process:
            self._process.kill()
            self._process.communicate()


class LastingRounds:
    def __init__(self, rounds: Rounds) -> None:
        self.rounds, self.history, self.pods = rounds, rounds.history, rounds.pods
        self.faults = [fault for fault in LASTING[rounds.store] if rounds.testbed.networks or not fault.root]
        self.took_s: dict[str, float] = {}  # the longest round, by fault
        self._bound_ns = int((CLOSED_S + rounds.bound_s()) * S)
        self._slow_probes: list[Span] = []

    def run_round(self, number: int, _: float) -> bool:
        """Returns False if the whole run must end."""
        fault = self.faults[number % len(self.faults)]
        for pod in self.pods:
            pod.app.send(f"pause {POLL_S}")  # less CPU, so that the host is on time
        self.rounds.testbed.settle()
        with contextlib.ExitStack() as undo:
            # A node that the last fault has kept away counts again one ttl after the next renewal.
            outcome = self._expect_work("healthy store", self._trial(number, undo), 2 * TTL_NS, 1)
        if outcome is not Outcome.LED:
            return outcome is Outcome.UNDECIDED
        with contextlib.ExitStack() as undo:
            trial = self._trial(number, undo)
            with contextlib.closing(Locker(trial.leader.sidecar.socket_path)) as holder:
                holder.lock(LOCK)
                time.sleep(POLL_S)  # for the nodes beyond the majority
                fault.inject(trial)
            start = boottime_ns()
            outcome = self._expect_work(fault.name, trial, STEADY_NS, CALLS)
            end = boottime_ns()
        self.history.record("fault", fault.name, "server", start, end)
        if outcome is Outcome.LED:
            self.rounds.healed_s.append((end - start) / S)
            self.took_s[fault.name] = max(self.took_s.get(fault.name, 0), (end - start) / S)
            if fault.keeps_leader:
                late = self.rounds.latency.late(start - TTL_NS, end, LATE_NS)
                self.history.record("period", fault.name, start, self.history.leader()[1], TTL_NS, late)
        return outcome in (Outcome.LED, Outcome.UNDECIDED)

    def _trial(self, number: int, undo: contextlib.ExitStack) -> Trial:
        leader = {pod.name: pod for pod in self.pods}[self.history.leader()[0]]
        return Trial(self.rounds.testbed, self.pods, leader, random.Random(f"{self.rounds.seed}/{number}"), undo)

    def _start_callers(self, trial: Trial) -> list[Caller]:
        callers = []
        for pod in self.pods:
            first_ns = boottime_ns()
            if pod is not trial.excused:  # which is then the first in the lock's queue
                first_ns += CALL_EVERY_NS
            callers += [Caller(pod, first_ns, "lock", LOCK), Caller(pod, first_ns, "job", pod.name, "--once-per", "1s")]
        for caller in callers:
            trial.undo.callback(caller.close)
        return callers

    def _probe(self) -> None:
        start = boottime_ns()
        with contextlib.suppress(*NOT_DONE):
            self.rounds.testbed.probe()
        if boottime_ns() - start > LATE_NS:
            self._slow_probes.append((start, boottime_ns()))

    def _check_waits(self, name: str, caller: Caller) -> None:
        for start, end in itertools.pairwise(caller.progress_ns):
            late = self.rounds.latency.late(start, end, LATE_NS) + self._slow_probes
            if longest_quiet_ns(start, end, late) >= self._bound_ns:
                self.history.record("violation", "unavailable", end, f"the {caller.verb} of {caller.pod.name} "
                                    f"waited for {(end - start) / S:.0f} s with a {name}")

    def _expect_work(self, name: str, trial: Trial, steady_ns: int, calls: int) -> Outcome:
        start = repeat_at = boottime_ns()
        callers = self._start_callers(trial)
        healthy = [caller for caller in callers if caller.pod is not trial.excused]
        missing: list[str] = []

        def happened() -> int | None:
            nonlocal repeat_at
            time.sleep(POLL_S)
            if boottime_ns() >= repeat_at:
                trial.repeat()
                self._probe()
                repeat_at = boottime_ns() + int(REPEAT_S * S)
            for caller in callers:
                caller.poll()
            missing[:] = [f"the {caller.verb} of {caller.pod.name} {caller.error}".strip() for caller in healthy
                          if caller.in_a_row < calls]
            if self.history.led_for_ns(start) < steady_ns or not self.history.leader(boottime_ns() - TTL_NS // 4):
                missing.append("a steady leader")
            return None if missing else boottime_ns()

        outcome, _ = self.rounds.wait_for(happened, start, self._bound_ns, self._slow_probes)
        for caller in healthy:
            self._check_waits(name, caller)
        if outcome is Outcome.FAILED:
            self.history.record("violation", "unavailable", boottime_ns(),
                                f"missing after {(boottime_ns() - start) / S:.0f} s with a {name}: "
                                f"{'; '.join(missing) or 'nothing, but only just'}")
        self.rounds.undecided += outcome is Outcome.UNDECIDED
        return outcome
