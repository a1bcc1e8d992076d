"""Compares this build with the previous release. Both have the default settings, and use the same servers.

A *turn* is a piece of work for one sidecar, such as a lock and its release. It returns when the store has all of it.
"""

import contextlib
import dataclasses
import os
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from bench import stores
from bench.figures import Row, Skipped, at_most, median, number, ratios
from bench.testbed import DYNAMIC, Testbed, cpu_ns
from kit.builds import OLD, UNOPTIMIZED
from kit.monitor import Monitor
from kit.redis_cluster import RedisCluster
from kit.redis_server import Redis
from kit.sentinel import MASTER, SentinelSetup
from kit.sidecar import Sidecar

ROUND_S = 0.1
COUNTED_TURNS = 200
SETTLE_S = 0.001  # for what a sidecar still does after its reply
SLOWER_MAX = 1.1
NAMESPACES = ("next", "last")  # equally long, so that the requests are too

Turn = Callable[[], None]


@dataclasses.dataclass
class Servers:
    url: str
    masters: Sequence[Redis]
    others: Sequence[Redis] = ()


def single(testbed: Testbed) -> Servers:
    return Servers(testbed.redis.url, [testbed.redis])


def under_sentinel(testbed: Testbed) -> Servers:
    """Two replicas and three Sentinels, with Redis' default timeout."""
    setup = testbed.closing(SentinelSetup(testbed.folder, lines=[f"sentinel down-after-milliseconds {MASTER} 30000"]))
    return Servers(setup.url, setup.servers[:1], [*setup.servers[1:], *setup.sentinels])


def in_cluster(testbed: Testbed) -> Servers:
    """Three masters with a replica each, and Redis' default timeout."""
    cluster = testbed.closing(RedisCluster(testbed.folder, node_timeout_ms=15_000))
    masters = cluster.masters()
    return Servers(cluster.url, masters, [node for node in cluster.nodes if node not in masters])


def postgres(testbed: Testbed) -> Servers:
    """Without fsync, whose time would hide a difference."""
    return Servers(stores.postgres(testbed).url, [])


REDIS_SETUPS = {"on a single Redis": single, "under Sentinel": under_sentinel, "in a Cluster": in_cluster}
SETUPS = {**REDIS_SETUPS, "on PostgreSQL": postgres}


def _turn_us(turn: Turn) -> float:
    """The mean of one round."""
    start, count = time.perf_counter(), 0
    while (took := time.perf_counter() - start) < ROUND_S or count == 0:
        turn()
        count += 1
    return took * 1e6 / count


class Pair:
    """`sidecars` has one of this build, and then one of the previous release. Give the turns in the same order.
    Both programs use shared libraries, because the previous release has no static build here."""

    def __init__(self, testbed: Testbed, where: str, *options: str, **ports: str) -> None:
        self.testbed, self.where = testbed, where
        self.servers = SETUPS[where](testbed)
        self.sidecars: list[Sidecar] = [
            testbed.sidecar("--namespace", namespace, *options, store=self.servers.url, binary=binary, **ports)
            for namespace, binary in zip(NAMESPACES, (DYNAMIC, OLD.gavel))]

    def _requests(self, turn: Turn, namespace: str) -> float:
        """Counts all commands on the connections that use this namespace. The rounding drops the lease's renewals."""
        with contextlib.ExitStack() as stack:
            monitors = [stack.enter_context(contextlib.closing(Monitor(master))) for master in self.servers.masters]
            for _ in range(COUNTED_TURNS):
                turn()
            for monitor in monitors:
                monitor.catch_up()
        sent = [command for monitor in monitors for command in monitor.commands if not command.in_script]
        clients = {command.client for command in sent if "gavel:{" + namespace in command.rest}
        return round(sum(command.client in clients for command in sent) / COUNTED_TURNS, 1)

    def requests_row(self, what: str, turns: Sequence[Turn]) -> Row:
        new, old = (self._requests(turn, namespace) for turn, namespace in zip(turns, NAMESPACES, strict=True))
        return at_most(f"requests for {what}, {self.where}", number(new), f"{number(old)}, {OLD.version}", new / old, 1)

    def time_row(self, what: str, turns: Sequence[Turn]) -> Row:
        """The two alternate in short rounds, and in going first, so that other load on the machine hits both alike."""
        times: tuple[list[float], list[float]] = [], []
        processes = [server.process for server in (*self.servers.masters, *self.servers.others)]
        with self.testbed.pinned(*self.sidecars, *processes):
            for i in range(self.testbed.rounds(60, 5)):
                for side in (i % 2, 1 - i % 2):
                    times[side].append(_turn_us(turns[side]))
        return self._row(f"time for {what}", *times)

    def step_rows(self, what: str, turns: Sequence[Callable[[], float]]) -> Iterator[Row]:
        """For one step of a turn, whose time in µs the turn returns. The two alternate in single turns. The sidecar's
        CPU time is that of the whole turn, and depends less on other load."""
        times: tuple[list[float], list[float]] = [], []
        cpu: tuple[list[float], list[float]] = [], []
        for i in range(self.testbed.rounds(1000, 100)):
            for side in (i % 2, 1 - i % 2):
                before_ns = cpu_ns(self.sidecars[side].pid)
                times[side].append(turns[side]())
                time.sleep(SETTLE_S)
                cpu[side].append((cpu_ns(self.sidecars[side].pid) - before_ns) / 1000)
        yield self._row(f"time for {what}", *times)
        yield self._row(f"the sidecar's CPU time for {what}, with its end", *cpu)

    def _row(self, what: str, new: list[float], old: list[float]) -> Row:
        return at_most(f"{what}, {self.where}", f"{number(median(new))} µs",
                       f"{number(median(old))} µs, {OLD.version}", median(ratios(new, old)), SLOWER_MAX)


def require_old() -> None:
    if OLD.folder == UNOPTIMIZED or not os.path.exists(OLD.gavel):
        raise Skipped("GAVEL_OLD_BIN names no optimized build; see tests/setup/build_old.sh --optimized")


def pairs(testbed: Testbed, setups: Iterable[str] = REDIS_SETUPS, *options: str, **ports: str) -> Iterator[Pair]:
    """One for each setup. Its servers stop before the next ones start."""
    require_old()
    for where in setups:
        with Testbed(testbed.quick) as own:
            yield Pair(own, where, *options, **ports)
