"""Replication and failover without acknowledgements. Once the old master is gone, there are never
two leaders. While it still answers, only tokens tell them apart, and the status warns about
this."""

import pytest

from e2e.support.takeovers import (first_wait, latest_token, wait_lost, wait_settled, wait_status, wait_takeover)
from kit.clock import MS, S, boottime_ns, wait_until
from kit.clockshim import ClockShim
from kit.redis_server import Redis

TTL = ("--ttl", "1s")
TTL_NS = 1 * S


def test_failover_to_a_replica_that_never_received_the_lock(redis, replica, link, relay, start,
                                                            sample):
    """The leader loses its lock at the next renewal, not at its deadline. The next one waits until
    the old lease has ended, and gets a higher token."""
    link.freeze()
    a = start("pod-a", *TTL, store=relay.url)
    a.wait_leader()
    b = start("pod-b", *TTL, store=relay.url)
    b.wait_state("follower")
    sampler = sample([a, b])
    sampler.wait_for_leader(0)
    redis.kill()
    link.sever()
    replica.cli("REPLICAOF", "NO", "ONE")
    assert replica.lease() is None and replica.record() == {}
    first, since = latest_token(sampler), boottime_ns()
    relay.switch(replica.port)
    wait_lost(a, "renewal-refused")
    taken = wait_takeover(sampler, first)
    assert taken.receive - since >= TTL_NS
    assert "no full record" in first_wait([a, b], first)
    wait_settled([a, b])
    sampler.stop()


def test_two_masters_after_a_partition(redis, replica, link, start):
    """The old master does not show that another one was promoted, so its leader keeps leading. The
    status warns about this, and the new leader has a higher token."""
    a = start("pod-a", *TTL)
    first = a.wait_leader()
    wait_status(a, state="leader", warning="store-replicated-async")
    wait_until(lambda: replica.lease() == redis.lease(), 5)
    link.freeze()
    replica.cli("REPLICAOF", "NO", "ONE")
    b = start("pod-b", *TTL, store=replica.url)
    second = b.wait_leader()
    assert second.token > first.token
    assert "another server" in first_wait([b], first.token)
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > TTL_NS / 2)
    assert a.wait_leader(1).token == first.token and b.wait_leader(1).token == second.token
    wait_status(a, state="leader", warning="store-replicated-async")
    assert a.status()["lock_space"] != b.status()["lock_space"]
    # When the partition ends, the old leader stops leading.
    link.sever()
    redis.cli("REPLICAOF", "127.0.0.1", replica.port)
    wait_status(a, leader=False, token=None, reason="store-refused", detail="not a master")
    assert not a.leads() and b.wait_leader(1).token == second.token
    assert a.process.poll() is None


def test_min_replicas_to_write_stops_the_old_leader(
        redis, replica, link, start, sample):
    """The old master refuses renewals, so there is no second leader."""
    redis.cli("CONFIG", "SET", "min-replicas-to-write", "1")
    a = start("pod-a", *TTL)
    first = a.wait_leader()
    wait_until(lambda: replica.lease() == redis.lease(), 5)
    b = start("pod-b", *TTL, store=replica.url)
    wait_status(b, leader=False, reason="store-refused")
    sampler = sample([a, b])
    sampler.wait_for_leader(0)
    link.sever()
    replica.cli("REPLICAOF", "NO", "ONE")
    wait_status(a, state="unknown", reason="store-refused", detail="NOREPLICAS")
    # Between two attempts the text may be missing.
    wait_until(lambda: "NOREPLICAS" in a.probe("/readyz?verbose").body.decode(), 10)
    assert b.wait_leader().token > first.token
    sampler.stop()


@pytest.fixture
def skewed(link, folder, closing):
    """A replica whose wall clock can be changed, and its shim."""
    shim = ClockShim(folder)
    server = closing(Redis(folder + "/skewed", ["--replicaof", f"127.0.0.1 {link.port}"],
                           env=shim.env))
    wait_until(lambda: "master_link_status:up" in server.cli("INFO", "replication"), 10)
    return server, shim


def test_promoted_replica_with_a_clock_ahead(redis, skewed, relay, start, sample):
    """Expiries are replicated as points in time, so the key expires too early there."""
    replica, shim = skewed
    shim.step(20)
    a = start("pod-a", *TTL, store=relay.url)
    a.wait_leader()
    pods = [a, start("pod-b", *TTL, store=relay.url)]
    pods[1].wait_state("follower")
    sampler = sample(pods)
    sampler.wait_for_leader(0)
    wait_until(lambda: replica.record() == redis.record(), 5)
    redis.kill()
    first, since = latest_token(sampler), boottime_ns()
    replica.cli("REPLICAOF", "NO", "ONE")
    relay.switch(replica.port)
    wait_lost(a, "renewal-refused")
    taken = wait_takeover(sampler, first)
    assert taken.receive - since >= TTL_NS
    assert "another server" in first_wait(pods, first)
    wait_settled(pods)
    sampler.stop()


def test_promoted_replica_with_a_clock_behind(redis, skewed, relay, start, sample):
    """The key expires too late there. The leader keeps its lease, and when it is killed, the next
    one does not have to wait for the wrong clock."""
    replica, shim = skewed
    shim.step(-3600)
    ttl = ("--ttl", "3s")  # the lease has to outlive the failover
    a = start("pod-a", *ttl, store=relay.url)
    first = a.wait_leader()
    b = start("pod-b", *ttl, store=relay.url)
    b.wait_state("follower")
    sampler = sample([a, b])
    sampler.wait_for_leader(0)
    wait_until(lambda: replica.lease() == redis.lease(), 5)
    redis.kill()
    replica.cli("REPLICAOF", "NO", "ONE")
    # Before the next renewal, more than an hour is left.
    assert replica.cli("PTTL", replica.lease_key("a")) > 3000 * S // MS
    relay.switch(replica.port)
    wait_until(lambda: 0 < replica.cli("PTTL", replica.lease_key("a")) <= 3000, 5)
    assert a.wait_leader(2).token == first.token
    wait_status(a, state="leader", reason="renewed")
    a.kill9()
    second = b.wait_leader(15)
    assert second.token > first.token
    wait_status(b, state="leader")
    sampler.stop()
