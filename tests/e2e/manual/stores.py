"""The replicated stores of "Go to production"."""

from e2e.support.replicas import Closing
from kit.postgres_server import Postgres, standby_of
from kit.sentinel import MASTER, SentinelSetup


def start_replicated_store(kind: str, folder: str, closing: Closing) -> tuple[str, dict[str, str]]:
    """`kind` is sentinel or postgres. Returns the URL, and the sidecars' environment."""
    if kind == "sentinel":
        setup = closing(SentinelSetup(folder, lines=[f"sentinel down-after-milliseconds {MASTER} 30000"]))
        return setup.url, setup.env
    primary = closing(Postgres(f"{folder}/primary"))
    closing(standby_of(primary, f"{folder}/standby"))
    primary.sql("GRANT CREATE ON DATABASE app TO app")
    primary.sql("ALTER SYSTEM SET synchronous_standby_names = 's1'")
    primary.sql("SELECT pg_reload_conf()")
    return primary.url, {"GAVEL_PG_SCHEMA": "gavel"}
