"""Sentinels as Kubernetes operators run them: behind one DNS name, with a new address after each eviction, and with a
placeholder for the master at their start."""

import itertools
from typing import Any

import pytest

from e2e.support.faults import pause
from e2e.support.redis_zones import PATIENCE_S, role_of
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.locker import Locker
from kit.nameshim import NameShim
from kit.ports import free_port
from kit.redis_server import Redis
from kit.resp import Resp
from kit.sentinel import MASTER, Sentinel, SentinelSetup
from kit.sidecar import Sidecar

HELLO_S = 5  # for how long a Sentinel's hello counts
pytestmark = pytest.mark.long


class SentinelAt(Sentinel):
    """Listens only at its own address, so that all Sentinels can have the same port."""

    def __init__(self, folder: str, master: Redis, address: str, port: int) -> None:
        self.address = address
        super().__init__(folder, master.port, 2, port=port, lines=[
            f"bind {address}", f"sentinel announce-ip {address}", f"sentinel down-after-milliseconds {MASTER} 30000"])

    def cli(self, *args: object) -> Any:
        with Resp(self.port, host=self.address) as resp:
            return resp.call(*args)


def test_one_name_stands_for_sentinels_whose_addresses_change(folder: str, closing: Closing) -> None:
    """Two pods are evicted twice, one at a time. The oldest Sentinel then lists four dead peers and four dead replicas,
    so it backs no master. The younger ones do."""
    master, port = closing(Redis(f"{folder}/master", ["--repl-diskless-sync-delay", "0"])), free_port()
    addresses = (f"127.0.0.{number}" for number in itertools.count(2))
    oldest = closing(SentinelAt(f"{folder}/oldest", master, next(addresses), port))
    pods: list[tuple[Redis, SentinelAt]] = []
    names = NameShim(folder)

    def add_pod(count: int) -> None:
        """`count` includes the evicted ones."""
        replica = closing(Redis(f"{folder}/replica-{count}", ["--replicaof", "127.0.0.1", str(master.port)]))
        pods.append((replica, closing(SentinelAt(f"{folder}/sentinel-{count}", master, next(addresses), port))))
        names.resolve_to(oldest.address, *(sentinel.address for _, sentinel in pods))
        wait_until(lambda: "connected" in role_of(replica) and all(
            int(oldest.details()[field]) == count for field in ("num-slaves", "num-other-sentinels")),
            PATIENCE_S, "the oldest Sentinel knows the new pod", poll=0.2)

    add_pod(1)
    add_pod(2)
    a = closing(Sidecar(folder, f"redis+sentinel://redis.test:{port}/{MASTER}", env=names.env))
    a.wait_leader(PATIENCE_S)
    for count in range(3, 7):
        for process in pods.pop(0):
            process.stop()
        add_pod(count)
    pause(HELLO_S)  # the oldest Sentinel's last backing ends

    closing(Locker(a.socket_path)).lock("orders")
    a.wait_leader(PATIENCE_S)


def test_a_new_sentinel_still_names_localhost(folder: str, closing: Closing) -> None:
    """It finds nothing there, but the sidecar's pod has a cache on that port. The other Sentinel also names 127.0.0.1,
    and is right."""
    setup = closing(SentinelSetup(folder, replicas=0, sentinels=1))
    cache = closing(Redis(f"{folder}/cache"))
    setup.add_users(cache)
    # With an IPv6 source address, all of its connections to the cache fail at once, as on another host.
    stray = closing(Sentinel(f"{folder}/stray", cache.port, 2, ["bind-source-addr ::1"]))
    assert "disconnected" in stray.details()["flags"]
    env = {**setup.env, **NameShim(folder, "127.0.0.1").env}
    url = f"redis+sentinel://redis.test:{stray.port},redis.test:{setup.sentinels[0].port}/{MASTER}"

    closing(Sidecar(folder, url, env=env)).wait_leader(PATIENCE_S)
    assert cache.cli("KEYS", "*") == []
    assert setup.master().lease() is not None
