"""An outage of a Redis or PostgreSQL without replicas costs little more than its own length."""

import json
from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing, wait_renewed
from e2e.support.takeovers import wait_lost, wait_status
from kit.application import Application
from kit.clock import MS, boottime_ns, wait_until
from kit.postgres_server import Postgres, standby_of
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sampler import Sampler
from kit.sidecar import Sidecar
from kit.violation import has_risen, in_time

TTL_MS = 3000
OPTIONS = ("--ttl", f"{TTL_MS}ms", "--margin", "1s", "--valid-for", "200ms")


class Rig:
    """The leader pod-a, whose store is behind `relay`."""

    def __init__(self, server: Redis | Postgres, closing: Closing, start: Callable[..., Sidecar]) -> None:
        self.server, self._start = server, start
        self.relay: Relay = closing(Relay(server.port))
        self.leader = self.add("pod-a")
        self.token = self.leader.wait_leader(30).token

    def add(self, name: str) -> Sidecar:
        url = self.relay.url if isinstance(self.server, Redis) else f"postgres://app@127.0.0.1:{self.relay.port}/app"
        return self._start(name, *OPTIONS, store=url)

    def miss_deadline(self) -> None:
        self.relay.freeze()
        wait_lost(self.leader, "deadline")

    def lose_lock(self) -> None:
        self.miss_deadline()
        server = self.server
        wait_until(lambda: not (server.lease() if isinstance(server, Redis) else server.locks()), 30, "the lock ends")

    def thaw(self) -> tuple[int, float]:
        """Returns the leader's next token, and how many milliseconds it took."""
        thawed = boottime_ns()
        self.relay.thaw()
        check = self.leader.wait_leader(30)
        return check.token, (check.receive - thawed) / MS


@pytest.fixture(params=["redis", "postgres"])
def rig(request: pytest.FixtureRequest, closing: Closing, start: Callable[..., Sidecar]) -> Rig:
    return Rig(request.getfixturevalue(request.param), closing, start)


def test_outage_that_ends_within_the_margin_keeps_the_token(rig: Rig) -> None:
    rig.miss_deadline()
    in_time(rig.thaw()[0] == rig.token, rig.leader.log())


def test_attached_application_goes_on_with_a_new_token(rig: Rig, closing: Closing) -> None:
    application = closing(Application(rig.leader))
    application.wait_leader()
    rig.miss_deadline()
    token, _ = rig.thaw()
    assert token > rig.token
    wait_until(lambda: any(change["token"] == token and change["previous_lease"] == "comeback"
                           for change in json.loads(rig.leader.ask("history"))["history"]))


def test_leader_goes_first_after_a_long_outage(rig: Rig, closing: Closing) -> None:
    follower = rig.add("pod-b")
    wait_until(lambda: follower.status()["holder"] == "pod-a", 30)
    sampler = closing(Sampler([rig.leader, follower], ways=("socket",), every_ms=10))
    rig.lose_lock()
    token, took_ms = rig.thaw()
    sampler.stop()
    assert has_risen(token, rig.token)
    in_time(took_ms < TTL_MS / 2, rig.leader.log())


def test_restored_record_brings_back_the_whole_wait(rig: Rig) -> None:
    """Another replica may have led since the copy was made."""
    server = rig.server
    if isinstance(server, Redis):
        end = server.record()["end"]
        wait_renewed(rig.leader)
        rig.lose_lock()
        server.cli("HSET", server.record_key("a"), "end", end)
    else:
        rig.lose_lock()
        server.sql("UPDATE gavel_election SET token = token")
    assert rig.thaw()[1] >= TTL_MS


@pytest.mark.quick
def test_standby_that_has_left_brings_back_the_whole_wait(postgres: Postgres, folder: str, closing: Closing,
                                                          start: Callable[..., Sidecar]) -> None:
    """It may have been promoted, and have had a leader since."""
    standby = closing(standby_of(postgres, folder + "/standby"))
    rig = Rig(postgres, closing, start)
    wait_status(rig.leader, failover_safety="asynchronous")
    standby.stop()
    wait_status(rig.leader, failover_safety="none")
    rig.lose_lock()
    assert rig.thaw()[1] >= TTL_MS
