"""A small billing application: python -m chaos.billing_application JSON

It polls its sidecar, and charges the next invoice after each yes. It takes no row lock and relies on no
unique index, so only the guard keeps it from charging an invoice twice. It prints its events like application.py.
"""

import json
import os
import signal
import sys
import time
from typing import Any

from chaos.application import Reporter
from kit.clock import boottime_ns
from kit.pg_wire import PgError, PgWire
from kit.poller import Target

STEP_S = 0.01  # at each point, so that random faults often hit a transaction
BEFORE_GUARD, BEFORE_READ, BEFORE_WRITE, BEFORE_COMMIT = POINTS = (
    "before the guard", "before the read", "before the write", "before the commit")
STALE = "55000"


class Biller:
    def __init__(self, spec: dict[str, Any]) -> None:
        self.spec = spec
        self.reporter = Reporter()
        address = ("127.0.0.1", spec["http"]) if spec["way"] == "http" else spec["socket"]
        self.sidecar = Target({"replica": spec["replica"], "way": spec["way"], "address": address})
        self.database = self.connect()

    def connect(self) -> PgWire:
        return PgWire(self.spec["database"], "app", "app", timeout=300)

    def ask(self) -> int:
        """Returns the token of a yes that is still valid, or 0."""
        try:
            self.sidecar.connect(timeout_s=1)
            self.sidecar.ask()
            state, answer, _ = self.sidecar.wait_reply()
        except OSError:
            return 0
        finally:
            self.sidecar.close()
        if state == "leader" and not answer.leader:
            state = "none"
        self.reporter.answer(self.sidecar.way, state, answer.token, answer.send, answer.receive, answer.deadline)
        if answer.leader and boottime_ns() < answer.deadline:
            return answer.token
        return 0

    def reach(self, point: str, token: int) -> None:
        """The test asks for a freeze with a file named after the point. The replica that removes it freezes."""
        time.sleep(STEP_S)
        try:
            os.unlink(f"{self.spec['folder']}/{point}")
        except FileNotFoundError:
            return
        self.reporter.event("freezing", token)
        os.kill(os.getpid(), signal.SIGSTOP)

    def charge(self, token: int) -> str:
        self.reach(BEFORE_GUARD, token)
        self.database.ask("BEGIN")
        if self.spec["guarded"]:
            self.database.ask(f"CALL gavel_guard('billing', {token}, evict_after => '1s')")
        self.reach(BEFORE_READ, token)
        invoice = self.database.ask("SELECT min(id) FROM open_invoice")
        if invoice is None:
            self.database.ask("COMMIT")
            return "idle"
        self.reach(BEFORE_WRITE, token)
        self.database.ask(f"INSERT INTO charge (invoice, token) VALUES ({invoice}, {token})")
        self.reach(BEFORE_COMMIT, token)
        self.database.ask("COMMIT")
        return "charged"

    def try_to_charge(self, token: int) -> str:
        try:
            return self.charge(token)
        except PgError as error:
            if not str(error).startswith(STALE):
                raise
            self.database.ask("ROLLBACK")
            return "refused"
        except ConnectionError:  # nothing but the guard closes connections to this database
            self.database.close()
            self.database = self.connect()
            return "evicted"

    def attempt(self, token: int) -> None:
        self.reporter.event("attempt", token, self.try_to_charge(token))

    def run(self) -> None:
        while True:
            token = self.ask()
            if token:
                self.attempt(token)
            self.reporter.flush()
            time.sleep(self.spec["poll_s"])


if __name__ == "__main__":
    Biller(json.loads(sys.argv[1])).run()
