"""The faults of a Redis Cluster. Each one leaves it whole."""

import pathlib
import typing

from chaos.faults import kind
from kit.clock import S, boottime_ns, wait_until
from kit.redis_cluster import LOCKS, PATIENCE_S, RedisCluster
from kit.redis_server import Redis

if typing.TYPE_CHECKING:
    from chaos.schedule import Fault

ONLY = ("cluster",)
FAILOVER_S = 40


def _cluster(fault: "Fault") -> RedisCluster:
    cluster: RedisCluster = fault.testbed.cluster
    cluster.wait_whole()
    return cluster


def _wait_promoted(fault: "Fault", replica: Redis) -> None:
    end = boottime_ns() + FAILOVER_S * S
    while replica.cli("ROLE")[0] != "master" and not fault.cancelled():
        if boottime_ns() > end:
            fault.no_effect()
            return
        fault.wait(0.05)


def _start_empty(node: Redis) -> None:
    """With keys of a slot that has left since its last snapshot, Redis would wait for an operator."""
    pathlib.Path(node.folder, "dump.rdb").unlink(missing_ok=True)
    node.start()


def _replace(fault: "Fault", master: Redis, stop: typing.Callable[[], None]) -> None:
    """The master returns only after a restart, with which it learns of its successor before it serves."""
    cluster = fault.testbed.cluster
    replica = cluster.replica_of(master)
    stop()
    _wait_promoted(fault, replica)
    fault.wait(fault.seconds / 2)
    master.kill()
    _start_empty(master)
    cluster.wait_whole()


@kind("master of the slot killed", "server", ONLY, weight=2)
def _(fault: "Fault") -> None:
    master = _cluster(fault).owner(fault.testbed.subject(fault.rng))
    _replace(fault, master, master.kill)


@kind("master of the slot frozen", "server", ONLY, weight=2)
def _(fault: "Fault") -> None:
    master = _cluster(fault).owner(fault.testbed.subject(fault.rng))
    _replace(fault, master, master.freeze)


@kind("node restarted", "server", ONLY, weight=2)
def _(fault: "Fault") -> None:
    """A master that is not replaced meanwhile returns without its data."""
    cluster = _cluster(fault)
    node = fault.rng.choice(cluster.nodes)
    node.kill()
    fault.wait(fault.seconds / 2)
    _start_empty(node)
    cluster.wait_whole()


@kind("planned failover", "server", ONLY, weight=2)
def _(fault: "Fault") -> None:
    cluster = _cluster(fault)
    replica = cluster.replica_of(cluster.owner(fault.testbed.subject(fault.rng)))
    replica.cli("CLUSTER", "FAILOVER")
    _wait_promoted(fault, replica)
    cluster.wait_whole()


@kind("slot migrated", "server", ONLY, weight=8)
def _(fault: "Fault") -> None:
    """Stops in each state on the way."""
    cluster = _cluster(fault)
    subject = fault.testbed.subject(fault.rng)
    source = cluster.owner(subject)
    migration = cluster.migration(subject, fault.rng.choice([m for m in cluster.masters() if m is not source]))
    for key in fault.rng.sample(("lease", "record", "jobs"), 3):
        fault.wait(fault.seconds / 4 * fault.rng.choice((0, 1, 1)))
        if subject != LOCKS:  # its only key moves at the end
            migration.move(key)
    fault.wait(fault.seconds / 4)
    migration.finish()
    wait_until(lambda: cluster.owner(subject) is migration.target, PATIENCE_S, "the slot has moved")
    cluster.wait_whole()
