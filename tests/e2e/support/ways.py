"""Stores that sidecars reach by a host name, through a proxy, and with a password from a file."""

import abc
import contextlib
from pathlib import Path

from e2e.support.replicas import Closing
from kit.etcd import USER, Etcd
from kit.nameshim import NameShim
from kit.pgbouncer import PgBouncer
from kit.postgres_server import Postgres, Session
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sentinel import MASTER, Sentinel

NAME = "redis.test"  # the name that NameShim knows
OLD_ADDRESS, NEW_ADDRESS = "127.0.0.1", "127.0.0.2"


class Way(abc.ABC):
    options: tuple[str, ...] = ()

    def __init__(self, folder: Path, closing: Closing) -> None:
        self.folder = folder
        self.closing = closing
        self.names = NameShim(folder, OLD_ADDRESS)
        self.old_proxies: list[Relay] = []
        self.new_proxies: list[Relay] = []
        self.url_file = folder / "url"
        self.env = {**self.names.env_offline, "GAVEL_STORE_FILE": str(self.url_file)}
        self.url = self.start_servers()
        self.rotate_password("first-Zq")

    @abc.abstractmethod
    def start_servers(self) -> str:
        """Returns the URL, with PASSWORD in place of the password."""

    @abc.abstractmethod
    def set_password(self, password: str) -> None:
        """Open connections stay."""

    def close_side_connections(self) -> None:
        """Closes those that don't renew leases, if the server can tell them apart."""

    def proxy_for(self, port: int) -> int:
        """Starts a proxy on the same port of both addresses, and returns that port."""
        old = self.closing(Relay(port, OLD_ADDRESS))
        self.old_proxies.append(old)
        self.new_proxies.append(self.closing(Relay(port, NEW_ADDRESS, old.port)))
        return int(old.port)

    def slow_down_lookups(self) -> None:
        self.names.resolve_slowly_to(OLD_ADDRESS)

    def move_name(self) -> None:
        self.names.resolve_to(NEW_ADDRESS)
        for proxy in self.old_proxies:
            proxy.drain()

    def rotate_password(self, password: str = "second-Zq") -> None:
        staged = self.folder / "url.new"
        staged.write_text(self.url.replace("PASSWORD", password))
        staged.replace(self.url_file)
        self.set_password(password)

    def close_all_connections(self) -> None:
        for proxy in self.old_proxies + self.new_proxies:
            proxy.cut()


class RedisWay(Way):
    def start_servers(self) -> str:
        self.servers = [self.closing(Redis(self.folder / "redis"))]
        return f"redis://app:PASSWORD@{NAME}:{self.proxy_for(self.servers[0].port)}"

    def set_password(self, password: str) -> None:
        for server in self.servers:
            server.cli("ACL", "SETUSER", "app", "on", "resetpass", ">" + password, "~*", "&*", "+@all")

    def close_side_connections(self) -> None:
        for server in self.servers:
            server.cli("CLIENT", "KILL", "USER", "app", "TYPE", "pubsub")


class SentinelWay(RedisWay):
    """The Sentinel announces the master by name too, so each connection needs two lookups."""

    def start_servers(self) -> str:
        def address(host: str, port: int) -> bytes:
            return "".join(f"${len(text)}\r\n{text}\r\n" for text in (host, str(port))).encode()

        master = self.closing(Redis(self.folder / "redis"))
        sentinel = self.closing(Sentinel(self.folder / "sentinel", master.port))
        self.servers = [master, sentinel]
        direct, named = address("127.0.0.1", master.port), address(NAME, self.proxy_for(master.port))
        port = self.proxy_for(sentinel.port)
        for proxy in self.old_proxies[-1], self.new_proxies[-1]:
            proxy.edit = lambda _, data: data.replace(direct, named)
        return f"redis+sentinel://app:PASSWORD@{NAME}:{port}/{MASTER}"


class PostgresWay(Way):
    def start_servers(self) -> str:
        self.postgres = self.closing(Postgres(self.folder / "pg"))
        return f"postgres://app:PASSWORD@{NAME}:{self.proxy_for(self.require_password())}/app"

    def require_password(self) -> int:
        """Returns the port that asks for it."""
        Path(self.postgres.data, "pg_hba.conf").write_text(
            "host all,replication super all trust\nhost all all all md5\n")
        self.postgres.sql("SELECT pg_reload_conf()")
        return int(self.postgres.port)

    def set_password(self, password: str) -> None:
        # With sanitizers, SCRAM would take most of the test's processor time.
        self.postgres.sql(f"SET password_encryption = md5; ALTER ROLE app PASSWORD '{password}'")

    def close_side_connections(self) -> None:
        self.postgres.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity "
                          "WHERE usename = 'app' AND query NOT LIKE '/* watchable */%'")


class PoolerWay(PostgresWay):
    options = ("--pg-pooler", "session")

    def require_password(self) -> int:
        rules = self.folder / "hba"
        rules.write_text("host all super 127.0.0.0/8 trust\nhost all all 127.0.0.0/8 md5\n")
        self.pooler = self.closing(PgBouncer(self.folder / "pooler", self.postgres, "session", size=20,
                                             options=["auth_type = hba", f"auth_hba_file = {rules}"]))
        return int(self.pooler.port)

    def set_password(self, password: str) -> None:
        Path(self.pooler.folder, "users").write_text(f'"app" "{password}"\n"super" ""\n')
        with contextlib.closing(Session(self.pooler.port, "super", "pgbouncer")) as console:
            console.ask("RELOAD")


class EtcdWay(Way):
    def start_servers(self) -> str:
        self.etcd = self.closing(Etcd(str(self.folder / "etcd"), auth=True))
        return f"etcd://{USER}:PASSWORD@{NAME}:{self.proxy_for(self.etcd.port)}"

    def set_password(self, password: str) -> None:
        self.etcd.call("auth/user/changepw", {"name": USER, "password": password})
