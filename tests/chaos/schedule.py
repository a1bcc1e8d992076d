"""Rounds of random faults. After each round, one candidate must lead again."""

import dataclasses
import random
import threading
import time
import traceback
from collections.abc import Callable, Sequence

from chaos import healing, zone_cuts
from chaos.availability import Span
from chaos.faults import of_store
from chaos.healing import Outcome
from kit.clock import MS, S, boottime_ns, wait_until

STORE_TARGETS = ("server", "disk", "sentinel")
NETWORK_TARGETS = ("link", "relay")
VOTERS_STAY_S = 1  # a sidecar that signs off just before a cut would leave the majority to the old master
ANSWER_S = 60  # without faults, each application gets an answer on each interface within this time


@dataclasses.dataclass(frozen=True)
class Planned:
    at: float        # seconds from the start of the round
    kind: object
    pod: int         # -1: the current leader
    seconds: float
    seed: str


def plan(seed, number, store, root, length, ttl_s, pods, locks=False, cuts=False, long_pauses=False):
    """The faults of one round. They depend only on the arguments."""
    rng = random.Random(f"{seed}/round {number}")
    scenario = rng.choice(("clock", "amnesia"))
    kinds = [k for k in of_store(store, root, locks) if k.scenario in ("", scenario)]
    if locks and number % 2 == 0:  # many faults of servers close the table, and later ones then meet no holder
        kinds = [k for k in kinds if k.on != "server"]
    planned, first_at = [], 0.0
    count = max(2, round(length * rng.choice((1.0, 2.0, 3.5))))
    if cuts and (of_zone := zone_cuts.of_round(store, number, long_pauses)):
        planned.append(Planned(0, of_zone, rng.choice((-1, -1, -1, rng.randrange(pods))),
                               ttl_s * rng.uniform(2, 4), f"{seed}/{number}/cut"))
        kinds = [k for k in kinds if k.on not in STORE_TARGETS]
        first_at = VOTERS_STAY_S if store == "pair" else 0
        if of_zone is not zone_cuts.BRIEF_PAUSE:
            length, count = zone_cuts.ROUND_S[store], rng.choice((0, 3, 10))
    for i in range(count):
        at = rng.uniform(first_at, length * 0.8)
        seconds = ttl_s * 10 ** rng.uniform(-0.8, 0.5)
        planned.append(Planned(at, rng.choices(kinds, [k.weight for k in kinds])[0],
                               rng.choice((-1, -1, *range(pods))),
                               max(0.05, min(seconds, length - at)), f"{seed}/{number}/{i}"))
    return scenario, sorted(planned, key=lambda p: p.at)


class Fault:
    """A fault while it is injected."""

    def __init__(self, rounds, planned, pod, server):
        self.testbed, self.rounds = rounds.testbed, rounds
        self.pod, self.server = pod, server
        self.seconds = planned.seconds
        self.effective = True
        self.rng = random.Random(planned.seed)

    def wait(self, seconds):
        self.rounds.stopping.wait(seconds)

    def cancelled(self):
        return self.rounds.stopping.is_set()

    def no_effect(self):
        """Call this if there was nothing to affect. The fault is then not counted."""
        self.effective = False

    def resigned(self, since):
        return self.rounds.history.resigned(self.pod.name, since)


class Rounds:
    def __init__(self, testbed, pods, history, store, seed, latency):
        self.testbed, self.pods, self.history = testbed, pods, history
        self.store, self.seed, self.latency = store, seed, latency
        self.jobs = None         # a Jobs, if the run has them
        self.stopping = threading.Event()
        self.others_ended = threading.Event()  # all faults of this round but the first
        self.failures = history.failures
        self.healed_s = []
        self.undecided = 0       # rounds without a leader because the host was too slow
        self.skipped = 0         # faults skipped because another one affected the same target
        self.without_effect = 0  # faults that found nothing to affect
        self._busy = set()
        self._lock = threading.Lock()
        self._behind_until = 0  # until then a server's clock may be behind its tokens

    def run_round(self, number, length):
        """Returns False if the whole run must end."""
        scenario, planned = plan(self.seed, number, self.store, self.testbed.networks, length,
                                 self.testbed.ttl_ms / 1000, len(self.pods), self.testbed.locks, self.testbed.cuts,
                                 self.testbed.long_pauses)
        if scenario == "amnesia":
            self.stopping.wait(max(0, self._behind_until - boottime_ns()) / S)
        start = boottime_ns()
        threads = []
        self.others_ended.clear()
        for p in planned:
            self.stopping.wait(max(0, start + p.at * S - boottime_ns()) / S)
            if self.stopping.is_set():
                break
            threads.append(threading.Thread(target=self._inject, args=(p,), daemon=True))
            threads[-1].start()
        for thread in threads[1:]:
            thread.join()
        self.others_ended.set()
        for thread in threads[:1]:
            thread.join()
        if scenario == "clock":
            self._behind_until = boottime_ns() + 4 * S
        return not self.failures and self._heal()

    def _target_name(self, p, pod, number):
        if p.kind.on in STORE_TARGETS:
            return f"{p.kind.on} {number}" if self.testbed.independent else p.kind.on
        return "all pods" if p.kind.on in NETWORK_TARGETS and self.testbed.shared_network else pod.name

    def _inject(self, p):
        pod = self._choose(p)
        count = len(self.testbed.targets())
        number = random.Random(p.seed + "/server").randrange(count) if count else 0
        target = self._target_name(p, pod, number)
        keys = {(p.kind.on, target), *((on, pod.name) for on in p.kind.also)}
        with self._lock:
            if keys & self._busy:
                self.skipped += 1
                return
            self._busy |= keys
        start = boottime_ns()
        fault = Fault(self, p, pod, self.testbed.targets()[number] if count else None)
        try:
            p.kind.inject(fault)
        except BaseException:
            self.failures.append(f"{p.kind.name}: {traceback.format_exc()}")
        finally:
            with self._lock:
                self._busy -= keys
                self.without_effect += not fault.effective
            if fault.effective:
                self.history.record("fault", p.kind.name, target, start, boottime_ns())

    def _choose(self, p):
        if p.pod >= 0:
            return self.pods[p.pod]
        leader = self.history.leader()
        if leader and boottime_ns() - leader[1] < 2 * self.testbed.ttl_ms * MS:
            return next(pod for pod in self.pods if pod.name == leader[0])
        return self.pods[0]

    def bound_s(self):
        """The longest time until one candidate leads, on a quiet host. It includes the old lease, the wait
        of a new grant, the pause after stepping down, reconnects and restarts."""
        return 4 * self.testbed.ttl_ms / 1000 + 4

    def wait_for(self, happened: Callable[[], int | None], at: int, bound_ns: int,
                 slow: Sequence[Span] = ()) -> tuple[Outcome, int | None]:
        """Waits until `happened` returns a time, as healing.check() allows. WAITING: the whole run must end.
        `slow` lists further times in which the host was late, and may grow meanwhile."""
        outcome, led = Outcome.WAITING, None
        while outcome is Outcome.WAITING and self._all_running():
            led, now = happened(), boottime_ns()
            # On a host this slow, leases may expire whatever gavel does.
            late = self.latency.late(at, now, self.testbed.min_ttl_ms * MS // 10)
            outcome = healing.check(at, now, led, bound_ns, [*late, *slow])
            time.sleep(0.01)
        return outcome, led

    def _heal(self):
        self.testbed.settle()
        at = boottime_ns()
        bound_ns = int(self.bound_s() * S)
        outcome, led = self.wait_for(lambda: (self.history.leader(at) or (None, None))[1], at, bound_ns)
        if outcome is Outcome.WAITING:
            return False
        if outcome is Outcome.UNDECIDED:
            self.undecided += 1
            self.history.record("undecided", at, led)
            return self._all_answered(at)
        self.history.record("healed", at, led, healing.until_ns(at, bound_ns))
        if led:
            self.healed_s.append((led - at) / S)
        return outcome is Outcome.LED and self._all_answered(at)

    def _all_running(self):
        """Whether all sidecars and applications are running and the harness has not failed."""
        for pod in self.pods:
            status = pod.sidecar.process.poll()
            if status is not None:
                pod.report_exit(status, "ended", f"{pod.name} has ended", self.history)
                return False
            if (status := pod.app.process.poll()) is not None:
                self.failures.append(f"the application of {pod.name} has ended with {status}")
        return not self.failures and not self.stopping.is_set()

    def _all_answered(self, since):
        """Waits for an answer on each interface. Without answers, the checks would find no violations."""
        end = boottime_ns() + ANSWER_S * S
        while self._all_running():
            silent = [f"{pod.name} ({interface})" for pod in self.pods for interface in pod.interfaces()
                      if not self.history.answered(pod.name, pod.app.generation, interface, since)]
            if not silent:
                return True
            if boottime_ns() > end:
                self.failures.append(f"no answer within {ANSWER_S} s: {', '.join(silent)}")
            time.sleep(0.02)
        return False

    def wait_first(self):
        wait_until(lambda: self.history.leader(), 60, "one leads before the first fault")
