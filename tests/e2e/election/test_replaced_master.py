"""A master can freeze, be replaced, and thaw with its identity and its records. Its old leader can't tell that from
a stall. So on a server that has had a replica, it must wait the whole time before it leads there again. That usually
lasts until the old master is demoted."""

from collections.abc import Callable

from e2e.support.replicas import Closing
from e2e.support.takeovers import wait_lost, wait_status
from kit.clock import MS, boottime_ns, wait_until
from kit.postgres_server import Postgres, standby_of
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sidecar import Sidecar

TTL_MS = 1500
OPTIONS = ("--ttl", f"{TTL_MS}ms", "--valid-for", "200ms")  # its own last yes is long over when the master thaws


def check_whole_wait(pod: Sidecar, relay: Relay, promote: Callable[[], object], is_free: Callable[[], bool]) -> None:
    """Only the relay freezes, so that the test can see the lease end on the old master."""
    pod.wait_leader(60)
    wait_status(pod, state="leader", warning="store-replicated-async")
    token = pod.wait_leader(60).token
    relay.freeze()
    promote()
    wait_lost(pod, "deadline")
    wait_until(is_free, 30, "the lease has ended on the old master")
    thawed = boottime_ns()
    relay.thaw()
    check = pod.wait_leader(60)
    assert check.token > token
    assert check.receive - thawed >= TTL_MS * MS, pod.log()


def test_redis(redis: Redis, replica: Redis, relay: Relay, start: Callable[..., Sidecar]) -> None:
    pod = start("pod-a", *OPTIONS, store=relay.url)
    check_whole_wait(pod, relay, lambda: replica.cli("REPLICAOF", "NO", "ONE"), lambda: redis.lease() is None)


def test_postgres(postgres: Postgres, folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
    standby = closing(standby_of(postgres, folder + "/standby"))
    relay = closing(Relay(postgres.port))
    pod = start("pod-a", *OPTIONS, store=f"postgres://app@127.0.0.1:{relay.port}/app")
    check_whole_wait(pod, relay, standby.promote, lambda: not postgres.locks())
