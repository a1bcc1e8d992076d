"""Two pods with the patch's options that run billing_service.py, and the ways in which their leader can fail to
work. If the store is PostgreSQL, it is the application's own database. Without GAVEL_LONG, all times are shortened."""

import re
import signal
import time
from pathlib import Path

from chaos.billing import BillingHistory
from chaos.billing_ledger import Ledger
from chaos.history import Application
from chaos.testbeds import COMMITS
from e2e.monitoring.alerts.times import PATIENCE_S, duration, scaled, scaled_rule
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.postgres_server import Postgres, standby_of
from kit.readme import PATCH, ROOT, block_with, guides, text_of
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sidecar import GAVELCTL, LONG, Sidecar, run
from kit.violation import Violation

RESUMES_WITHIN_S = 60
FAILOVER_S = 12  # from the loss of the host to the promotion
ALERT = "GavelTokenBehind"


def pod_options() -> list[str]:
    (arguments,) = re.findall(r"args: \[run, --election, billing, (.*)\]", text_of(PATCH))
    if LONG:
        return str(arguments).split(", ")
    return [*scaled_rule(arguments).split(", "), "--ttl", duration(10)]


def replicated_redis(folder: str, closing: Closing) -> tuple[Redis, Redis]:
    master = closing(Redis(f"{folder}/master", ["--repl-diskless-sync-delay", "0"]))
    replica = closing(Redis(f"{folder}/replica", ["--replicaof", f"127.0.0.1 {master.port}"]))
    wait_until(lambda: "master_link_status:up" in replica.cli("INFO", "replication"), PATIENCE_S, poll=0.1)
    return master, replica


class Replica:
    def __init__(self, name: str, chain: "Chain") -> None:
        self.name = name
        self.to_store = chain.closing(Relay(chain.store.port))
        self.to_database = chain.closing(Relay(chain.database.port))
        url = chain.store.url.replace(f":{chain.store.port}", f":{self.to_store.port}")
        self.sidecar = chain.closing(Sidecar(chain.folder, url, name, ["billing"], pod_options(), env=chain.env))
        spec = {**chain.spec, "replica": name, "database": self.to_database.port, "http": self.sidecar.http_port,
                "socket": self.sidecar.socket_path}
        self.app = chain.closing(Application(chain.history, name, 0, spec))
        self.attempts = chain.history.attempts[name]


class Chain:
    def __init__(self, folder: str, closing: Closing, store: str, way: str, deadlines: bool = False,
                 failing: bool = False) -> None:
        """`deadlines`: the application connects to its database as the guide advises. `failing`: it tells its sidecar
        when its work fails."""
        self.folder, self.closing = folder, closing
        self.history = BillingHistory()
        self.database = closing(Postgres(f"{folder}/database"))
        self.ledger = closing(Ledger(self.database))
        self.ledger.issue_all(10_000)
        self.standby = closing(standby_of(self.database, f"{folder}/standby"))
        self.store, self.store_replica = (
            (self.database, self.standby) if store == "postgres" else replicated_redis(folder, closing))
        advice = block_with("tcp_user_timeout", *guides("guards#if-the-database-is-slow-or-gone"))
        self.spec = {"module": "chaos.billing_service", "folder": folder, "guarded": True, "way": way,
                     "poll_s": scaled(1), "connect": advice if deadlines else "psycopg2.connect(url)",
                     "failing": failing}
        self.env = COMMITS if store == "postgres" and not LONG else {}
        self.leader = Replica("pod-a", self)
        self._wait_for_attempts(self.leader, "charged", 1)
        self.follower = Replica("pod-b", self)
        wait_until(lambda: self.leader.sidecar.metrics().get('gavel_standbys{election="billing"}') == 1, PATIENCE_S,
                   "the follower is ready", poll=0.2)
        assert store != "postgres" or self.database.sees_renewals_commit(PATIENCE_S)

    def _wait_for_attempts(self, replica: Replica, outcome: str, count: int) -> None:
        wait_until(lambda: replica.attempts[-count:] == [outcome] * count, PATIENCE_S,
                   f"{replica.name}'s invoices are {outcome}", poll=0.1)

    def _wait_for_writes(self) -> None:
        """One charge may have been under way, so it takes two."""
        before, began_ns = self.ledger.count("charge"), boottime_ns()
        wait_until(lambda: self.ledger.count("charge") >= before + 2, RESUMES_WITHIN_S, "invoices are charged again",
                   poll=0.2)
        print(f"invoices are charged again after {(boottime_ns() - began_ns) / S:.1f} s")

    def killed(self) -> None:
        self.leader.app.kill()
        self._wait_for_writes()

    def frozen(self) -> None:
        self.leader.app.process.send_signal(signal.SIGSTOP)
        self._wait_for_writes()
        self.leader.app.process.send_signal(signal.SIGCONT)
        before = self.ledger.count("charge")
        wait_until(lambda: self.ledger.count("charge") > before + 2, PATIENCE_S, "charges after the thaw", poll=0.2)

    def stuck(self) -> None:
        """The database's host vanishes, and the standby takes over its address."""
        relays = [relay for replica in (self.leader, self.follower) for relay in (replica.to_store, replica.to_database)
                  if relay.backend_port == self.database.port]
        for relay in relays:
            relay.vanish()
        self.check()
        self.database.stop("immediate")
        time.sleep(scaled(FAILOVER_S))
        self.standby.promote()
        self.ledger.move_to(self.standby)
        for relay in relays:
            relay.reappear(self.standby.port)
        self._wait_for_writes()

    def _wait_for_handover(self, outcome: str) -> None:
        self._wait_for_attempts(self.leader, outcome, 3)
        self._wait_for_writes()
        assert self.leader.attempts[-1] == outcome
        assert "work-failing" in run(GAVELCTL, "history", "--socket", self.follower.sidecar.socket_path).stdout

    def broken(self) -> None:
        """Only the leader's application loses its database."""
        self.leader.to_database.refuse()
        self._wait_for_handover("failed")

    def _lead_on_a_second_primary(self) -> None:
        if isinstance(self.store_replica, Redis):
            self.store_replica.cli("REPLICAOF", "NO", "ONE")
        else:
            self.store_replica.promote()
        self.follower.to_store.switch(self.store_replica.port)
        self._wait_for_attempts(self.follower, "charged", 1)
        self.follower.to_store.switch(self.store.port)

    def refused(self) -> None:
        """The follower leads for a moment with a larger token, so the guard refuses the leader."""
        self._lead_on_a_second_primary()
        self._wait_for_handover("refused")

    def smaller_token(self) -> None:
        """The same, but the application doesn't report its failures. Only a person can repair that."""
        from e2e.monitoring.alerts.monitoring import Monitoring, announce  # the quick level lacks its libraries
        announce(Path(self.folder), "billing", [])
        monitoring = self.closing(Monitoring(Path(self.folder, "monitoring"), ROOT, ROOT))
        announce(Path(self.folder), "billing", [self.leader.sidecar, self.follower.sidecar])
        self._lead_on_a_second_primary()

        wait_until(lambda: ALERT in monitoring.active("billing", 'alertstate="firing"'), PATIENCE_S, ALERT, poll=0.5)
        assert self.leader.attempts[-5:] == ["refused"] * 5
        runbook = text_of("deploy/docs/reference/alerts.md").split(f"# {ALERT}\n")[1].split("\n#")[0]
        assert "gavelctl resign" in runbook
        run(GAVELCTL, "resign", "--socket", self.leader.sidecar.socket_path).check_returncode()
        self._wait_for_writes()
        wait_until(lambda: ALERT not in monitoring.active("billing"), PATIENCE_S, "the alert ends", poll=0.5)

    def check(self) -> None:
        if wrong := self.ledger.mistakes():
            raise Violation(str(wrong))
