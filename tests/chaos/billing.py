"""Three pods that run billing_application.py, and their faults. e2e/election/test_whole_chain.py runs them."""

import collections
import os
import random
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path

from chaos.billing_ledger import Ledger
from chaos.faults import KINDS, Kind
from chaos.history import History
from chaos.pods import Pod
from chaos.schedule import Fault, Planned, Rounds
from chaos.settings import PODS
from chaos.testbeds import TESTBEDS
from e2e.support.replicas import Closing
from kit.clock import boottime_ns, wait_until
from kit.postgres_server import Postgres
from kit.sidecar import GAVEL
from kit.violation import Violation

TTL_MS = 1500
OPTIONS = ("--ttl", f"{TTL_MS}ms", "--ask-timeout", "2s")
ROUND_S = 8
FAULT_S = (0.2, 4)
WAIT_S = 90  # for each step. Other tests check how fast a takeover is
ANYWHERE = "at a random point"
LEADER = -1  # as the pod of a planned fault


def _cut_off_store(fault: Fault) -> None:
    relays = [relay for pod in fault.rounds.pods for relay in pod.relays.values()]
    for relay in relays:
        relay.refuse()
    fault.wait(fault.seconds / 2)
    for relay in relays:
        relay.accept_again()


def _empty_store(fault: Fault) -> None:
    if fault.rounds.store == "redis":
        fault.testbed.empty(fault.server)
        return
    # The table and the sessions' locks are all that PostgreSQL knows about an election.
    fault.server.sql("DELETE FROM gavel_election")
    fault.server.stop()
    fault.server.start()


FAULTS = [
    *(KINDS[name] for name in ("application frozen", "application killed", "sidecar frozen", "sidecar killed",
                               "cut off")),
    Kind("store cut off", "relay", ("redis", "postgres"), _cut_off_store),
    Kind("store emptied", "server", ("redis", "postgres"), _empty_store)]


class BillingHistory(History):
    def __init__(self) -> None:
        super().__init__()
        self.newest = (0, "")  # the highest token of an attempt, and its replica
        self.freezes: list[tuple[str, int]] = []  # replica and token
        self.attempts: dict[str, list[str]] = collections.defaultdict(list)  # the outcomes of each replica

    def _app_freezing(self, replica: str, _: int, token: int) -> None:
        self.freezes.append((replica, token))

    def _app_attempt(self, replica: str, _: int, token: int, outcome: str) -> None:
        self.newest = max(self.newest, (token, replica))
        self.attempts[replica].append(outcome)


class Billing(Rounds):
    def __init__(self, folder: str, closing: Closing, store: str, seed: str, guarded: bool) -> None:
        history = BillingHistory()
        database = closing(Postgres(f"{folder}/ledger"))
        self.ledger = closing(Ledger(database))
        testbed = closing(TESTBEDS[store](folder, history, folder))
        testbed.ttl_ms = TTL_MS
        spec = {"module": "chaos.billing_application", "seed": seed, "database": database.port, "folder": folder,
                "guarded": guarded, "way": "http", "poll_s": 0.05}
        pods = [closing(Pod(testbed, number, OPTIONS, spec, GAVEL)) for number in range(PODS)]
        super().__init__(testbed, pods, history, store, seed, latency=None)
        self.random = random.Random(seed)
        self._wait_for_charge("at the start")

    def _wait(self, condition: Callable[[], object], what: str) -> None:
        def happened() -> object:
            assert self._all_running(), (self.failures, self.history.violations(),
                                         {pod.name: pod.app.process.returncode for pod in self.pods})
            return condition()
        wait_until(happened, WAIT_S, what, poll=0.1)

    def _wait_for_charge(self, when: str, above_token: int = 0) -> None:
        charges = f"charge WHERE token > {above_token}"
        before = self.ledger.count(charges)
        self._wait(lambda: self.ledger.count(charges) > before, f"an invoice is charged {when}")

    def random_faults(self) -> None:
        """Injects each kind of fault once, at a random time. They overlap, unless they have the same kind of target."""
        turns = {kind.on: threading.Lock() for kind in FAULTS}

        def inject(planned: Planned) -> None:
            with turns[planned.kind.on]:
                self._inject(planned)

        timers = []
        for kind in FAULTS:
            pod = self.random.choice((LEADER, LEADER, self.random.randrange(PODS)))
            planned = Planned(self.random.uniform(0, ROUND_S), kind, pod, self.random.uniform(*FAULT_S), self.seed)
            timers.append(threading.Timer(planned.at, inject, [planned]))
            timers[-1].start()
        for timer in timers:
            timer.join()
        self._wait_for_charge("after the faults")

    def _freeze_until_replaced(self, name: str, token: int, point: str, with_sidecar: bool) -> None:
        began = boottime_ns()
        pod = next(pod for pod in self.pods if pod.name == name)
        if point == ANYWHERE:  # at the other points, it stops itself
            pod.app.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, pod.app.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        if with_sidecar:
            pod.sidecar.freeze()
        self._wait_for_charge(f"while {name} is frozen {point}", above_token=token)
        pod.sidecar.thaw()
        pod.app.process.send_signal(signal.SIGCONT)
        self.history.record("fault", f"frozen {point}", name, began, boottime_ns())

    def freeze_anywhere(self) -> None:
        """Freezes a working leader until it is replaced, which the overlapping faults seldom do."""
        time.sleep(self.random.uniform(0.5, 2))
        self._wait(lambda: self.history.attempts, "an attempt is reported")
        token, name = self.history.newest
        self._freeze_until_replaced(name, token, ANYWHERE, with_sidecar=True)

    def late_write(self, point: str, with_sidecar: bool) -> str:
        """Freezes the leader's application at this point until a successor has charged an invoice. Returns the outcome
        of the interrupted attempt."""
        Path(self.testbed.folder, point).touch()
        self._wait(lambda: self.history.freezes, f"an application freezes {point}")
        name, token = self.history.freezes.pop()
        attempts = self.history.attempts[name]
        interrupted = len(attempts)
        self._freeze_until_replaced(name, token, point, with_sidecar)
        self._wait(lambda: len(attempts) > interrupted, f"{name} ends its attempt")
        self.testbed.look_for_commits()
        return str(attempts[interrupted])

    def finish(self) -> None:
        """Waits until the remaining invoices are charged."""
        assert not self.testbed.commits_unseen, "no renewal was seen to commit"
        self.ledger.stop_issuing()
        self._wait(lambda: self.ledger.count("open_invoice") == 0, "no invoice is left open")
        for pod in self.pods:
            pod.app.kill()
        attempts = collections.Counter(outcome for each in self.history.attempts.values() for outcome in each)
        faults = collections.Counter(kind for kind, *_ in self.history.faults)
        leaders = self.ledger.count("(SELECT DISTINCT token FROM charge) AS tokens")
        print(f"{self.store}: {self.ledger.count('invoice')} invoices, {self.ledger.count('charge')} charges, "
              f"{leaders} tokens\nattempts: {dict(attempts)}\nfaults: {dict(faults)}")

    def check(self) -> None:
        """Checks the charges, and the sidecars' answers too, because the guard would hide two leaders."""
        wrong = self.ledger.mistakes() or self.history.violations()
        if wrong:
            raise Violation(f"seed {self.seed}: {wrong}")
