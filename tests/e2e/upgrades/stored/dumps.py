"""Copies a store's contents to and from JSON, and sets the clock for all that writes or reads such a dump.

A file VERSION.json has a dump for each store. Its `data` is what that release has stored, and its `facts` are what
the release has reported about it. The dump `pair` is a Redis whose only replica fell silent together with HOLDER."""

import base64
import collections
import contextlib
import os
import pathlib
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import Any
from unittest import mock

from e2e.support.crew import PATIENCE_S, Crew, read_listing
from kit.clock import wait_until
from kit.clockshim import ClockShim
from kit.etcd import Etcd, encode
from kit.kubernetes import lease_path
from kit.postgres_server import Postgres, postgres_bin
from kit.redis_server import Redis
from kit.sidecar import Sidecar
from kit.stores import EtcdStore, LeaseStore, PostgresStore, RedisStore

FOLDER = pathlib.Path(__file__).parent
WRITTEN_S = 1_800_000_000  # the wall clock at which each dump begins
PERIOD_MS = 3_600_000
DUE_MS = WRITTEN_S * 1000 - 2 * PERIOD_MS  # the last due time that the jobs have served
PAUSED, HOLDER = "pod-a", "pod-b"
REPEATED = "backup"  # a job whose run for DUE_MS has failed, and that has one repeat left
NAMED = "invoices"  # a job that has named DUE_MS as its due time, and has failed twice
LOST = "reports"  # a job that has failed for LOST_MS, and then succeeded for DUE_MS
LOST_MS = DUE_MS - PERIOD_MS
VOTERS = "gavel:{default}:sidecars"
LOCK = "Zoë's order/42"
# etcd derives the cluster's ID from this URL. A single node never connects to it.
SAME_ETCD_CLUSTER = ("--initial-advertise-peer-urls", "unix://peer:0", "--initial-cluster", "n0=unix://peer:0")
KEYS = {"history": "at election holder token previous_holder previous_lease why", "pauses": "identity election until",
        "members": "identity version priority address", "runs": "token holder state exit_status started ended"}


@contextlib.contextmanager
def wall_clock(seconds: int) -> Iterator[dict[str, str]]:
    """Sets it for all programs that start meanwhile, servers included. Yields the variables that do so."""
    with tempfile.TemporaryDirectory(prefix="gv-") as folder:
        os.chmod(folder, 0o755)  # PostgreSQL runs as another user
        shim = ClockShim(folder)
        shim.step(seconds - time.time())
        with mock.patch.dict(os.environ, shim.env):
            yield shim.env


@contextlib.contextmanager
def empty_store(store: str, clock: dict[str, str]) -> Iterator[tuple[Crew, contextlib.ExitStack]]:
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.ExitStack() as stack:
        crew = Crew(store, folder, lambda thing: stack.enter_context(contextlib.closing(thing)), ttl_s=5,
                    server_options=SAME_ETCD_CLUSTER if store == "etcd" else ())
        crew.route.env.update(clock)
        yield crew, stack


@contextlib.contextmanager
def replicated(crew: Crew) -> Iterator[Redis]:
    """Gives the crew's Redis a replica for a while."""
    assert isinstance(crew.store, RedisStore)
    master = crew.store.server
    master.cli("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    with contextlib.closing(Redis(master.folder + "/replica", ["--replicaof", f"127.0.0.1 {master.port}"])) as replica:
        wait_until(lambda: "state=online" in master.cli("INFO", "replication"), PATIENCE_S, "the replica has synced")
        yield replica


def wait_outvoted(pod: Sidecar) -> None:
    wait_until(lambda: f"DEL {VOTERS} " in pod.ask("overview"), PATIENCE_S, "the vote is lost", poll=0.2)


def listed(pod: Sidecar, request: str, member: str) -> list[str]:
    """One line for each entry of a listing, with the keys that all releases have."""
    return [" ".join(str(entry[key]) for key in KEYS[member].split()) for entry in read_listing(pod, request)[member]]


def _save_redis(server: Redis) -> Iterator[str]:
    """Yields commands, whose words are separated by tabs."""
    for key in sorted(server.cli("KEYS", "*")):
        if server.cli("TYPE", key) == "hash":
            flat = server.cli("HGETALL", key)
            yield from sorted(f"HSET\t{key}\t{field}\t{value}" for field, value in zip(flat[::2], flat[1::2]))
        else:
            yield f"SET\t{key}\t{server.cli('GET', key)}"
        if (left_ms := server.cli("PTTL", key)) != -1:
            yield f"PEXPIRE\t{key}\t{left_ms}"


def _load_redis(server: Redis, commands: list[str], servers: list[Redis]) -> None:
    identity = ":".join(re.findall(r"(?:run_id|master_replid):(\w+)", server.cli("INFO")))
    nodes = ",".join(sorted(f"127.0.0.1:{node.port}/0" for node in servers))
    for command in commands:
        command = re.sub(r"\w{40}:\w{40}", identity, command)
        command = re.sub(r"(?<=\t)\w{40}(?=\t)", identity[:40], command)  # a vote's field is the run id
        server.cli(*re.sub(r"(?<=\tlist\t).*", nodes, command).split("\t"))


def _save_postgres(server: Postgres) -> list[str]:
    """A table of locks has about a thousand empty rows, which become one statement."""
    sql = subprocess.check_output([postgres_bin() + "/pg_dump", "--inserts", "--no-owner", "--no-privileges",
                                   server.url], text=True)
    lines = [line for line in sql.splitlines() if line and not line.startswith(("--", "\\", "SET ", "SELECT "))]
    empty = re.compile(r"INSERT INTO public.gavel_lock VALUES \('default', \d+(, NULL)+, '{}'\);")
    if any(map(empty.match, lines)):
        last = server.sql("SELECT max(part) FROM gavel_lock")
        lines.append(f"INSERT INTO gavel_lock SELECT 'default', generate_series(1, {last}) ON CONFLICT DO NOTHING;")
    return [line for line in lines if not empty.match(line)]


def _load_postgres(server: Postgres, lines: list[str]) -> None:
    server.sql("\n".join(lines), role="app")
    start = "to_char(timezone('UTC', pg_postmaster_start_time()), 'YYYYMMDDHH24MISSUS')"
    server.sql(f"UPDATE gavel_election SET server = system_identifier || '/00000001/' || {start} "
               "FROM pg_control_system()")
    if server.sql("SELECT to_regclass('gavel_lock')"):
        server.sql(f"UPDATE gavel_lock SET server = {start} || '/' || tableoid WHERE part = 0")


def _save_etcd(server: Etcd) -> list[str]:
    """Each line has the revision that created a key, the key and its value."""
    pairs = server.call("kv/range", {"key": encode("\0"), "range_end": encode("\0")})["kvs"]
    return ["\t".join([pair["create_revision"], *(base64.b64decode(pair.get(part, "")).decode()
                                                  for part in ("key", "value"))]) for pair in pairs]


def _load_etcd(server: Etcd, lines: list[str]) -> None:
    created = collections.defaultdict(list)
    for revision, key, value in (line.split("\t") for line in lines):
        created[int(revision)].append((key, value))
    for number in range(2, max(created) + 1):  # an empty etcd is at revision 1
        server.call("kv/txn", {"success": [{"request_put": {"key": encode(key), "value": encode(value)}}
                                           for key, value in created.get(number, [("padding", "")])]})


def _local_folder(crew: Crew) -> pathlib.Path:
    return pathlib.Path(crew.route.url.removeprefix("local:"))


def save(crew: Crew) -> Any:
    store = crew.store
    if isinstance(store, RedisStore):
        return [list(_save_redis(server)) for server in store.servers]
    if isinstance(store, PostgresStore):
        return _save_postgres(store.server)
    if isinstance(store, EtcdStore):
        return _save_etcd(store.server)
    if isinstance(store, LeaseStore):
        return list(filter(None, map(store.server.lease, ("a", "gavel-jobs.a", "gavel-locks"))))
    top = _local_folder(crew)
    return {str(path.relative_to(top)): path.read_text("utf-8") for path in sorted(top.rglob("*")) if path.is_file()}


def load(crew: Crew, data: Any) -> None:
    """A sidecar discards a table of locks that comes from another server, so the new server must pass for the old one.
    Redis and PostgreSQL get their own identity written into the data. etcd's keys keep their revisions of creation,
    and Leases their uids."""
    store = crew.store
    if isinstance(store, RedisStore):
        for server, commands in zip(store.servers, data, strict=True):
            _load_redis(server, commands, store.servers)
    elif isinstance(store, PostgresStore):
        _load_postgres(store.server, data)
    elif isinstance(store, EtcdStore):
        _load_etcd(store.server, data)
    elif isinstance(store, LeaseStore):
        for lease in data:
            metadata = {**lease["metadata"], "resourceVersion": ""}
            store.server.call("POST", lease_path(), {**lease, "metadata": metadata})
            store.server.call("PATCH", lease_path(metadata["name"]), {"metadata": {"uid": metadata["uid"]}})
    else:
        for name, text in data.items():
            path = _local_folder(crew) / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, "utf-8")
