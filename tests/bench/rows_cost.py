"""What one election with the default options costs its server, beside a plain lock.

Each case has a server of its own, and all run at the same time. A relay counts connections, requests and bytes, without
TLS and the headers of TCP. The CPU time is that of the whole server. No checkpoint or vacuum runs meanwhile.
"""

import os
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench import stores
from bench.figures import Row, at_most, number, without_goal
from bench.testbed import Testbed, cpu_ns
from kit import http_jobs
from kit.clock import wait_until
from kit.many_jobs import run_all
from kit.pg_wire import PgWire
from kit.relay import REQUEST, Relay
from kit.resp import Resp
from kit.sidecar import Sidecar

FEW, MANY = 3, 30  # replicas
WINDOW_S = 180  # two beats of each of 30 members
JOB_EVERY_S = 60
FINISHED_JOBS = [f"nightly-report-{i}" for i in range(20)]
SETTLE_S = 35  # until the connections of the start have closed, and the job is due again
DAY_S = 86400
FOREIGN_LOCKS = 100_000


class Server:
    """A server behind a relay that counts."""
    name: str
    log_name: str
    url: str

    def __init__(self, store: stores.Store) -> None:
        self.store, self.testbed = store, store.testbed
        self.relay = self.testbed.closing(Relay(store.server.port))
        self._sizes: list[int] = []
        self.relay.tap = lambda _, data, __: self._sizes.append(len(data))

    def totals(self) -> tuple[float, ...]:
        return self.relay.connections, self.relay.requests, sum(self._sizes), self.log_bytes()

    def log_bytes(self) -> int:
        raise NotImplementedError

    def add_plain_client(self) -> None:
        raise NotImplementedError

    def poll_plain_lock(self) -> None:
        """The first client keeps the lock, and each other one tries to take it."""
        raise NotImplementedError


class PostgresServer(Server):
    name, log_name = "PostgreSQL", "WAL"

    def __init__(self, testbed: Testbed, *options: str) -> None:
        super().__init__(stores.postgres(testbed, "autovacuum=off", "checkpoint_timeout=1h", *options))
        self.url = f"postgres://app@127.0.0.1:{self.relay.port}/app"
        self._admin = testbed.closing(PgWire(self.store.server.port, "super", "app"))
        self._clients: list[PgWire] = []

    def log_bytes(self) -> int:
        return int(self._admin.ask("SELECT pg_current_wal_insert_lsn() - '0/0'"))

    def add_plain_client(self) -> None:
        self._clients.append(self.testbed.closing(PgWire(self.relay.port, "app", "app")))

    def poll_plain_lock(self) -> None:
        for client in self._clients:
            client.ask("SELECT pg_try_advisory_lock(1)")


class LoggingPostgresServer(PostgresServer):
    """Logging costs CPU time, so the other rows do without it."""
    name, log_name = "PostgreSQL with log_statement=all", "statement log"

    def __init__(self, testbed: Testbed) -> None:
        super().__init__(testbed, "log_statement=all")

    def log_bytes(self) -> int:
        return os.path.getsize(self.store.server.log_path)


class RedisServer(Server):
    name, log_name = "Redis", "AOF"

    def __init__(self, testbed: Testbed) -> None:
        super().__init__(stores.redis(testbed))
        self.url = self.relay.url
        self._clients: list[Resp] = []
        testbed.redis.cli("CONFIG", "SET", "appendonly", "yes")

    def log_bytes(self) -> int:
        return int(self.store.server.cli("INFO", "persistence").split("aof_current_size:")[1].split()[0])

    def add_plain_client(self) -> None:
        self._clients.append(self.testbed.closing(Resp(port=self.relay.port, timeout=30)))

    def poll_plain_lock(self) -> None:
        for i, client in enumerate(self._clients):
            client.call("SET", "lock", f"replica-{i}", "PX", 10_000, *(["NX"] if i else []))


class Case:
    name: str

    def __init__(self, server: Server, replicas: int) -> None:
        self.server, self.replicas = server, replicas

    def prepare(self) -> None:
        """Waits until the replicas have started."""

    def act(self, second: int) -> None:
        """What the applications do in this second."""

    def measure(self, seconds: int) -> Row:
        cpu_before_ms = self.server.store.cpu_ms()  # takes seconds on a host with many processes
        start, before, connections = time.monotonic(), self.server.totals(), []
        for second in range(seconds):
            self.act(second)
            time.sleep(max(0, start + second + 1 - time.monotonic()))
            connections.append(self.server.relay.open_connections)
        elapsed = time.monotonic() - start
        logins, requests, traffic, log = ((b - a) / elapsed for a, b in zip(before, self.server.totals()))
        cpu_ms = (self.server.store.cpu_ms() - cpu_before_ms) / elapsed
        return without_goal(
            f"{self.replicas} replicas on {self.server.name}, {self.name}",
            f"{number(statistics.mean(connections))} connections, {number(logins * 60)} logins/min, "
            f"{number(requests)} requests/s, {number(traffic * DAY_S / 1e6)} MB/day of traffic, "
            f"{number(log * DAY_S / 1e6)} MB/day of {self.server.log_name}, {number(cpu_ms)} ms CPU/s")


class PlainLock(Case):
    name = "a plain lock"

    def prepare(self) -> None:
        for _ in range(self.replicas):
            self.server.add_plain_client()

    def act(self, second: int) -> None:
        self.server.poll_plain_lock()


class Election(Case):
    name = "an election"

    def __init__(self, server: Server, replicas: int) -> None:
        super().__init__(server, replicas)
        self.sidecars = [server.testbed.sidecar("--http-jobs", store=server.url, http="localhost:0")
                         for _ in range(replicas)]

    def prepare(self) -> None:
        wait_until(lambda: any(sidecar.leads() for sidecar in self.sidecars), 60, "one leads", poll=0.5)


class ElectionWithJob(Election):
    name = "an election and a job each minute"

    def prepare(self) -> None:
        super().prepare()
        self.act(0)  # the first run of a job waits for one ttl

    def act(self, second: int) -> None:
        if second % JOB_EVERY_S == 0:
            with ThreadPoolExecutor(self.replicas) as threads:
                statuses = list(threads.map(self._call, self.sidecars))
            assert sorted(statuses) == [200] + [409] * (self.replicas - 1), statuses

    @staticmethod
    def _call(sidecar: Sidecar) -> int:
        reply = http_jobs.post(sidecar, once_per=f"{JOB_EVERY_S}s")
        if reply.status == 200:
            http_jobs.delete(sidecar, reply, status=0)
        return int(reply.status)


class ElectionWithFinishedJobs(Election):
    name = f"an election and {len(FINISHED_JOBS)} finished jobs"

    def prepare(self) -> None:
        super().prepare()
        assert sum(run_all(sidecar, FINISHED_JOBS) for sidecar in self.sidecars) == len(FINISHED_JOBS)


def store_cost(testbed: Testbed) -> Iterator[Row]:
    kinds = (PlainLock, Election, ElectionWithJob)
    plans = [(kind, server, FEW) for server in (PostgresServer, LoggingPostgresServer, RedisServer)
             for kind in (*kinds, ElectionWithFinishedJobs)]
    plans += testbed.rounds([(kind, server, MANY) for server in (PostgresServer, RedisServer) for kind in kinds], [])
    cases = [kind(server(testbed.closing(Testbed(testbed.quick))), replicas) for kind, server, replicas in plans]
    with ThreadPoolExecutor(len(cases)) as threads:
        list(threads.map(lambda case: case.prepare(), cases))
        time.sleep(SETTLE_S)
        yield from threads.map(lambda case: case.measure(testbed.rounds(WINDOW_S, 10)), cases)


def probe_us(store: stores.Store, locks: int) -> float:
    """The CPU time of the backend that holds a leader's lock, for each probe."""
    testbed = store.testbed
    relay = testbed.closing(Relay(store.server.port))
    leader = testbed.sidecar(store=f"postgres://app@127.0.0.1:{relay.port}/app")
    leader.wait_leader(60)
    other = testbed.closing(PgWire(store.server.port, "app", "app"))
    other.ask(f"SELECT count(pg_advisory_lock(i)) FROM generate_series(1, {locks}) i")
    backend, count = leader.event("store-connected")[0]["backend"], testbed.rounds(8, 2)
    before_probes: list[int] = []

    def tap(direction: str, data: bytes, _: int) -> None:
        if direction == REQUEST and b"/* watchable */" in data:
            before_probes.append(cpu_ns(backend))
    relay.tap = tap
    wait_until(lambda: len(before_probes) > count, 120, "the leader has probed", poll=0.5)
    return (before_probes[count] - before_probes[0]) / count / 1e3


def probe_cost(testbed: Testbed) -> Iterator[Row]:
    servers = [stores.postgres(testbed.closing(Testbed(testbed.quick)), "max_locks_per_transaction=256")
               for _ in range(2)]
    with ThreadPoolExecutor(2) as threads:
        busy, empty = threads.map(probe_us, servers, (FOREIGN_LOCKS, 0))
    yield at_most(f"PostgreSQL's CPU for a leader's probe, beside {FOREIGN_LOCKS:,} locks", f"{number(busy)} µs",
                  f"{number(empty)} µs, beside none", busy / empty, 3)


GROUPS = [("cost/stores", store_cost), ("cost/probe", probe_cost)]
