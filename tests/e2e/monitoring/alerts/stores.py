"""Stores with the maintenance that their owners do."""

from contextlib import ExitStack, closing
from pathlib import Path

from kit.clock import wait_until
from kit.postgres_server import Postgres, standby_of
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sentinel import MASTER, SentinelSetup


class Store:
    url: str
    env: dict[str, str] = {}
    primary: Redis | Postgres
    replica: Redis | Postgres

    def switch_over(self) -> None:
        """A single server can only restart."""
        self.primary.stop()
        self.primary.start()


class SingleRedis(Store):
    env = {"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD": "secret"}
    options = "--user gavel on >secret ~* &* +@all".split()

    def __init__(self, folder: str, stack: ExitStack) -> None:
        self.primary = stack.enter_context(closing(Redis(f"{folder}/primary", self.options)))
        self.url = self.primary.url


class RedisWithReplica(SingleRedis):
    """Like a managed service, it has one address, and evicts keys that have an expiry."""

    options = [*SingleRedis.options, "--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru",
               "--repl-diskless-sync-delay", "0"]

    def __init__(self, folder: str, stack: ExitStack) -> None:
        super().__init__(folder, stack)
        options = [*self.options, "--replicaof", f"127.0.0.1 {self.primary.port}"]
        self.replica = stack.enter_context(closing(Redis(f"{folder}/replica", options)))
        wait_until(lambda: "state=online" in self.primary.cli("INFO", "replication"), 30, "the replica is in step")
        self._address = stack.enter_context(closing(Relay(self.primary.port)))
        self.url = self._address.url

    def switch_over(self) -> None:
        self.primary.cli("FAILOVER")
        wait_until(lambda: self.replica.cli("ROLE")[0] == "master", 30, "the replica is promoted")
        self._address.switch(self.replica.port)


class Sentinels(Store):
    def __init__(self, folder: str, stack: ExitStack) -> None:
        patient = [f"sentinel {limit} {MASTER} 30000" for limit in ("down-after-milliseconds", "failover-timeout")]
        self._setup = stack.enter_context(closing(SentinelSetup(folder, sentinels=1, lines=patient)))
        self.url = self._setup.url
        self.env = {**self._setup.env, "GAVEL_REDIS_WAIT_REPLICAS": "1"}

    def switch_over(self) -> None:
        old = self._setup.master()
        self._setup.sentinels[0].cli("SENTINEL", "FAILOVER", MASTER)
        self._setup.wait_failover(old)


class SinglePostgres(Store):
    env = {"GAVEL_PG_SCHEMA": "gavel"}

    def __init__(self, folder: str, stack: ExitStack) -> None:
        self.primary = stack.enter_context(closing(Postgres(f"{folder}/primary")))
        self.primary.sql("GRANT CREATE ON DATABASE app TO app")
        self.url = self.primary.url


class PostgresWithStandby(SinglePostgres):
    def __init__(self, folder: str, stack: ExitStack) -> None:
        super().__init__(folder, stack)
        self.replica = stack.enter_context(closing(standby_of(self.primary, f"{folder}/standby")))
        self.url = f"postgres://app@127.0.0.1:{self.primary.port},127.0.0.1:{self.replica.port}/app"

    def switch_over(self) -> None:
        self.primary.stop()
        self.replica.promote()
        Path(self.primary.data, "standby.signal").touch()
        self.primary.options.append(f"primary_conninfo=host=127.0.0.1 port={self.replica.port} user=super")
        self.primary.start()


class SynchronousPostgres(PostgresWithStandby):
    def __init__(self, folder: str, stack: ExitStack) -> None:
        super().__init__(folder, stack)
        self.primary.sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        self.primary.sql("SELECT pg_reload_conf()")
