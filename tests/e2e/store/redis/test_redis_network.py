"""Networks that refuse, block or delay connections to Redis. The sidecar keeps trying, keeps its
lease as long as possible, and always answers."""

import socket

import pytest

from e2e.support.footprint import status_field
from e2e.support.faults import (assert_alive, assert_within, connections, pause, requests, start_pair, wait_reason)
from e2e.support.takeovers import outlast_doubt
from kit.clock import MS, boottime_ns, wait_stopped, wait_until
from kit.fake_redis import NO_REPLY, FakeRedis
from kit.redis_server import Redis
from kit.sidecar import SLACK_MS, TIMING
from kit.violation import has_risen, in_time


@pytest.mark.parametrize("ending", ["before the start", "killed", "killed with unread requests"])
def test_reconnects_within_a_second_after_redis_starts(redis, start, sample, ending, timely):
    early = ending == "before the start"
    if early:
        redis.kill()
    # Pauses between attempts grow to a tenth of the ttl, but never above a second.
    a = start("pod-a", "--ttl", "60s" if early else "2s", "--mode", "efficiency", fixed_port=True)
    if not early:
        a.wait_leader()
    sampler = sample([a])
    if ending == "killed with unread requests":
        redis.freeze()
        wait_until(lambda: requests(a, "renew", "unsure") > 0, 5)
    redis.kill()
    wait_reason(a, "store-unreachable", "connection refused", timeout=5)
    pause(2.5 if early else 0.4)  # until the pauses have reached their maximum
    before = connections(a)
    redis.start()
    since = boottime_ns()
    wait_until(lambda: connections(a) > before, 10)
    assert_within(since, 1, sampler)
    a.wait_leader()
    if early:
        sampler.wait_for_leader(since)  # the sampler must have seen it too
    assert_alive(a)
    sampler.stop()


class FullQueue:
    """A frozen server with a full backlog, so that new connections are not accepted."""
    def __init__(self, server):
        self.server = server
        server.freeze()
        self.fillers = []
        for _ in range(12):
            s = socket.socket()
            s.setblocking(False)
            s.connect_ex(("127.0.0.1", server.port))
            self.fillers.append(s)

    def close(self):
        for s in self.fillers:
            s.close()
        self.server.thaw()


class Silence:
    """A server that still accepts and reads, but sends nothing."""
    def __init__(self, fake):
        self.fake = fake
        for kind in ("ROLE", "INFO", "SUBSCRIBE", "acquire", "renew", "release"):
            fake.set_reply(kind, NO_REPLY)

    def close(self):
        for kind in ("ROLE", "INFO", "SUBSCRIBE", "acquire", "renew", "release"):
            self.fake.set_reply(kind, None)


class Frozen:
    def __init__(self, server):
        self.server = server
        server.freeze()

    def close(self):
        self.server.thaw()


@pytest.mark.parametrize("silence", [Frozen, FullQueue, Silence])
def test_renewal_waits_until_the_deadline(folder, closing, start, sample, silence, timely):
    server = closing(FakeRedis() if silence is Silence
                     else Redis(folder + "/redis", ["--tcp-backlog", "1"]))
    a = start("pod-a", "--ttl", "1500ms", "--mode", "efficiency", store=server.url,
              fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a])
    spent = 'gavel_store_request_duration_seconds_sum{op="renew"}'
    before, time_before = requests(a, "renew", "unsure"), a.metrics()[spent]
    silent = silence(server)
    wait_stopped(lambda: a.event("state", to="unknown", reason="deadline"), 8, "its lease expires")
    wait_until(lambda: requests(a, "renew", "unsure") > before, 5)
    assert a.metrics()[spent] - time_before >= 2 * 0.24
    wait_reason(a, "store-unreachable", "timed out", state="unknown")
    outlast_doubt(a)
    silent.close()
    since = boottime_ns()
    assert a.wait_leader().token > token
    assert_within(since, 1, sampler)
    assert_alive(a)
    sampler.stop()


def test_resources_stay_constant_while_redis_hangs(redis, start):
    a = start("pod-a", "--ttl", "300ms", "--mode", "efficiency")
    a.wait_leader()
    redis.freeze()
    wait_reason(a, "store-unreachable", "timed out", state="unknown")
    pause(0.5)
    files, memory = a.open_files(), status_field(a.pid, "RssAnon")
    attempts = requests(a, "release", "unsure") + requests(a, "acquire", "unsure")
    most = 0

    def measure_until_done():
        nonlocal most
        most = max(most, a.open_files())
        return requests(a, "release", "unsure") + requests(a, "acquire", "unsure") > attempts + 25
    wait_until(measure_until_done, 20, "25 more attempts")
    assert most <= files + 4, (files, most)
    if TIMING:  # sanitizers keep freed memory
        assert status_field(a.pid, "RssAnon") <= memory + 128
    redis.thaw()
    a.wait_leader()
    wait_until(lambda: a.open_files() <= files + 2, 5)


def wait_shortly_before_a_renewal(redis):
    """With a ttl of 1500 ms, a renewal is sent when 1000 ms are left, and counts as slow at 750."""
    wait_until(lambda: 1080 < redis.cli("PTTL", redis.lease_key("a")) < 1200, 5, poll=0.002)


def test_one_failed_renewal_never_loses_the_lease(redis, relay, start, sample, timely):
    """Checks several grants of one process, not only the first."""
    a = start("pod-a", "--ttl", "1500ms", "--mode", "efficiency", store=relay.url, fixed_port=True)
    sampler = sample([a])
    token = 0
    for _ in range(3):
        wait_until(lambda: has_risen(a.check().token, token), 5, "a new grant")
        token = a.check().token
        wait_shortly_before_a_renewal(redis)
        failed = requests(a, "renew", "unsure")
        relay.freeze_connections()
        since = boottime_ns()
        confirmed = requests(a, "renew", "yes")
        wait_until(lambda: requests(a, "renew", "yes") > confirmed, 5, "the next renewal")
        assert requests(a, "renew", "unsure") > failed, "no renewal failed, so nothing was tested"
        assert a.check().token == token
        assert [c for c in sampler.changes if not c.leader and c.receive > since] == []
        redis.cli("DEL", redis.lease_key("a"))
    assert_alive(a)
    sampler.stop()


def test_faults_shorter_than_half_the_ttl_have_no_effect(redis, relay, start, sample, timely):
    leader, follower = start_pair(start, "1500ms", store=relay.url)
    token = leader.check().token
    sampler = sample([leader, follower], every_ms=2)

    def frozen(freeze, thaw, seconds):
        wait_shortly_before_a_renewal(redis)
        freeze()
        pause(seconds)
        thaw()

    def refused():
        relay.switch(1)
        pause(0.4)
        relay.switch(redis.port)
    faults = [lambda: frozen(redis.freeze, redis.thaw, 0.5),
              lambda: frozen(relay.freeze, relay.thaw, 0.5),
              relay.cut, refused,
              lambda: redis.cli("CLIENT", "KILL", "TYPE", "normal"),
              lambda: redis.cli("CLIENT", "KILL", "TYPE", "pubsub")]
    for fault in faults:  # one at a time
        fault()
        confirmed = requests(leader, "renew", "yes")
        wait_until(lambda: requests(leader, "renew", "yes") > confirmed, 5, "the next renewal")
    assert leader.check().token == token
    summary = sampler.stop()
    assert summary["grants"] == 1
    assert sampler.share(leader) >= 0.99 and sampler.share(follower) == 0


def test_master_is_demoted_on_an_open_connection(redis, relay, folder, closing, start, sample,
                                                 timely):
    """The address already leads to the new master, so the sidecar reconnects and keeps its
    lease."""
    redis.cli("CONFIG", "SET", "repl-diskless-sync-delay", "0")
    new = closing(Redis(folder + "/new", ["--replicaof", f"127.0.0.1 {redis.port}"]))
    wait_until(lambda: "master_link_status:up" in new.cli("INFO", "replication"), 10)
    leader, follower = start_pair(start, "2s", store=relay.url)
    token = leader.check().token
    wait_until(lambda: "store-replicated-async" in leader.status()["warnings"], 5)
    sampler = sample([leader, follower], every_ms=2)
    relay.backend_port = new.port  # existing connections stay open
    confirmed, value = requests(leader, "renew", "yes"), redis.lease()
    new.cli("REPLICAOF", "NO", "ONE")
    redis.cli("REPLICAOF", "127.0.0.1", new.port)
    wait_until(lambda: leader.event("store-connection-lost"), 5, "the demotion is noticed")
    since = boottime_ns()
    wait_until(lambda: connections(leader) >= 2, 5)
    assert_within(since, 1, sampler)
    wait_until(lambda: requests(leader, "renew", "yes") > confirmed + 1, 5, "renewed there")
    assert leader.check().token == token and new.lease() == value
    summary = sampler.stop()
    assert summary["grants"] == 1 and sampler.share(leader) >= 0.99


def test_twenty_lost_acquire_replies(redis, relay, start, sample, timely):
    """The server has granted the lock. The retry must find that grant at once, not after a ttl."""
    a = start("pod-a", "--ttl", "600ms", "--mode", "efficiency", store=relay.url, fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a], every_ms=0)  # so that no grant is missed
    for times in range(1, 21):
        old = redis.lease()
        relay.drop_reply_when(lambda: redis.lease() not in (None, old))
        redis.cli("DEL", redis.lease_key("a"))
        wait_until(lambda: relay.dropped == times, 5, "the reply is lost", poll=0.001)
        since, lost = boottime_ns(), redis.record()["tok"]
        token_now = wait_until(lambda: has_risen(a.check().token, token) and a.check().token, 5)
        assert_within(since, 1, sampler)
        assert token_now == int(lost) == int(redis.record()["tok"]), "one grant got two tokens"
        token = token_now
    # Stop only after the sampler has seen the last grant.
    wait_until(lambda: any(c.token == token for c in list(sampler.changes)), 5, "the last grant")
    summary = sampler.stop()
    assert summary["grants"] == 21


def test_takeover_needs_no_keyspace_notifications(redis, start, sample, timely):
    """It is not delayed by 20,000 other keys that expire in the same second, either. The follower
    leads at once only if it sees the last stamp within ttl/20 + margin/2. That must be more than a host that
    is still timely may add."""
    redis.cli("CONFIG", "SET", "notify-keyspace-events", "")
    leader, follower = start_pair(start, ttl="3s", env={"GAVEL_MARGIN": "1s"})
    pause(2.5)  # until the renewals are regular, and the follower polls just after each
    sampler = sample([leader, follower], every_ms=2)
    leader.kill9()
    since = boottime_ns()
    left_ms = redis.cli("PTTL", redis.lease_key("a"))
    redis.cli("EVAL", "for i = 1, 20000 do redis.call('SET', i, i, 'PX', ARGV[1] - i % 500) end", 0, left_ms)
    taken = sampler.wait_for_leader(since, besides=(leader.identity,))
    took = taken.receive - since - sampler.stalled_ns(since, taken.receive)
    in_time(not TIMING or took <= (left_ms + 100 + SLACK_MS) * MS, (took / MS, left_ms))
    assert not follower.event("state", to="pending"), "it did not lead at once"
    sampler.stop()


def test_connection_reset_with_many_requests_in_flight(closing, start, timely):
    """All results are unsure, but no lease is lost, because the next renewals succeed."""
    fake = closing(FakeRedis())
    names = [f"job-{n}" for n in range(20)]
    a = start("pod-a", "--ttl", "2s", "--mode", "efficiency", elections=names, store=fake.url)
    wait_until(lambda: all(a.leads(n) for n in names), 10)
    tokens = {n: a.check(n).token for n in names}
    fake.set_reply("renew", NO_REPLY)
    sent = fake.count("renew")
    wait_until(lambda: fake.count("renew") >= sent + len(names), 5, "all are in flight")
    fake.set_reply("renew", None)
    fake.cut()
    confirmed = requests(a, "renew", "yes")
    wait_until(lambda: requests(a, "renew", "yes") >= confirmed + len(names), 5)
    assert {n: a.check(n).token for n in names} == tokens
