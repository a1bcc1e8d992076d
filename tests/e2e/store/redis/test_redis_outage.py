"""The store is stopped, hangs or comes back while the sidecar keeps running."""

from datetime import datetime

import pytest

from e2e.support.takeovers import outlast_doubt
from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.sidecar import TIMING
from kit.violation import in_time

pytestmark = pytest.mark.quick


def check_long_outage(redis, start, sample, stop, resume):
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a])
    stop()
    since = boottime_ns()
    wait_stopped(lambda: not a.check().leader, 5, "the end of the lease")
    ended = boottime_ns()
    assert ended - since <= 1 * S + sampler.stalled_ns(since, ended) + (0 if TIMING else S)
    wait_until(lambda: a.state() == "unknown", 5)
    assert a.status()["reason"] in ("store-unreachable", "deadline")
    assert a.probe("/livez").status == 200
    assert a.metrics()["gavel_store_up"] == 0
    outlast_doubt(a)
    resume()
    again = a.wait_leader(10)
    assert again.token > token
    assert a.process.poll() is None
    assert a.metrics()["gavel_store_up"] == 1
    sampler.stop()


def test_redis_stops_and_starts(redis, start, sample):
    check_long_outage(redis, start, sample, redis.stop, redis.start)


def test_redis_is_killed_and_starts(redis, start, sample):
    check_long_outage(redis, start, sample, redis.kill, redis.start)


def test_redis_hangs_for_a_while(redis, start, sample):
    check_long_outage(redis, start, sample, redis.freeze, redis.thaw)


def test_quick_restart_keeps_the_leader(redis, start, sample):
    a = start("pod-a", "--ttl", "4s", fixed_port=True)
    token = a.wait_leader(10).token
    sampler = sample([a])
    redis.cli("SAVE")
    redis.kill()
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 300 * MS)
    redis.start()
    wait_until(lambda: boottime_ns() - since > 5 * S)
    assert a.check().token == token
    sampler.stop()
    assert [c for c in sampler.changes if not c.leader] == []


def test_sidecar_starts_before_redis(redis, start):
    redis.kill()
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    assert a.state() == "unknown"
    assert a.ask("check") == "follower -"
    assert a.request("/v1/leader").status == 503
    wait_until(lambda: a.status()["reason"] == "store-unreachable", 5)
    redis.start()
    a.wait_leader(5)


def test_exit_waits_only_once_for_a_hanging_redis(redis, start, timely):
    """After the release has failed, waiting to delete the member's record would add 500 ms."""
    a = start("pod-a", "--ttl", "3s", "--mode", "efficiency", "--drain", "none")
    a.wait_leader()
    wait_until(lambda: redis.cli("HEXISTS", "gavel:{default/a}:jobs", "member.0"))
    redis.freeze()
    assert a.stop() == 0
    gave_up, stopped = (datetime.fromisoformat(a.event(name)[0]["time"]) for name in ("left-to-lapse", "stopped"))
    in_time((stopped - gave_up).total_seconds() < 0.45)


def test_step_down_after_the_first_failed_renewal(redis, start):
    a = start("pod-a", "--ttl", "6s", "--mode", "efficiency", "--on-renew-failure", "step-down")
    a.wait_leader()
    redis.freeze()
    since = boottime_ns()
    wait_stopped(lambda: not a.check().leader, 8)
    # A renewal is due within 2 s and times out after 1 s. The lease would last 4.8 s.
    assert boottime_ns() - since < 3.8 * S + (0 if TIMING else S)
    redis.thaw()


def test_foreign_value_is_reported_and_kept(redis, start):
    redis.cli("SET", redis.lease_key("a"), "somebody else's")
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    wait_until(lambda: a.status()["reason"] == "foreign-value", 5)
    assert not a.check().leader
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 1500 * MS)
    assert redis.lease() == "somebody else's"
    assert redis.cli("PTTL", redis.lease_key("a")) == -1
    # Done in one step, so that the sidecar cannot take the lock in between.
    redis.cli("EVAL", "redis.call('DEL', KEYS[1]) redis.call('LPUSH', KEYS[1], 'x')", 1,
              redis.lease_key("a"))
    wait_until(lambda: a.status()["reason"] == "foreign-value", 5)
    assert redis.cli("TYPE", redis.lease_key("a")) == "list"
    redis.cli("DEL", redis.lease_key("a"))
    a.wait_leader(5)


def test_missing_expiry_is_restored(redis, start):
    a = start("pod-a", "--ttl", "2s", "--mode", "efficiency", "--drain", "none")
    a.wait_leader()
    a.freeze()
    value = redis.lease()
    redis.cli("PERSIST", redis.lease_key("a"))
    b = start("pod-b", "--ttl", "2s", "--mode", "efficiency")
    wait_until(lambda: 0 < redis.cli("PTTL", redis.lease_key("a")) <= 2000
               or redis.lease() != value, 5)
    b.wait_leader(6)


def test_replica_never_has_a_leader(redis, folder, closing, start):
    from kit.redis_server import Redis
    replica = closing(Redis(folder + "/replica",
                            ["--replicaof", f"127.0.0.1 {redis.port}",
                             "--replica-read-only", "no"]))
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", store=replica.url)
    wait_until(lambda: a.status()["reason"] == "store-refused", 5)
    assert not a.check().leader and replica.lease() is None
    replica.cli("REPLICAOF", "NO", "ONE")
    a.wait_leader(5)
