"""Errors from Redis. The sidecar reports them, leads until its deadline at most, and recovers by
itself once the cause is gone."""

import os
from collections.abc import Callable

import pytest

from e2e.support.faults import QUICK, assert_alive, pause, requests, start_pair, wait_reason
from e2e.support.replicas import Closing
from e2e.support.takeovers import outlast_doubt
from kit.clock import S, boottime_ns, wait_stopped, wait_until
from kit.fake_redis import FakeRedis, array, error
from kit.interceptor import RedisInterceptor
from kit.redis_server import Redis
from kit.resp import Resp, RespError
from kit.sidecar import Sidecar

# Redis 6.2 wraps errors inside scripts in this text. Redis 7.0 appends the second one.
WRAPPED = "ERR Error running script (call to f_4f0dd4d7fbd5a27b): @user_script:171: "
WHERE = " script: 4f0dd4d7fbd5a27b, on @user_script:171."
CODES = {
    "READONLY": "You can't write against a read only replica.",
    "OOM": "command not allowed when used memory > 'maxmemory'.",
    "MISCONF": "Redis is configured to save RDB snapshots, but it's currently unable to persist on "
               "disk.",
    "NOREPLICAS": "Not enough good replicas to write.",
    "WRONGTYPE": "Operation against a key holding the wrong kind of value",
    "NOPERM": "this user has no permissions to access one of the keys used as arguments",
}
HIDDEN = [(code, WRAPPED + f"-{code} {text}") for code, text in CODES.items()] \
    + [("OOM", f"OOM {CODES['OOM']}{WHERE}"),
       ("can't run this command", "ERR The user executing the script can't run this command or subcommand" + WHERE)]


def test_script_errors_never_end_a_lease(closing, start, sample, timely):
    """However the error is wrapped, it is reported and the next renewal succeeds."""
    fake = closing(FakeRedis())
    a = start("pod-a", *QUICK, store=fake.url, fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a])
    for code, text in HIDDEN:
        fake.set_reply("renew", error(text))
        wait_reason(a, "store-refused", state="leader")
        assert code in a.status()["detail"], (text, a.status())
        fake.set_reply("renew", None)
        wait_until(lambda: a.status()["reason"] == "renewed", 5)
        assert a.status()["detail"] == "" and a.check().token == token
    sampler.stop()
    assert sampler.share(a) == 1


def test_script_errors_are_not_mistaken_for_another_holder(closing, start):
    fake = closing(FakeRedis())
    fake.set_reply("acquire", error(HIDDEN[0][1]))
    a = start("pod-a", "--ttl", "300ms", "--mode", "efficiency", store=fake.url)
    for code, text in HIDDEN:
        fake.set_reply("acquire", error(text))
        wait_reason(a, "store-refused", code, state="unknown")
        assert a.ask("check") == "follower -"
    assert not [e for e in a.events if e.get("event") == "state"], a.log()
    fake.set_reply("acquire", None)
    a.wait_leader()


def test_script_cache_is_flushed_repeatedly(redis, start, sample, timely):
    """Ten times a second while it leads, and once between the last renewal and the release."""
    a = start("pod-a", *QUICK, "--drain", "none", fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a])
    confirmed = requests(a, "renew", "yes")

    def renewed():
        redis.cli("SCRIPT", "FLUSH")
        return requests(a, "renew", "yes") >= confirmed + 4
    wait_until(renewed, 10, "four renewals", poll=0.1)
    assert requests(a, "renew", "no") == requests(a, "renew", "unsure") == 0
    assert a.check().token == token
    sampler.stop()
    assert sampler.share(a) == 1
    redis.cli("SCRIPT", "FLUSH")
    assert a.stop() == 0
    assert redis.lease() is None, "the lock was not released"


def test_lock_replaced_by_another_type(redis, start):
    """The holder loses the lock, nobody overwrites the key, and the election continues once it is
    deleted."""
    a = start("pod-a", *QUICK)
    token = a.wait_leader().token
    redis.cli("EVAL", "redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], 'f', 'v')", 1,
              redis.lease_key("a"))
    status = wait_reason(a, "foreign-value", redis.lease_key("a"), state="follower")
    assert status["holder"] == "?"
    tries = requests(a, "acquire", "no")
    wait_until(lambda: requests(a, "acquire", "no") >= tries + 3, 5)
    assert redis.cli("HGETALL", redis.lease_key("a")) == ["f", "v"]
    redis.cli("DEL", redis.lease_key("a"))
    assert a.wait_leader(5).token > token
    assert a.status()["detail"] == ""


def test_excessive_expiry_is_cut_to_the_holders_ttl(redis, start):
    """It is the ttl in the value, not the follower's own."""
    a = start("pod-a", "--ttl", "2s", "--mode", "efficiency")
    a.wait_leader()
    b = start("pod-b", "--ttl", "600ms", "--mode", "efficiency")
    b.wait_state("follower")
    a.kill9()
    redis.cli("SET", redis.lease_key("a"), redis.lease(), "PX", 86400000)
    left = wait_until(lambda: redis.cli("PTTL", redis.lease_key("a")) < 86000000 and
                      redis.cli("PTTL", redis.lease_key("a")), 5, poll=0.001)
    assert 1000 < left <= 2000
    wait_until(lambda: "key-without-expiry" in b.status()["warnings"] or b.leads(), 5)
    wait_until(lambda: b.event("warning", code="key-without-expiry"), 5)
    b.wait_leader(6)


def test_excessive_expiry_of_a_foreign_value_is_kept(redis, start):
    redis.cli("SET", redis.lease_key("a"), "junk", "PX", 86400000)
    a = start("pod-a", *QUICK)
    wait_reason(a, "foreign-value", redis.lease_key("a"), state="follower")
    tries = requests(a, "acquire", "no")
    wait_until(lambda: requests(a, "acquire", "no") >= tries + 2, 5)
    assert redis.lease() == "junk" and redis.cli("PTTL", redis.lease_key("a")) > 86300000
    assert a.event("store", level="warn", reason="foreign-value")


def test_server_that_is_loading_its_data(redis, start):
    redis.cli("EVAL", "for i = 1, 10000 do redis.call('SET', 'k' .. i, i) end", 0)
    redis.cli("SAVE")
    a = start("pod-a", *QUICK)
    token = a.wait_leader().token
    redis.kill()
    # Loading takes at least three seconds, which is long enough for all checks on a busy host.
    redis.options += ["--key-load-delay", "300", "--loading-process-events-interval-bytes", "1024"]
    redis.start(wait=False)
    wait_reason(a, "store-refused", "LOADING", state="unknown")
    assert not a.leads()
    wait_until(lambda: redis.cli("DBSIZE") >= 10000 if a.leads() else None, 10, "a leader")
    assert a.check().token > token
    assert_alive(a)


class Busy:
    """Another client's script that never ends."""
    def __init__(self, redis):
        self.redis = redis
        self.resp = Resp(redis.port, timeout=30)
        self.resp.send("EVAL", "while true do end", 0)

    def end(self):
        assert self.redis.cli("SCRIPT", "KILL") == "OK"
        with pytest.raises(RespError, match="kill"):
            self.resp.read()
        self.resp.close()


def test_foreign_script_shorter_than_the_lease(redis, start, sample, timely):
    redis.cli("CONFIG", "SET", "busy-reply-threshold", "50")
    leader, follower = start_pair(start, "1500ms")
    token = leader.check().token
    sampler = sample([leader, follower])
    wait_until(lambda: 1000 < redis.cli("PTTL", redis.lease_key("a")) < 1200, 5, poll=0.002)
    busy = Busy(redis)
    wait_reason(leader, "store-refused", state="leader", timeout=1)
    assert "BUSY" in leader.status()["detail"]
    busy.end()
    wait_reason(leader, "renewed", state="leader")
    assert leader.check().token == token
    sampler.stop()
    assert sampler.share(leader) == 1


def test_foreign_script_longer_than_the_lease(redis, start, sample):
    redis.cli("CONFIG", "SET", "busy-reply-threshold", "50")
    leader, follower = start_pair(start)
    token = leader.check().token
    sampler = sample([leader, follower])
    busy = Busy(redis)
    for pod in (leader, follower):
        wait_reason(pod, "store-refused", "BUSY", state="unknown")
    pause(0.5)
    outlast_doubt(leader)
    since = boottime_ns()
    busy.end()  # fails if a sidecar has killed the script
    assert sampler.wait_for_leader(since).token > token
    assert_alive(leader, follower)
    sampler.stop()


def refuse_writes(redis, folder, how):
    """Makes the server refuse writes. Returns a function that ends this."""
    if how == "OOM":
        redis.cli("CONFIG", "SET", "maxmemory", "1")
        return lambda: redis.cli("CONFIG", "SET", "maxmemory", "0")
    if how == "NOREPLICAS":
        redis.cli("CONFIG", "SET", "min-replicas-to-write", "1")
        return lambda: redis.cli("CONFIG", "SET", "min-replicas-to-write", "0")
    redis.cli("CONFIG", "SET", "save", "3600 1")
    os.mkdir(folder + "/redis/dump.rdb")  # a file cannot replace a folder, not even as root

    def saved(status):
        try:
            redis.cli("BGSAVE")
        except RespError:
            pass  # another save is in progress
        return f"rdb_last_bgsave_status:{status}" in redis.cli("INFO", "persistence")
    wait_until(lambda: saved("err"), 10, "a save that failed", poll=0.05)

    def end():
        os.rmdir(folder + "/redis/dump.rdb")
        wait_until(lambda: saved("ok"), 10, "a save that worked", poll=0.05)
    return end


@pytest.mark.parametrize("how", ["MISCONF", "NOREPLICAS"])
def test_server_that_refuses_writes_but_not_reads(redis, start, sample, folder, how, timely):
    """The leader leads until its deadline, reports the reason, and recovers by itself."""
    leader, follower = start_pair(start)
    token = leader.check().token
    sampler = sample([leader, follower])
    end = refuse_writes(redis, folder, how)
    wait_stopped(lambda: leader.event("state", to="unknown", reason="deadline"), 8)
    assert requests(leader, "renew", "unsure") >= 2, "it stepped down after the first refusal"
    assert requests(leader, "renew", "no") == 0
    for pod in (leader, follower):
        wait_reason(pod, "store-refused", how)
        assert not pod.leads()
    outlast_doubt(leader)
    since = boottime_ns()
    end()
    assert sampler.wait_for_leader(since).token > token
    assert_alive(leader, follower)
    sampler.stop()


def test_server_without_free_memory(redis, start, sample, timely):
    """The leader keeps its lease. No new leader is elected until there is memory again."""
    leader, follower = start_pair(start)
    token = leader.check().token
    sampler = sample([leader, follower])
    redis.cli("CONFIG", "SET", "maxmemory-policy", "noeviction")
    redis.cli("CONFIG", "SET", "maxmemory", "1mb")
    confirmed = requests(leader, "renew", "yes")
    wait_until(lambda: requests(leader, "renew", "yes") >= confirmed + 4, 8, "four more renewals")
    assert leader.check().token == token
    leader.kill9()
    wait_reason(follower, "store-refused", "OOM")
    redis.cli("CONFIG", "SET", "maxmemory", "0")
    assert follower.wait_leader().token > token
    assert_alive(follower)
    sampler.stop()


@pytest.mark.parametrize("how", ["OOM", "MISCONF", "NOREPLICAS"])
def test_free_lock_on_a_server_that_refuses_writes(redis: Redis, start: Callable[..., Sidecar], closing: Closing,
                                                   folder: str, how: str) -> None:
    """Each acquire fails, but the look that follows it succeeds. That must not count as a recovery."""
    server = closing(RedisInterceptor(redis))
    path = server.paths["pod-a"]
    end = refuse_writes(redis, folder, how)
    since = boottime_ns()
    a = start("pod-a", store=server.url)
    wait_until(lambda: a.event("store", reason="store-refused"))

    request = path.catch("acquire", "look")
    for _ in range(16):  # holding each request shows the effect of the reply before it, however brief
        status = a.status()
        assert (status["state"], status["reason"]) == ("unknown", "store-refused") and how in status["detail"]
        assert a.metrics()["gavel_store_up"] == 0
        trap = path.trap("acquire", "look")
        request.deliver()
        request = trap.wait()
    seconds = (boottime_ns() - since) / S
    assert path.requests <= 2 * (6 + seconds / 0.25), "after five short pauses, each must be 250 ms or more"
    assert len(a.event("store")) <= 1 + seconds and not a.event("state")

    end()
    request.deliver()
    a.wait_state("pending")
    assert a.metrics()["gavel_store_up"] == 1


def test_replies_that_no_script_sends(closing, start):
    """They are neither yes nor no."""
    fake = closing(FakeRedis())
    a = start("pod-a", *QUICK, store=fake.url)
    a.wait_leader()
    since = boottime_ns()
    for reply in (b"+OK\r\n", b":1\r\n", b"$2\r\nOK\r\n", b"*0\r\n", b"*-1\r\n", b"$-1\r\n",
                  b"*2\r\n:1\r\n$-1\r\n", array("yes"), array("free"), array("held", "1", "2")):
        fake.set_reply("renew", reply)
        fake.set_reply("acquire", reply)
        sent = fake.count("renew", "acquire", "release")
        wait_until(lambda: fake.count("renew", "acquire", "release") > sent + 1, 5)
    wait_reason(a, "store-unreachable", "unexpected reply format", state="unknown")
    assert not [e for e in a.event("state") if e["reason"] in ("held-by-other", "renewal-refused")]
    assert fake.count("renew", "acquire", since=since) < 200
    fake.set_reply("renew", None)
    fake.set_reply("acquire", None)
    a.wait_leader()
