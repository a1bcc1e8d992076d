"""What a follower's poll costs a PostgreSQL server, compared with `SELECT 1` at the same pace, whether named locks
of many sidecars share its slow commits, and what the guard costs."""

import re
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.figures import Row, at_least, at_most, median, number, ratios
from bench.testbed import Testbed, cpu_ns, need
from kit.clock import wait_until
from kit.locker import Locker
from kit.pg_wire import PgWire
from kit.postgres_server import Postgres, postgres_bin
from kit.readme import text_of
from kit.relay import Relay

FOREIGN_LOCKS = 10_000
POLL_S = 0.25
WINDOW_POLLS = 44  # long enough to include the dearer poll that comes every ten seconds
COMMIT_MS = 10
SIDECARS = 16

Backend = tuple[int, Relay]  # its pid, and the relay that counts its requests


def start_follower(testbed: Testbed, postgres: Postgres, lock: str) -> Backend:
    relay = testbed.closing(Relay(postgres.port))
    sidecar = testbed.sidecar("--pg-lock", lock, "--members", "off",  # the relay must count only polls
                              store=f"postgres://app@127.0.0.1:{relay.port}/app")
    sidecar.wait_state("follower")
    before = relay.requests
    wait_until(lambda: relay.requests >= before + 8, 20, "it has finished starting")
    return sidecar.event("store-connected")[0]["backend"], relay


def measure(backends: list[Backend], client: PgWire, polls: int) -> list[float]:
    """CPU µs per request of each backend."""
    before = [(cpu_ns(pid), relay.requests) for pid, relay in backends]
    for _ in range(polls):
        client.ask("SELECT 1")
        time.sleep(POLL_S)
    return [(cpu_ns(pid) - spent) / 1e3 / (relay.requests - requests)
            for (pid, relay), (spent, requests) in zip(backends, before)]


def poll_cost(testbed: Testbed) -> Iterator[Row]:
    need("psql", "postgresql")
    postgres = testbed.closing(Postgres(testbed.folder + "/polled", ["max_locks_per_transaction=256"]))
    testbed.sidecar("--mode", "efficiency", store=postgres.url).wait_leader()
    followers = {lock: start_follower(testbed, postgres, lock) for lock in ("session", "transaction")}
    relay = testbed.closing(Relay(postgres.port))
    client, other = (testbed.closing(PgWire(port, "app", "app")) for port in (relay.port, postgres.port))
    backends = [(int(client.ask("SELECT pg_backend_pid()")), relay), *followers.values()]
    for locks in testbed.rounds((0, FOREIGN_LOCKS), (FOREIGN_LOCKS,)):
        other.ask(f"SELECT count(pg_advisory_lock(i)) FROM generate_series(1, {locks}) i")
        bare, *costs = measure(backends, client, WINDOW_POLLS * testbed.rounds(2, 1))
        for lock, cost in zip(followers, costs):
            yield at_most(f"PostgreSQL's CPU for a follower's poll, {lock} lock, beside {locks:,} locks",
                          f"{number(cost)} µs", f"SELECT 1 {number(bare)} µs", cost / bare, 2)


def lock_rate(lockers: list[Locker], seconds: float) -> float:
    """Each caller locks a new name, and waits until its release is confirmed."""
    def run(index: int) -> int:
        count = 0
        while time.monotonic() < start + seconds:
            lockers[index].release(lockers[index].lock(f"{index}:{count}").call)
            count += 1
        return count
    start = time.monotonic()
    with ThreadPoolExecutor(len(lockers)) as threads:
        return sum(threads.map(run, range(len(lockers)))) / (time.monotonic() - start)


def slow_commits(testbed: Testbed) -> Iterator[Row]:
    """commit_delay plays the slow disk: the server sleeps before each flush of its WAL. More commits share a flush
    that way than on a disk that is really slow, so expect a lower ratio there."""
    need("psql", "postgresql")
    postgres = testbed.closing(Postgres(testbed.folder + "/slow",
                                        ["fsync=on", f"commit_delay={COMMIT_MS * 1000}", "commit_siblings=0"]))
    sidecars = [testbed.sidecar("--no-election", store=postgres.url, elections=()) for _ in range(SIDECARS)]
    lockers = [testbed.closing(Locker(sidecar.socket_path)) for sidecar in sidecars]
    lock_rate(lockers, 1)  # until the table is open
    one, many = zip(*((lock_rate(lockers[:1], 2), lock_rate(lockers, 2)) for _ in range(testbed.rounds(5, 1))))
    yield at_least(f"locks on PostgreSQL with commits of {COMMIT_MS} ms: {SIDECARS} sidecars, different names",
                   f"{number(median(many))} /s", f"{number(median(one))} /s, one sidecar",
                   median(ratios(many, one)), 4)


def insert_rate(postgres: Postgres, call: str) -> float:
    """Runs the transaction of guards.md with this call for a second, on one connection."""
    script = f"""BEGIN;
        SET LOCAL idle_in_transaction_session_timeout = '5s';
        {call};
        INSERT INTO charge (token) VALUES (:token);
        COMMIT;"""
    done = subprocess.run([postgres_bin() + "/pgbench", "--no-vacuum", "--time=1", "--protocol=extended", "--file=-",
                           "--define=token=1798459200000", postgres.url],
                          input=script, text=True, capture_output=True, check=True, timeout=60)
    return float(re.findall(r"tps = ([\d.]+)", done.stdout)[0])


def guard_cost(testbed: Testbed) -> Iterator[Row]:
    """Commits are not flushed, because the disk's time would hide the difference."""
    need("psql", "postgresql")
    postgres = testbed.closing(Postgres(testbed.folder + "/guarded"))
    postgres.sql(text_of("sidecar/clients/guards/postgres.sql") + "CREATE TABLE charge (token bigint)", role="app")
    guard, fence = [], []
    for _ in range(testbed.rounds(11, 1)):
        guard.append(insert_rate(postgres, "CALL gavel_guard('billing', :token, evict_after => '1s')"))
        fence.append(insert_rate(postgres, "SELECT gavel_fence('billing', :token)"))
    yield at_least("inserts through gavel_guard with evict_after, one connection, no fsync",
                   f"{number(median(guard))} /s", f"{number(median(fence))} /s, gavel_fence",
                   median(ratios(guard, fence)), 0.5)


GROUPS = [("postgres", poll_cost), ("postgres/commits", slow_commits), ("postgres/guard", guard_cost)]
