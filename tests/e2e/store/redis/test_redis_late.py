"""Late requests, frozen processes and leftovers of earlier grants. None of them affects a later
leader."""

import os
import threading

import pytest

from e2e.support.takeovers import nonce_of, wait_log, wait_settled, wait_status
from kit.clock import S, boottime_ns, wait_until
from kit.relay import Relay
from kit.scripts import is_script
from kit.sidecar import Sidecar

TTL = ("--ttl", "1s", "--valid-for", "200ms")
TTL_NS = 1 * S

# Commands that change a key.
WRITES = ("SET", "DEL", "UNLINK", "PEXPIRE", "PEXPIREAT", "EXPIRE", "PERSIST", "HSET", "HDEL")


def deliver_held_request(relay, monitor, nonce):
    """Delivers the request that the relay holds. Returns the writes that it caused on the
    server."""
    monitor.catch_up()
    before = len(monitor.scripts(nonce))
    relay.thaw()
    call = monitor.wait_script(nonce, after=before)
    return [c for c in monitor.commands_in(call) if c.name in WRITES]


def hold_next(relay, script, timeout=10):
    relay.hold_request_when(is_script(script))
    wait_until(lambda: relay.holding, timeout, f"a held {script}")


@pytest.mark.quick
def test_late_renewal_does_not_recreate_the_key(redis, relay, monitor, start, sample):
    """Another replica has led and released the lock meanwhile, so there is no key."""
    a = start("pod-a", *TTL, store=relay.url)
    first = a.wait_leader()
    nonce = nonce_of(redis.lease())
    b = start("pod-b", *TTL)
    b.wait_state("follower")
    sampler = sample([a, b], ways=("socket",))
    hold_next(relay, "renew")
    a.kill9()
    second = b.wait_leader()
    assert second.token > first.token
    assert b.ask("resign") == "ok"
    b.kill9()  # or it would soon lead again
    assert redis.lease() is None
    record = redis.record()
    assert deliver_held_request(relay, monitor, nonce) == []
    assert redis.lease() is None and redis.record() == record
    a.start()
    assert a.wait_leader().token > second.token
    sampler.stop()


@pytest.mark.quick
def test_late_requests_of_an_old_grant_do_not_affect_the_next(
        redis, relay, monitor, closing, start, sample):
    """Without a reply, the sidecar repeats the request on another connection. The first copy
    arrives only when another replica leads."""
    ways = {"pod-a": relay, "pod-b": closing(Relay(redis.port))}
    pods = [start(p, *TTL, store=way.url) for p, way in ways.items()]
    sampler = sample(pods)
    for script in ("release", "renew"):
        old, new = wait_settled(pods)
        way, token = ways[old.identity], old.wait_leader().token
        nonce = nonce_of(redis.lease())
        way.hold_request_when(is_script(script))
        if script == "renew":
            wait_until(lambda: way.holding, 5, "a held renewal")
        assert old.ask("resign") == "ok"
        assert way.holding == 1
        assert new.wait_leader().token > token
        assert deliver_held_request(way, monitor, nonce) == []
    sampler.stop()
    monitor.catch_up()
    bare = [c for c in monitor.commands if redis.lease_key("a") in c.rest and not c.in_script
            and c.name not in ("EVAL", "EVALSHA", "GET", "HGETALL")]
    assert bare == []


@pytest.mark.parametrize("reply", ["in time", "never"])
def test_renewal_in_flight_does_not_outlive_a_resignation(redis, relay, monitor, start, reply):
    """Its reply arrives during the resignation, or the request itself only after the release."""
    a = start("pod-a", *TTL, "--mode", "efficiency", store=relay.url)
    for _ in range(3):
        led = len(a.event("state", to="leader"))
        a.wait_state("leader")
        nonce = nonce_of(redis.lease())
        hold_next(relay, "renew")
        answers, asked_ns = [], boottime_ns()
        asking = threading.Thread(target=lambda: answers.append(a.ask("resign")))
        asking.start()
        wait_log(a, '"to":"resigning"')
        if reply == "in time":
            relay.thaw()
        asking.join(10)
        assert answers == ["ok"]
        if reply == "never":
            assert deliver_held_request(relay, monitor, nonce) == []
        # It does not compete for W, so the lock must stay free until then.
        while boottime_ns() - asked_ns < TTL_NS:
            lease = redis.lease()
            assert lease is None or boottime_ns() - asked_ns >= TTL_NS
        wait_log(a, '"from":"resigning","to":"follower","reason":"resigned"')
        wait_until(lambda: len(a.event("state", to="leader")) > led, 10, "a new grant")


def test_two_processes_with_one_identity(redis, start, sample, closing, folder):
    """After a freeze, the first one does not mistake the lease of the second for its own."""
    a = start("node-1", *TTL)
    first = a.wait_leader()
    os.mkdir(folder + "/2")
    b = closing(Sidecar(folder + "/2", redis.url, "node-1", options=TTL))
    b.identity = "the second node-1"  # for the sampler
    b.wait_state("follower")
    wait_status(b, state="follower", holder="node-1~" + nonce_of(redis.lease()))
    wait_status(b, warning="identity-not-unique")
    sampler = sample([a, b])
    sampler.wait_for_leader(0)
    a.freeze()
    taken = sampler.wait_for_leader(besides=("node-1",))
    assert taken.token > first.token
    held = redis.lease()
    with a.connection() as asking:
        asking.sendall(b"check\n")
        a.thaw()
        assert asking.recv(200).startswith(b"follower ")
    wait_status(a, state="follower", reason="held-by-other", holder="node-1~" + nonce_of(held))
    assert redis.lease() == held
    assert b.wait_leader(1).token == taken.token
    wait_status(b, state="leader", holder="node-1")
    sampler.stop()


def changing_members(status):
    return status["token"], status["since"], status["index"]


def test_each_grant_has_a_new_token_time_and_index(redis, start, observe):
    """Each of these members shows a client that leadership was lost in between. The sidecar can be
    elected again any number of times."""
    names = [f"job-{i}" for i in range(8)]
    a = start("pod-a", "--ttl", "600ms", "--mode", "efficiency", elections=names)
    observer = observe([a])
    seen = {n: [] for n in names}

    def next_grant(name):
        status = a.status(name)
        last = seen[name][-1][0] if seen[name] else 0
        return status if status["leader"] and status["token"] > last else None
    for _ in range(7):
        for name in names:
            status = wait_until(lambda: next_grant(name), 10, "a later grant")
            assert status["holder"] == "pod-a" and status["reason"] in ("acquired", "renewed")
            seen[name].append(changing_members(status))
            redis.cli("DEL", redis.lease_key(name))
    for name in names:
        for members in zip(*seen[name]):
            assert len(set(members)) == len(members) == 7, (name, members)
        tokens = [token for token, _, _ in seen[name]]
        indexes = [index for _, _, index in seen[name]]
        assert tokens == sorted(tokens) and indexes == sorted(indexes)
    observer.check()


def test_leading_again_after_another_replica_is_a_new_grant(redis, relay, start, sample):
    a = start("pod-a", *TTL, store=relay.url)
    a.wait_leader()
    b = start("pod-b", *TTL)
    b.wait_state("follower")
    sampler = sample([a, b])
    before = wait_status(a, state="leader")
    relay.freeze()
    redis.cli("DEL", redis.lease_key("a"))
    between = b.wait_leader()
    relay.thaw()
    wait_status(a, state="follower", reason="held-by-other", holder="pod-b")
    assert b.ask("resign") == "ok"
    a.wait_leader()
    after = wait_status(a, state="leader")
    assert before["token"] < between.token < after["token"]
    assert after["since"] > before["since"] and after["index"] > before["index"]
    sampler.stop()
