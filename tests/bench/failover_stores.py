"""The replicated stores of the group `failovers`. Each detects a failure in its default time, and has its first primary
in the zone of kit/zone.py."""

import contextlib
import dataclasses
import itertools
import time
from collections.abc import Iterator

from bench.testbed import Testbed
from kit import zone
from kit.clock import boottime_ns, wait_until
from kit.daemon import Daemon
from kit.patroni import Patroni, query, url_for
from kit.pg_wire import PgError, PgWire
from kit.ports import free_port
from kit.redis_cluster import LOCKS, LOGIN, RedisCluster
from kit.redis_server import Redis
from kit.resp import Resp, RespError
from kit.sentinel import MASTER, SentinelSetup
from kit.workers import Repeater

PATIENCE_S = 120
DOWN_S = 3  # of a Redis server that restarts
NEXT_NODE_S = 12  # between two restarts; a Sentinel looks at the replicas every 10 s
PING_S = 10  # by then, the nodes of a Cluster have pinged a peer that no longer replies


class Writer(Repeater):
    """Records when one address takes writes from outside the zone."""
    sleep_s = 0.2

    def __init__(self, port: int) -> None:
        self.port = port
        self.times: list[int] = []
        super().__init__()

    def write(self) -> None:
        raise NotImplementedError

    def step(self) -> None:
        with contextlib.suppress(OSError, PgError, RespError):
            self.write()
            self.times.append(boottime_ns())


class RedisWriter(Writer):
    def write(self) -> None:
        with Resp(self.port, timeout=1) as client:
            client.call("SET", "b", 1)  # in a Cluster, this key belongs to the first master


class PostgresWriter(Writer):
    """Keeps its session on a standby, because a new one costs the server a process."""
    _session: PgWire | None = None

    def write(self) -> None:
        try:
            self._session = self._session or PgWire(self.port, "super", "postgres", timeout=2)
            self._session.ask("INSERT INTO writes DEFAULT VALUES")
        except OSError:
            self._session = None
            raise


@dataclasses.dataclass
class Setup:
    """One way for sidecars to use a store. `advised`: deploy/docs/guides/replicated-stores.md recommends it."""
    name: str
    url: str
    writers: list[Writer]
    options: tuple[str, ...] = ()
    advised: bool = True
    zone_url: str = ""  # if sidecars in the zone use another

    def writes(self) -> list[int]:
        return [at for writer in self.writers for at in writer.times]


class Store:
    setups: list[Setup]
    env: dict[str, str] = {}
    primary: list[Daemon]  # the processes of one node
    replica: list[Daemon]
    zone_ports: list[int]

    def namespaces(self) -> Iterator[str]:
        """Those whose election and locks are on the first primary."""
        return (f"n{i}" for i in itertools.count())

    def prepare_cut(self, network: zone.Zone) -> None:
        """Arranges a bad timing for a cut that follows at once."""

    def switch_over(self) -> None:
        raise NotImplementedError

    def restart_in_turn(self) -> None:
        raise NotImplementedError


class PatroniStore(Store):
    name, synchronous = "Patroni", False

    def __init__(self, testbed: Testbed) -> None:
        self._patroni = patroni = testbed.closing(
            Patroni(testbed.folder, nodes=3, first_group=zone.GROUP, synchronous=self.synchronous))
        first, second, _ = patroni.nodes
        query(first.port, "CREATE TABLE writes ()")
        proxied, *direct = (testbed.closing(PostgresWriter(server.port)) for server in (patroni, *patroni.nodes))
        zone_proxy = free_port()  # otherwise a cut would also part the leaders from their primary
        testbed.closing(patroni.start_haproxy(zone_proxy, zone.GROUP))
        hosts = url_for(*(node.port for node in patroni.nodes))
        self.setups = [Setup(f"{self.name}, HAProxy", patroni.url, [proxied], zone_url=url_for(zone_proxy)),
                       Setup(f"{self.name}, several hosts", hosts, direct, advised=self.synchronous)]
        self.primary, self.replica, self.zone_ports = [first], [second], [first.port, first.api_port]

    def switch_over(self) -> None:
        self._patroni.switch_over(*self._patroni.nodes[:2])

    def restart_in_turn(self) -> None:
        """The primary comes last, and stays the primary."""
        for node in reversed(self._patroni.nodes):
            node.restart_postgres()
            self._patroni.wait_whole()


class SynchronousPatroniStore(PatroniStore):
    """The replica that the events affect is the synchronous standby."""
    name, synchronous = "synchronous Patroni", True


class SentinelStore(Store):
    env = SentinelSetup.env

    def __init__(self, testbed: Testbed) -> None:
        # With the default failover-timeout, a split vote would cost six minutes.
        self._redis = redis = testbed.closing(SentinelSetup(testbed.folder, groups=[zone.GROUP], lines=[
            f"sentinel down-after-milliseconds {MASTER} 30000", f"sentinel failover-timeout {MASTER} 15000"]))
        writers = [testbed.closing(RedisWriter(server.port)) for server in redis.servers]
        self.setups = [Setup("Sentinel", redis.url, writers),
                       Setup("Sentinel, --redis-wait-replicas 0", redis.url, writers, ("--redis-wait-replicas", "0"),
                             advised=False)]
        self.primary, self.replica = ([redis.servers[i], redis.sentinels[i]] for i in (0, 1))
        self.zone_ports = [redis.servers[0].port, redis.sentinels[0].port]

    def switch_over(self) -> None:
        self._redis.sentinels[1].cli("SENTINEL", "FAILOVER", MASTER)
        self._redis.wait_failover(self._redis.servers[0])

    def _restart(self, i: int) -> None:
        server, sentinel = self._redis.servers[i], self._redis.sentinels[i]
        server.stop()
        sentinel.stop()
        time.sleep(DOWN_S)
        sentinel.start()
        self._redis.start_as_replica(server)

    def restart_in_turn(self) -> None:
        for i in (2, 1):
            self._restart(i)
            time.sleep(NEXT_NODE_S)
        self.switch_over()
        self._restart(0)


class ClusterStore(Store):
    """Three masters with a replica each. All events affect the first pair."""
    env = LOGIN

    def __init__(self, testbed: Testbed) -> None:
        groups = iter([zone.GROUP])
        self._cluster = cluster = testbed.closing(RedisCluster(
            testbed.folder, replicas=1, node_timeout_ms=15_000,
            start=lambda folder, options: Redis(folder, options, group=next(groups, None))))
        self._old, self._new = cluster.nodes[0], cluster.replica_of(cluster.nodes[0])
        writers = [testbed.closing(RedisWriter(node.port)) for node in cluster.nodes[::3]]  # the first shard
        self.setups = [Setup("Cluster", cluster.url, writers)]
        self.primary, self.replica, self.zone_ports = [self._old], [self._new], [self._old.port]

    def namespaces(self) -> Iterator[str]:
        owner = self._cluster.owner
        return (name for name in super().namespaces() if owner("a", name) is owner(LOCKS, name) is self._old)

    def switch_over(self) -> None:
        self._new.cli("CLUSTER", "FAILOVER")
        wait_until(lambda: self._old.cli("ROLE")[0] == "slave", PATIENCE_S, "the master is demoted", poll=0.2)

    def _restart(self, node: Redis) -> None:
        node.stop()
        time.sleep(DOWN_S)
        node.start()
        self._cluster.wait_whole()

    def restart_in_turn(self) -> None:
        self._restart(self._new)
        time.sleep(NEXT_NODE_S)
        self.switch_over()
        self._restart(self._old)

    def prepare_cut(self, network: zone.Zone) -> None:
        """A node's timeout starts with its first unanswered ping. The pings to the master get lost first, so it
        notices the cut last."""
        network.cut_port(int(self._old.cli("CONFIG", "GET", "cluster-port")[1]))
        time.sleep(PING_S)


STORES = {"patroni": PatroniStore, "synchronous": SynchronousPatroniStore, "sentinel": SentinelStore,
          "cluster": ClusterStore}
