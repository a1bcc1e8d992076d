"""A smart shutdown lets open sessions go on. It ends the lead only where a standby may have replaced the server."""

import signal
from collections.abc import Callable

import pytest

from e2e.store.postgres.test_postgres_commits import TRANSACTION, url_of, wait_renewals
from e2e.support.replicas import Closing
from e2e.support.takeovers import wait_log, wait_status
from kit.clock import wait_stopped
from kit.locker import Locker
from kit.postgres_server import Postgres, standby_of
from kit.sidecar import Sidecar

Start = Callable[..., Sidecar]
TTL = ("--ttl", "3s")
RENEWALS_PER_LOGIN = 7  # a login is due every 5 s


@pytest.fixture
def cluster(folder: str, closing: Closing) -> tuple[Postgres, Postgres]:
    """A primary and its asynchronous standby."""
    primary = closing(Postgres(folder + "/old", ["wal_keep_size=64MB"]))
    return primary, closing(standby_of(primary, folder + "/new"))


@pytest.mark.parametrize("lock", [(), TRANSACTION], ids=["session", "transaction"])
def test_a_primary_that_has_lost_its_standby_is_left_when_it_shuts_down(
        start: Start, cluster: tuple[Postgres, Postgres], closing: Closing, lock: tuple[str, ...]) -> None:
    """This is how CloudNativePG ends an isolated primary."""
    primary, standby = cluster
    pod = start("pod-a", *TTL, *lock, store=primary.url)
    token = pod.wait_leader(60).token
    assert closing(Locker(pod.socket_path)).lock("x").token
    wait_status(pod, failover_safety="asynchronous")
    standby.stop()
    wait_renewals(pod, 3)
    assert pod.check().token == token
    primary.process.send_signal(signal.SIGTERM)
    wait_stopped(lambda: not pod.leads(), 15)
    wait_log(pod, "has lost a standby and is shutting down")
    wait_stopped(lambda: primary.process.poll() is not None, 15, "the session of the lock")


@pytest.mark.parametrize("story", ["the standby is back", "a drill"])
def test_other_smart_shutdowns_leave_the_leader_alone(start: Start, cluster: tuple[Postgres, Postgres],
                                                      story: str) -> None:
    """In the drill, a sidecar that left would lead on the promoted standby, beside those that stay."""
    primary, standby = cluster
    url = url_of(primary.port, standby.port) if story == "a drill" else primary.url
    pod = start("pod-a", *TTL, store=url)
    token = pod.wait_leader(60).token
    wait_status(pod, failover_safety="asynchronous")
    if story == "a drill":
        standby.promote()
        wait_status(pod, failover_safety="none")
    else:
        standby.stop()
        wait_status(pod, failover_safety="none")
        standby.start()
        wait_status(pod, failover_safety="asynchronous")
    primary.process.send_signal(signal.SIGTERM)
    wait_renewals(pod, RENEWALS_PER_LOGIN)
    assert pod.check().token == token
