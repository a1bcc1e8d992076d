"""Very many names and calls: nothing is left behind, memory is bounded, and elections keep their time."""

import base64
import json
import os
import re
import resource

import pytest

from e2e.locks.test_locks_stores import AT_ONCE, crew_of
from e2e.support.crew import PATIENCE_S, Crew
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.locker import Locker
from kit.sidecar import LONG, TIMING, Sidecar
from kit.stores import EtcdStore, LeaseStore, PostgresStore, RedisStore

# Names, and how many of them at a time.
NAMES = {"redis": (100_000, 500), "postgres": (100_000 if LONG else 5_000, 500),
         "local": (20_000 if LONG else 2_000, 200), "etcd": (10_000 if LONG else 500, 100),
         "kubernetes": (2_000 if LONG else 300, 50)}
CALLS_MAX = 10_000


def kib(pod: Sidecar, field: str) -> int:
    with open(f"/proc/{pod.pid}/status", encoding="ascii") as f:
        return int(re.findall(field + r":\s*(\d+)", f.read())[0])


def table_bytes(crew: Crew, folder: str) -> int:
    """Of what is live. PostgreSQL and etcd keep old versions until they are vacuumed or compacted."""
    store = crew.store
    if isinstance(store, RedisStore):
        return sum(map(len, store.server.cli("HGETALL", "gavel:{default}:locks")))
    if isinstance(store, PostgresStore):
        return int(store.server.sql("SELECT sum(length(items::text) - 2) FROM gavel_lock"))
    if isinstance(store, EtcdStore):
        key, end = (base64.b64encode(b"gavel/default/_locks" + last).decode() for last in (b"/", b"0"))
        found = store.server.call("kv/range", {"key": key, "range_end": end})["kvs"]
        return sum(len(item["key"]) + len(item.get("value", "")) for item in found)
    if isinstance(store, LeaseStore):
        return len(json.dumps(store.server.lease("gavel-locks")["metadata"]["annotations"]))
    return os.path.getsize(folder + "/locks/default/named.locks/table")


def churn(locker: Locker, first: int, count: int, at_a_time: int) -> None:
    for start in range(first, first + count, at_a_time):
        calls = locker.ask_all(f"orders:invoice-{number}" for number in range(start, start + at_a_time))
        for call in calls:
            locker.granted(call)
        locker.unlock(*calls)


@pytest.mark.parametrize("store", NAMES)
def test_names_leave_nothing_behind(store: str, folder: str, closing: Closing, timely: object) -> None:
    count, at_a_time = NAMES[store]
    crew = crew_of(store, folder, closing, ttl_s=5)
    pod = crew.add("a", *AT_ONCE)
    token = pod.wait_leader(PATIENCE_S).token
    locker = closing(Locker(pod.socket_path))
    churn(locker, -4 * at_a_time, 4 * at_a_time, at_a_time)
    before = kib(pod, "RssAnon")
    churn(locker, 0, count, at_a_time)
    after = kib(pod, "RssAnon")
    wait_until(lambda: table_bytes(crew, folder) < 500, PATIENCE_S, "only head and session are left", poll=0.1)
    print(f"{store}: {count} names, {before} KiB before, {after} KiB after, {table_bytes(crew, folder)} bytes stored")
    assert after - before < 1024
    assert pod.check().token == token and not pod.event("store", reason="store-unreachable")
    locker.lock("orders:invoice-0", 0)


def test_calls_past_the_limit_are_refused_at_once(folder: str, closing: Closing, timely: object) -> None:
    """Without the store, which is frozen."""
    crew = crew_of("redis", folder, closing, ttl_s=10)
    assert crew.store
    route = crew.store.route()
    pod = crew.add("a", *AT_ONCE, route=route)
    if TIMING:  # sanitizers need more
        resource.prlimit(pod.pid, resource.RLIMIT_DATA, (64 << 20, 64 << 20))
    holder, waiter, late = (closing(Locker(pod.socket_path)) for _ in range(3))
    names = [f"{number:0200}" for number in range(CALLS_MAX // 2)]
    held = holder.ask_all(names)
    holder.granted(held[-1])
    waiting = waiter.ask_all(names)
    assert waiter.attempt("x").startswith("failed too-many")
    route.relays[0].freeze()
    assert {late.told(call).split()[1] for call in late.ask_all(names * 4)} == {"too-many"}
    route.relays[0].thaw()
    holder.unlock(*held)
    waiter.granted(waiting[-1])
    late.lock("x")
    print(f"at most {kib(pod, 'VmHWM')} KiB")
    assert kib(pod, "VmHWM") < 48 * 1024, "the shipped pods have 64 MiB"
