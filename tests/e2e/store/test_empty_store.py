"""What the commands do with a store that has never been used."""

import json
import os

import pytest

from e2e.support.crew import PATIENCE_S, Crew
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns
from kit.etcd import encode
from kit.kubernetes import lease_path
from kit.sidecar import GAVEL, LONG, TIMING, run
from kit.stores import ClusterStore, EtcdStore, LeaseStore, PostgresStore, RedisStore
from kit.violation import in_time


@pytest.mark.parametrize("store", ["redis", "postgres", "etcd", "local"])
def test_nothing_waits_in_efficiency_mode(store: str, folder: str, closing: Closing, timely: object) -> None:
    env = {"GAVEL_STORE": Crew(store, folder, closing).route.url, "GAVEL_MODE": "efficiency"}
    began = boottime_ns()
    for line in "lock x", "job j --election a --once-per 1d", "exec a":
        done = run(GAVEL, *line.split(), "--standalone", "--", "echo", "ran", env=env, timeout=PATIENCE_S)
        assert (done.returncode, done.stdout) == (0, "ran\n"), done
    in_time(boottime_ns() - began < (2 if TIMING else 9) * S)  # any of the waits would take 10 s


def contents(crew: Crew) -> list[object]:
    store = crew.store
    if isinstance(store, (RedisStore, ClusterStore)):
        nodes = store.servers if isinstance(store, RedisStore) else store.server.nodes
        return [key for node in nodes for key in node.cli("KEYS", "*")]
    if isinstance(store, PostgresStore):
        return list(store.server.sql("SELECT relname FROM pg_class WHERE relname ~ '^gavel' UNION ALL"
                                     " SELECT nspname FROM pg_namespace WHERE nspname ~ '^gavel'").split())
    if isinstance(store, EtcdStore):
        return list(store.server.call("kv/range", {"key": encode("\0"), "range_end": encode("\0")}).get("kvs", []))
    if isinstance(store, LeaseStore):
        names = "a", "connection-test", "gavel-jobs.a", "gavel-jobs.connection-test", "gavel-locks"
        return [name for name in names if store.server.api("GET", lease_path(name))[0] != 404]
    path = crew.route.url.removeprefix("local:")
    return [path] if os.path.exists(path) else []


@pytest.mark.parametrize("store, options", [
    ("redis", ""), ("postgres", ""), ("postgres", "--pg-schema gavel --pg-lock transaction"), ("etcd", ""),
    ("kubernetes", ""), ("local", ""), *[("redlock", ""), ("cluster", ""), ("kube-apiserver", "")] * LONG])
def test_looking_creates_nothing(store: str, options: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing, elections=())
    if isinstance(crew.store, PostgresStore):
        crew.store.server.sql("GRANT CREATE ON DATABASE app TO app")

    def look(line: str) -> str:
        given = options.split()[:2] if line == "locks" else options.split()
        done = run(GAVEL, *line.split(), "--store", crew.route.url, *given, env=crew.route.env, timeout=PATIENCE_S)
        assert (done.returncode, done.stderr) == (0, ""), done
        return str(done.stdout)
    rights = json.loads(look("status --json"))["rights"]
    assert [right["usable"] for right in rights.values()] == [True, True, True], rights
    creates = store in ("postgres", "kubernetes", "kube-apiserver", "local")
    assert rights["elections"]["detail"].startswith("it would create") == creates, rights
    for line in "status a", "members a", "history a", "jobs --json a", "locks":
        look(line)
    assert contents(crew) == []
