"""Lost, changed and corrupt keys. There are never two leaders, tokens rise, the reason is reported,
and foreign values are not overwritten."""

import pytest

from e2e.support.takeovers import (Host, first_wait, latest_token, nonce_of, wait_log, wait_lost, wait_one_leader,
                                   wait_settled, wait_status, wait_takeover)
from kit.clock import S, boottime_ns, wait_until
from kit.redis_server import Redis
from kit.resp import RespError
from kit.sidecar import Sidecar

pytestmark = pytest.mark.quick

TTL = ("--ttl", "1s")
TTL_NS = 1 * S
AHEAD = "the last lease disappeared before its recorded end"
COMEBACK = "a comeback; the old token's last yes must expire"
FOREIGN = "another program is using the election's key"
REPLACE = "redis.call('DEL', KEYS[1]) return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"


def replace(redis, key, *command):
    """Replaces a key in one step, so that no sidecar can take the lock in between."""
    redis.cli("EVAL", REPLACE, 1, key, *command)


def renewed_ns(redis: Redis, election: str = "a") -> int:
    """A moment just before the lease's last renewal. A successor counts its wait from when it saw that renewal."""
    asked_ns = boottime_ns()
    return asked_ns + (int(redis.cli("PTTL", redis.lease_key(election))) - 1) * S // 1000 - TTL_NS


def check_wait(old: Sidecar, other: Sidecar, token: int, took_ns: int, election: str = "a") -> None:
    """The lease with this token has disappeared, and both race for the next. Only its holder needn't wait."""
    if first_wait([old], token, election) != COMEBACK:
        assert took_ns >= TTL_NS
        assert first_wait([old, other], token, election) == AHEAD
    assert first_wait([other], token, election) != COMEBACK


def test_leaders_key_is_deleted_persisted_or_replaced(redis, start, observe, closing):
    strange = {"list": ("LPUSH", "x"), "hash": ("HSET", "a", "b"), "text": ("SET", "mine"),
               "stream": ("XADD", "1-1", "a", "b"), "nothing": ("SET", "")}
    names = ["deleted", "persisted", *strange]
    a = start("pod-a", *TTL, elections=names)
    wait_until(lambda: all(a.leads(n) for n in names), 10)
    b = start("pod-b", *TTL, elections=names)
    wait_until(lambda: all(b.state(n) == "follower" for n in names), 10)
    observer, host = observe([a, b]), closing(Host(1000))
    keys = {n: redis.lease_key(n) for n in names}
    tokens = {n: a.wait_leader(election=n).token for n in names}
    since = renewed_ns(redis, "deleted")
    redis.cli("PERSIST", keys["persisted"])
    redis.cli("DEL", keys["deleted"])
    for name, command in strange.items():
        replace(redis, keys[name], *command)
    dumps = {n: redis.cli("DUMP", keys[n]) for n in strange}

    wait_until(lambda: 0 < redis.cli("PTTL", keys["persisted"]) <= 1000, 5)
    for name in strange:
        for pod in (a, b):
            wait_status(pod, name, state="follower", reason="foreign-value", holder="?", detail=FOREIGN)
        wait_lost(a, "foreign-value", name)
        wait_log(b, keys[name], "holds a value that gavel did not write")
    wait_lost(a, "renewal-refused", "deleted")
    new = wait_one_leader([a, b], "deleted").wait_leader(election="deleted")
    assert new.token > tokens["deleted"]
    if host.was_on_time(since):
        check_wait(a, b, tokens["deleted"], new.receive - since, "deleted")
    host.assert_kept(observer, a, "persisted")

    assert {n: redis.cli("DUMP", keys[n]) for n in strange} == dumps
    for name in strange:
        redis.cli("DEL", keys[name])
    for name in strange:
        assert wait_one_leader([a, b], name).wait_leader(election=name).token > tokens[name]
    observer.check()


@pytest.mark.parametrize("what", ["flushed", "restarted empty"])
def test_all_data_is_lost(redis, start, sample, what):
    """After a restart within the ttl, the server does not know that a lease may still be
    trusted."""
    pods = [start(f"pod-{i}", *TTL) for i in "ab"]
    a, _ = wait_settled(pods)
    sampler = sample(pods)
    sampler.wait_for_leader(0)
    first, since = latest_token(sampler), boottime_ns()
    if what == "flushed":
        redis.cli("FLUSHALL")
    else:
        redis.kill()
        redis.start()
    taken = wait_takeover(sampler, first)
    assert taken.receive - since >= TTL_NS
    wait_lost(a, "renewal-refused")
    assert "the store has no full record" in first_wait(pods, first)
    wait_settled(pods)
    sampler.stop()


def test_old_snapshot_restores_an_old_lock(redis, start, sample):
    """The old lock has a much too long expiry. The leader loses the lock, nobody takes the old
    value for its own, and the expiry is cut to the old holder's ttl."""
    old = start("pod-old", *TTL, "--mode", "efficiency")
    old.wait_leader()
    old.freeze()
    old_value = redis.lease()
    redis.cli("PEXPIRE", redis.lease_key("a"), 600000)
    redis.cli("SAVE")
    old.kill9()
    redis.cli("DEL", redis.lease_key("a"))
    pods = [start(f"pod-{i}", *TTL) for i in "ab"]
    a, _ = wait_settled(pods)
    sampler = sample(pods)
    sampler.wait_for_leader(0)
    redis.kill()
    redis.start()
    first, since = latest_token(sampler), boottime_ns()
    wait_until(lambda: [p for p in pods if p.event("warning", code="key-without-expiry")], 5)
    ended = wait_lost(a, "renewal-refused")
    assert ended["to"] == "unknown" or ended["holder"] == "pod-old", ended
    taken = wait_takeover(sampler, first)
    # The expiry of ten minutes was cut to the ttl of one second.
    assert taken.receive - since >= TTL_NS
    assert nonce_of(redis.lease()) != nonce_of(old_value)
    sampler.stop()


def test_lock_is_evicted_from_full_memory(redis, start, sample, closing):
    host = closing(Host(1000))
    redis.cli("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "volatile-ttl",
              "maxmemory-samples", "64")
    a = start("pod-a", *TTL)
    a.wait_leader()
    b = start("pod-b", *TTL)
    wait_status(b, state="follower", warning="eviction-policy")
    wait_status(a, state="leader", warning="eviction-policy")
    sampler = sample([a, b])
    sampler.wait_for_leader(0)
    fill = "for i = 1, 500 do redis.call('SETEX', 'x:' .. i, 3600, string.rep('x', 1000)) end"
    redis.cli("EVAL", fill, 0)
    used = int(redis.cli("INFO", "memory").split("used_memory:")[1].split()[0])
    held = wait_until(redis.lease, 5)
    first, since = latest_token(sampler), renewed_ns(redis)
    redis.cli("CONFIG", "SET", "maxmemory", used - 100000)
    # Redis evicts the key with the nearest expiry first, which is always the lease. A candidate may
    # already have a new one.
    assert redis.lease() != held and redis.record()
    redis.cli("CONFIG", "SET", "maxmemory", "100mb")
    taken = wait_takeover(sampler, first)
    wait_lost(a, "renewal-refused")
    if host.was_on_time(since):
        check_wait(a, b, first, taken.receive - since)
    wait_status(wait_settled([a, b])[0], state="leader", warning="eviction-policy")
    sampler.stop()


def last_renewal(sidecar, election):
    return sidecar.metrics()['gavel_last_renewal_timestamp_seconds{election="%s"}' % election]


def test_corrupt_record_prevents_new_grants(redis, start, observe, closing):
    """A script that failed half way would leave a lock without a token. Only an operator can repair
    the record, because a guessed token could repeat an old one. An existing leader keeps its
    lease."""
    bad = {"string": ("SET", "no hash"), "list": ("LPUSH", "x"), "word": ("HSET", "tok", "many"),
           "fraction": ("HSET", "tok", "1.5"), "negative": ("HSET", "tok", "-1"),
           "huge": ("HSET", "tok", "100000000000001"), "last": ("HSET", "tok", "100000000000000")}
    records = {n: redis.record_key(n) for n in bad}
    for name, command in bad.items():
        replace(redis, records[name], *command)
    dumps = {n: redis.cli("DUMP", records[n]) for n in bad}
    names = [*bad, "leading"]
    a = start("pod-a", *TTL, "--mode", "efficiency", elections=names)
    a.wait_leader(election="leading")
    observer, host = observe([a], ["leading"]), closing(Host(1000))
    replace(redis, redis.record_key("leading"), "SET", "no hash")
    renewals = last_renewal(a, "leading")
    for name in bad:
        what = "GAVELTOKEN the next token would be above 10^14" if name == "last" else \
            f"GAVELRECORD {records[name]} is no hash, or its field tok is no number up to 10^14: " \
            "put it right"
        wait_status(a, name, state="unknown", token=None, reason="store-refused", detail=what)
    assert [redis.lease(n) for n in bad] == [None] * len(bad)
    assert {n: redis.cli("DUMP", records[n]) for n in bad} == dumps
    # Two more renewals succeed, although they cannot write the record. On a slow host it may lose
    # the lock, and is then refused like the others.
    for _ in range(2):
        wait_until(lambda: last_renewal(a, "leading") > renewals or not a.leads("leading"), 20)
        renewals = last_renewal(a, "leading")
    host.assert_kept(observer, a, "leading")
    for name, command in bad.items():
        if command[0] == "HSET":
            redis.cli("HSET", records[name], "tok", "7")
        else:
            redis.cli("DEL", records[name])
    for name in bad:
        assert a.wait_leader(election=name).token > 7
        wait_status(a, name, state="leader", holder="pod-a")
        assert redis.lease(name)
    observer.check()


def kill_clients(redis):
    """Kills all connections except this one and MONITOR's."""
    for line in redis.cli("CLIENT", "LIST").splitlines():
        if "cmd=client" not in line and "cmd=monitor" not in line:
            try:
                redis.cli("CLIENT", "KILL", "ID", line.split("id=")[1].split()[0])
            except RespError:
                pass  # already closed


def test_every_connection_selects_its_database_first(redis, monitor, start, observe, closing):
    a = start("pod-a", "--ttl", "1500ms", store=redis.url + "/2")
    a.wait_leader()
    nonce = nonce_of(monitor.scripts(redis.lease_key("a"), "pod-a")[0].rest.split('"')[9])
    b = start("pod-b", "--ttl", "1500ms", store=redis.url + "/2")
    b.wait_state("follower")
    observer, host = observe([a, b]), closing(Host(1500))
    for _ in range(2):
        before = {pod: pod.metrics()["gavel_store_reconnects_total"] for pod in (a, b)}
        kill_clients(redis)
        for pod, part in ((a, nonce), (b, "pod-b")):
            wait_until(lambda: pod.metrics()["gavel_store_reconnects_total"] > before[pod], 10)
            parts = (redis.lease_key("a"), part)
            monitor.wait_script(*parts, after=len(monitor.scripts(*parts)))
    monitor.catch_up()
    assert len(monitor.scripts(redis.lease_key("a"))) > 6 and {c.database for c in monitor.scripts()} == {2}
    assert redis.cli("DBSIZE") == 0
    host.assert_kept(observer, a)
    observer.check()


def test_database_that_cannot_be_selected(redis, folder, closing, start):
    small = closing(Redis(folder + "/small", ["--databases", "1"]))
    redis.cli("ACL", "SETUSER", "gavel", "on", ">secret", "~*", "&*", "+@all", "-select")
    a = start("pod-a", *TTL, "--mode", "efficiency", store=small.url + "/2")
    b = start("pod-b", *TTL, "--mode", "efficiency", store=redis.url + "/2",
              env={"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD": "secret"})
    for pod, words in ((a, "DB index is out of range"), (b, "'select' command")):
        wait_status(pod, state="unknown", reason="store-refused", detail=words)
    assert small.cli("DBSIZE") == 0 and redis.cli("DBSIZE") == 0
    redis.cli("ACL", "SETUSER", "gavel", "+select")
    b.wait_leader()
    assert redis.cli("DBSIZE") == 0
    assert a.state() == "unknown" and small.cli("DBSIZE") == 0
