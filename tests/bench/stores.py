"""A server for each store, and its own count of the requests that it gets."""

import contextlib
import dataclasses
import glob
import http.client
import os
import re
from collections.abc import Callable
from typing import Any

from bench.figures import Skipped
from bench.rows_elections import scripts_called
from bench.testbed import Testbed, need
from kit.certificates import Authority
from kit.etcd import Etcd
from kit.json_http import connect
from kit.kubernetes import NO_REAL_SERVER, RealKubernetes, has_real_server
from kit.postgres_server import Postgres, postgres_bin
from kit.redis_server import Redis
from kit.sidecar import Sidecar
from kit.tls_redis import TlsRedis


@dataclasses.dataclass
class Store:
    testbed: Testbed
    url: str
    server: Any = None
    requests: Callable[[], float] | None = None  # since the server's start
    pids: tuple[int, ...] = ()  # of the servers that get them
    lag_s: float = 0  # until a request is counted
    follower_period_s: float = 10  # a follower's requests repeat after this time
    options: tuple[str, ...] = ()
    env: dict[str, str] | None = None

    def cpu_ms(self) -> float:
        """CPU time of the servers and their children."""
        ticks = 0
        for path in glob.glob("/proc/[0-9]*/stat"):
            with contextlib.suppress(OSError), open(path) as file:  # it may have ended
                pid, fields = int(path.split("/")[2]), file.read().rpartition(")")[2].split()
                if pid in self.pids or int(fields[1]) in self.pids:
                    ticks += sum(map(int, fields[11:15]))
        return ticks * 1000 / os.sysconf("SC_CLK_TCK")

    def sidecar(self, *options: str, **kwargs: Any) -> Sidecar:
        return self.testbed.sidecar(*self.options, *options, store=self.url, env=self.env, **kwargs)


def sum_of_metric(connection: http.client.HTTPConnection, pattern: str, headers: dict[str, str]) -> float:
    with contextlib.closing(connection):
        connection.request("GET", "/metrics", headers=headers)
        text = connection.getresponse().read().decode()
    return sum(map(float, re.findall(rf"^{pattern}.* (\S+)$", text, re.MULTILINE)))


def redis(testbed: Testbed) -> Store:
    return Store(testbed, testbed.redis.url, testbed.redis, lambda: scripts_called(testbed.redis),
                 (testbed.redis.process.pid,))


def redis_with_tls(testbed: Testbed) -> Store:
    authority = Authority(testbed.folder + "/ca")
    server = testbed.closing(TlsRedis(testbed.folder + "/rediss", authority, authority.issue("server")))
    return Store(testbed, server.url, server, options=("--tls-ca", authority.file))


def redlock(testbed: Testbed) -> Store:
    """Counts the requests of one of three servers."""
    nodes = [testbed.closing(Redis(f"{testbed.folder}/node{i}")) for i in range(3)]
    return Store(testbed, "redlock:" + ",".join(node.url for node in nodes), nodes, lambda: scripts_called(nodes[0]),
                 (nodes[0].process.pid,))


def postgres(testbed: Testbed) -> Store:
    try:
        postgres_bin()
    except AssertionError:
        raise Skipped("PostgreSQL is not installed (package postgresql)") from None
    server = testbed.closing(Postgres(testbed.folder + "/pg", ["max_connections=600"]))
    sql = "SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = 'app'"
    return Store(testbed, server.url, server, lambda: int(server.sql(sql, database="postgres")), (server.process.pid,),
                 lag_s=10)


def local(testbed: Testbed) -> Store:
    return Store(testbed, f"local:{testbed.folder}/locks")


def etcd(testbed: Testbed) -> Store:
    need("etcd", "etcd-server")
    server = testbed.closing(Etcd(testbed.folder + "/etcd"))
    return Store(testbed, server.url, server,
                 lambda: sum_of_metric(connect(server.port, None), "grpc_server_started_total", {}),
                 (server.nodes[0].process.pid,), follower_period_s=60)


def etcd_with_tls(testbed: Testbed) -> Store:
    need("etcd", "etcd-server")
    server = testbed.closing(Etcd(testbed.folder + "/etcds", tls=True))
    return Store(testbed, server.url, server, options=("--tls-ca", server.authority.file))


def kubernetes(testbed: Testbed) -> Store:
    need("etcd", "etcd-server")
    if not has_real_server():
        raise Skipped(NO_REAL_SERVER)
    server = testbed.closing(RealKubernetes(testbed.folder + "/kubernetes"))

    def requests() -> float:
        return sum_of_metric(connect(server.port, server.client_tls), 'apiserver_request_total.*resource="leases"',
                             server.headers("GET"))
    return Store(testbed, server.url, server, requests, (server.server.process.pid, server.etcd.nodes[0].process.pid),
                 follower_period_s=60, env=server.account().env)
