"""Redis or PostgreSQL on the node of a kit.cluster.Cluster. Pods log in as `app`, with a password and the
right that the manual names."""

import re
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kit.cluster import NODE, PODS
from kit.postgres_server import Postgres
from kit.readme import guides, prose_of
from kit.redis_server import Redis

PASSWORD = "open-sesame"
_starting = threading.Lock()  # the first PostgreSQL makes the template for the others


class NodeStore:
    def __init__(self, kind: str) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="gv-")
        self.server: Redis | Postgres
        with _starting:
            {"redis": self._start_redis, "postgres": self._start_postgres}[kind](self._folder.name + "/store")

    def _start_redis(self, folder: str) -> None:
        self.server = Redis(folder, ["--bind", "127.0.0.1", NODE, "--protected-mode", "no",
                                     "--user", "app", "on", f">{PASSWORD}", "~*", "&*", "+@all"])
        self.url = f"redis://app@{NODE}:{self.server.port}"
        self.refusal = "WRONGPASS"

    def _start_postgres(self, folder: str) -> None:
        rules = Path(self._folder.name, "hba.conf")
        rules.write_text(f"host all all 127.0.0.1/32 trust\nhost app app {PODS} scram-sha-256\n")
        self.server = Postgres(folder, [f"listen_addresses=127.0.0.1,{NODE}", f"hba_file={rules}"])
        self.server.sql(f"ALTER ROLE app PASSWORD '{PASSWORD}'")
        (grant,) = re.findall(r"`(GRANT CREATE ON DATABASE .*?)`", prose_of(*guides("kubernetes")))
        self.server.sql(grant.replace("DB", "app").replace("USER", "app"))
        self.url = f"postgres://app@{NODE}:{self.server.port}/app"
        self.refusal = "password authentication failed"

    @property
    def url_with_password(self) -> str:
        return self.url.replace("@", f":{PASSWORD}@")

    @contextmanager
    def outage(self) -> Iterator[None]:
        """The server shuts down, and starts again with its data."""
        if isinstance(self.server, Redis):
            self.server.cli("CONFIG", "SET", "save", "3600 1")  # with any such rule, it saves when it stops
        self.server.stop()
        yield
        self.server.start()

    def change_password(self, password: str) -> None:
        """Open connections stay logged in."""
        if isinstance(self.server, Postgres):
            self.server.sql(f"ALTER ROLE app PASSWORD '{password}'")
        else:
            self.server.cli("ACL", "SETUSER", "app", "resetpass", f">{password}")

    def disconnect_pods(self) -> None:
        if isinstance(self.server, Postgres):
            count = self.server.sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
                                    "WHERE usename = 'app'")
        else:
            count = self.server.cli("CLIENT", "KILL", "USER", "app")
        assert int(count) > 0

    def close(self) -> None:
        self.server.close()
        self._folder.cleanup()
