"""Replicated Redis in three zones. The election's master begins in zone 0, and its first replica in zone 1."""

import contextlib
import pathlib
from collections.abc import Callable, Sequence

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.redis_cluster import LOCKS, LOGIN, RedisCluster, in_groups
from kit.redis_server import Redis
from kit.relay import Relay
from kit.resp import RespError
from kit.sentinel import MASTER, SentinelSetup

PATIENCE_S = 60


def role_of(server: Redis) -> list[object]:
    """Empty while the server is down or loads its data. A Sentinel also closes connections when it changes a role."""
    with contextlib.suppress(OSError, RespError):
        return list(server.cli("ROLE"))
    return []


class Zones:
    """`groups` has the Unix group of each zone, if they are to be cut apart."""
    env: dict[str, str] = {}
    servers: list[Redis]  # by zone

    def url(self, zone: int) -> str:
        raise NotImplementedError

    def pod(self, zone: int) -> list[Redis]:
        return [self.servers[zone]]

    def wait_replaced(self, old: Redis) -> None:
        wait_until(lambda: any(role_of(server)[:1] == ["master"] for server in self.servers if server is not old),
                   PATIENCE_S, "a replica is promoted", poll=0.1)

    def master(self) -> Redis:
        return next(server for server in self.servers if role_of(server)[:1] == ["master"])

    def start_replica(self, replica: Redis) -> None:
        replica.start()

    def wait_in_step(self, replica: Redis) -> None:
        wait_until(lambda: "connected" in role_of(replica), PATIENCE_S, "the replica is in step", poll=0.1)

    def restart_empty(self, replica: Redis) -> None:
        """It then needs a full copy."""
        replica.kill()
        pathlib.Path(replica.folder, "dump.rdb").unlink(missing_ok=True)
        self.start_replica(replica)


class UnderSentinel(Zones):
    """Each zone has a Sentinel, which replaces a master as soon as gavel's promise allows."""
    env = SentinelSetup.env

    def __init__(self, folder: str, closing: Closing, groups: Sequence[int] = (), replicas: int = 2) -> None:
        self.setup = closing(SentinelSetup(folder, replicas, groups=groups, lines=[
            f"sentinel down-after-milliseconds {MASTER} 5000", f"sentinel failover-timeout {MASTER} 10000"]))
        self.servers, self.sentinels = self.setup.servers, self.setup.sentinels

    def url(self, zone: int) -> str:
        """A sidecar asks the Sentinel of its own zone first, which in a cut goes on naming the old master."""
        hosts = [f"127.0.0.1:{sentinel.port}" for sentinel in self.sentinels]
        return f"redis+sentinel://{','.join(hosts[zone:] + hosts[:zone])}/{MASTER}"

    def pod(self, zone: int) -> list[Redis]:
        return [self.servers[zone], self.sentinels[zone]]

    def start_replica(self, replica: Redis) -> None:
        replica.options += ["--replicaof", "127.0.0.1", str(self.master().port)]
        replica.start()
        self.setup.add_users(replica)


class InCluster(Zones):
    """Three masters with a replica each. One of them has both the election and the locks."""
    env = LOGIN

    def __init__(self, folder: str, closing: Closing, groups: Sequence[int] = ()) -> None:
        self.cluster = closing(RedisCluster(folder, node_timeout_ms=10_000, start=in_groups(
            [*groups[:3], *groups[1:3], *groups[:1]])))
        master = self.cluster.nodes[0]
        for subject in ("a", LOCKS):
            if self.cluster.owner(subject) is not master:
                self.cluster.migration(subject, master).finish()
        self.cluster.wait_whole()
        self.servers = [master, self.cluster.replica_of(master)]

    def url(self, zone: int) -> str:
        return str(self.cluster.nodes[zone].url)


class BehindAddress(Zones):
    """The test plays the provider. Zone 0 has an address of its own, which can't be moved while it is cut off."""

    def __init__(self, folder: str, closing: Closing, groups: Sequence[int] = (), replicas: int = 2) -> None:
        self.servers = []
        for zone in range(1 + replicas):
            follows = ["--replicaof", "127.0.0.1", str(self.servers[0].port)] if zone else []
            self.servers.append(closing(Redis(f"{folder}/redis-{zone}", ["--repl-diskless-sync-delay", "0", *follows],
                                              group=groups[zone] if groups else None)))
        for replica in self.servers[1:]:
            self.wait_in_step(replica)
        self.zone_address, self.address = (closing(Relay(self.servers[0].port)) for _ in range(2))

    def url(self, zone: int) -> str:
        return str((self.address if zone else self.zone_address).url)

    def promote(self) -> None:
        """Takes the replica that has the most data, as a provider would."""
        *others, new = sorted(self.servers[1:], key=lambda replica: int(
            replica.cli("INFO", "replication").split("slave_repl_offset:")[1].split()[0]))
        new.cli("REPLICAOF", "NO", "ONE")
        for other in others:
            other.cli("REPLICAOF", "127.0.0.1", new.port)
        self.address.reappear(new.port)


SETUPS: dict[str, Callable[..., Zones]] = {
    "sentinel": UnderSentinel, "sentinel-pair": lambda *args: UnderSentinel(*args, replicas=1),
    "cluster": InCluster,
    "address": BehindAddress, "address-pair": lambda *args: BehindAddress(*args, replicas=1)}
