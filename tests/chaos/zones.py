"""Chooses the servers of one machine in a replicated Redis, and puts the store back in order afterwards."""

import contextlib
import dataclasses
import typing
from collections.abc import Callable, Iterator, Sequence

from kit.clock import wait_until
from kit.redis_server import Redis

if typing.TYPE_CHECKING:
    from chaos.schedule import Fault


@dataclasses.dataclass(frozen=True)
class Zone:
    host: int
    servers: Sequence[Redis]
    is_replaced: Callable[[], bool]  # the master
    is_needed: bool = False          # without it, --redis-wait-replicas or the sidecars' vote stops all work
    has_pod: bool = True


def follows(replica: Redis, master: Redis) -> bool:
    with contextlib.suppress(OSError):  # a Sentinel closes the connections of a server that it reconfigures
        return bool(replica.cli("ROLE")[2:4] == [master.port, "connected"])
    return False


@contextlib.contextmanager
def _under_sentinel(fault: "Fault", of_master: bool) -> Iterator[Zone]:
    testbed, setup = fault.testbed, fault.testbed.sentinel_setup
    wait_until(lambda: all(follows(replica, testbed.master()) for replica in testbed.replicas()), 60,
               "the replicas follow the master")
    testbed.wait_failover_ended()
    old = testbed.master()
    server = old if of_master else fault.rng.choice(testbed.replicas())
    host = setup.servers.index(server)
    testbed.cut_off = old if of_master else None
    yield Zone(host, [server, setup.sentinels[host]], lambda: testbed.master() is not old)
    testbed.settle()
    fault.wait(fault.rng.uniform(0, 2))
    new = testbed.master()
    if new is not old:
        with contextlib.suppress(OSError):
            old.cli("REPLICAOF", testbed.host, new.port)  # the Sentinels would take another 10 s
        wait_until(lambda: follows(old, testbed.master()), 60, "the old master is a replica")
    testbed.cut_off = None


@contextlib.contextmanager
def _in_cluster(fault: "Fault", of_master: bool) -> Iterator[Zone]:
    cluster = fault.testbed.cluster
    cluster.wait_whole()
    old = cluster.owner(fault.testbed.subject(fault.rng))
    replica = cluster.replica_of(old)
    server = old if of_master else replica
    yield Zone(cluster.nodes.index(server), [server], lambda: replica.cli("ROLE")[0] == "master",
               is_needed=fault.testbed.wait_replicas > 0)
    cluster.wait_whole()


ZONES = {"sentinel": _under_sentinel, "cluster": _in_cluster}
