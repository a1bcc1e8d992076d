"""Cuts off the zone of a Redis master: the master, its Sentinel if there is one, and a pod. The others promote a
replica, while that pod still reaches the old master. No violation is excused, even if the zone's servers freeze,
which gavel's promises don't cover.

A restart of those servers can leave two leaders. So a cut has a round of its own, whose other faults hit only pods.
"""

import contextlib
import typing
from collections.abc import Callable, Sequence

from chaos.faults import Kind
from kit.clock import S, boottime_ns, wait_until
from kit.redis_server import Redis

if typing.TYPE_CHECKING:
    from chaos.schedule import Fault

NAME = "master's zone cut off"
ROUND_S = {"sentinel": 12, "cluster": 18}  # so that the other faults also meet the failover
FAILOVER_S = 40
CLOSED_S = 10  # a new master grants no locks for this long


def _is_master(server: Redis) -> bool:
    return bool(server.cli("ROLE")[0] == "master")


def _follows(replica: Redis, master: Redis) -> bool:
    with contextlib.suppress(OSError):  # a Sentinel closes the connections of a server that it reconfigures
        return bool(replica.cli("ROLE")[2:4] == [master.port, "connected"])
    return False


def _wait_for(fault: "Fault", condition: Callable[[], bool]) -> bool:
    end = boottime_ns() + FAILOVER_S * S
    while not (holds := condition()) and boottime_ns() < end and not fault.cancelled():
        fault.wait(0.1)
    return holds


def _other_pod_leads(fault: "Fault", since: int) -> bool:
    latest = fault.rounds.history.leader(since)
    return latest is not None and latest[0] != fault.pod.name


def _cut(fault: "Fault", host: int, servers: Sequence[Redis], is_replaced: Callable[[], bool]) -> None:
    """Lasts until a pod on the other side has led for a while. In half of the cuts, the zone's servers are also frozen
    until the failover, so that their own timeouts start too late."""
    testbed = fault.testbed
    frozen = fault.rng.choice(((), servers))
    testbed.hosts.cut(host, testbed.first_pod + fault.pod.number)
    for server in frozen:
        server.freeze()
    replaced = _wait_for(fault, is_replaced)
    for server in frozen:
        server.thaw()
    since = boottime_ns()
    if replaced and _wait_for(fault, lambda: _other_pod_leads(fault, since)):
        fault.wait(fault.seconds + CLOSED_S * testbed.locks)
    else:
        fault.no_effect()
    testbed.hosts.heal()


def _under_sentinel(fault: "Fault") -> None:
    testbed, setup = fault.testbed, fault.testbed.sentinel_setup
    wait_until(lambda: all(_follows(replica, testbed.master()) for replica in testbed.replicas()), 60,
               "the replicas follow the master")
    testbed.wait_failover_ended()
    old = testbed.cut_off = testbed.master()
    host = setup.servers.index(old)
    _cut(fault, host, [old, setup.sentinels[host]], lambda: testbed.master() is not old)
    testbed.settle()
    fault.wait(fault.rng.uniform(0, 2))
    new = testbed.master()
    if new is not old:
        with contextlib.suppress(OSError):
            old.cli("REPLICAOF", testbed.host, new.port)  # the Sentinels would take another 10 s
        wait_until(lambda: _follows(old, testbed.master()), 60, "the old master is a replica")
    testbed.cut_off = None


def _in_cluster(fault: "Fault") -> None:
    cluster = fault.testbed.cluster
    cluster.wait_whole()
    old = cluster.owner(fault.testbed.subject(fault.rng))
    replica = cluster.replica_of(old)
    _cut(fault, cluster.nodes.index(old), [old], lambda: _is_master(replica))
    cluster.wait_whole()


KINDS = {store: Kind(NAME, "server", (store,), inject)
         for store, inject in (("sentinel", _under_sentinel), ("cluster", _in_cluster))}
