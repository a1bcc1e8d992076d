"""First elections and handovers on Redis without any failure."""

import re

import pytest

from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.sidecar import GAVEL, SLACK_MS, TIMING, run
from kit.violation import in_time

pytestmark = pytest.mark.quick


def test_handover_waits_for_the_validity(start, sample):
    options = ("--ttl", "3s", "--valid-for", "1s")
    a = start("pod-a", *options)
    a.wait_leader(10)
    b = start("pod-b", *options)  # both waited, because there was no clean mark
    b.wait_state("follower")
    sampler = sample([b])
    began = boottime_ns()
    http = a.request("/v1/leader").json()
    answered = a.check()
    assert answered.leader and 900 <= answered.valid_ms <= 1000
    assert http["leader"] and answered.deadline >= began + http["valid_for_ms"] * MS
    a.terminate()
    wait_stopped(lambda: not a.check().leader or None)
    assert a.state() == "resigning"
    reply = a.request("/v1/leader")
    assert reply.status == 503 and reply.json()["holder"] == ""
    first = sampler.wait_for_leader(answered.receive)
    late = first.receive - answered.deadline
    assert late >= 0, f"handed over {-late / MS} ms before a validity ended"
    assert a.wait() == 0
    sampler.stop()
    if TIMING:
        in_time(late <= 200 * MS + sampler.stalled_ns(answered.deadline, first.receive), late / MS)


def test_handover_without_readers_is_immediate(start):
    """The shared page is off, because the sidecar cannot know who reads it."""
    a = start("pod-a", "--ttl", "10s", "--mode", "efficiency", "--page-dir", "off")
    wait_until(lambda: a.metrics().get('gavel_leader{election="a"}') == 1)
    b = start("pod-b", "--ttl", "10s", "--mode", "efficiency")
    b.wait_state("follower")
    since = boottime_ns()
    assert a.stop() == 0
    check = b.wait_leader(3)
    if TIMING:
        in_time(check.receive - since < 500 * MS)


def test_resign_drains_and_pauses_the_candidate(start):
    options = ("--ttl", "2s", "--valid-for", "500ms")
    a = start("pod-a", *options, "--mode", "efficiency")
    a.wait_leader()
    b = start("pod-b", *options)
    b.wait_state("follower")
    answered = a.check()
    done = run(GAVEL, "resign", "--socket", a.socket_path)
    resigned = boottime_ns()
    assert done.returncode == 0, done.stderr
    assert resigned >= answered.deadline, "released while a validity still ran"
    assert not a.check().leader
    taken = b.wait_leader()
    assert taken.token > answered.token
    status = a.status()
    assert status["state"] in ("follower", "unknown") and status["leader"] is False
    # It does not compete for W. Nobody else runs, so the lock stays free until then.
    assert b.stop() == 0
    again = a.wait_leader(10)
    # Count from the earliest possible release, because the command may have returned late.
    assert again.receive - answered.deadline >= 2 * S and again.token > taken.token


def test_first_start_waits_and_reports_why(start):
    began = boottime_ns()
    a = start("pod-a", "--ttl", "3s")
    a.wait_state("pending", 2)
    status = a.status()
    assert status["reason"] == "waiting-for-old-lease" and status["holder"] == ""
    assert status["leader"] is False and status["token"] is None and status["valid_for_ms"] == 0
    words = run(GAVEL, "status", "--socket", a.socket_path)
    assert words.returncode == 0
    seconds = re.search(r"(\d+(?:\.\d+)?) ?s", words.stdout)
    assert seconds and 0 < float(seconds.group(1)) <= 3, words.stdout
    assert re.search(r"record|earlier|older|last lease", words.stdout), words.stdout
    check = a.wait_leader(5)
    assert check.receive - began >= 3 * S
    if TIMING:
        in_time(check.receive - began < 4 * S + SLACK_MS * MS)


def test_first_start_in_efficiency_leads_at_once(start):
    a = start("pod-a", "--ttl", "10s", "--mode", "efficiency")
    assert a.wait_leader(3).token > 10 ** 12


def test_start_after_a_clean_stop_leads_at_once(start):
    first = start("pod-a", "--ttl", "2s")
    second = start("pod-b", "--ttl", "2s")
    wait_until(lambda: first.leads() or second.leads())
    token = max(first.check().token, second.check().token)
    first.terminate()
    second.terminate()
    assert first.wait() == 0 and second.wait() == 0
    began = boottime_ns()
    third = start("pod-c", "--ttl", "30s")
    check = third.wait_leader(5)
    assert check.token > token
    wait_until(lambda: third.event("state", to="leader"))
    assert not third.event("state", to="pending")
    in_time(check.receive - began < 5 * S)


def test_redis_unix_socket(redis, start):
    a = start("pod-a", "--mode", "efficiency", store=f"redis+unix:{redis.unix_path}")
    a.wait_leader()
    assert a.status()["store"] == "redis" and redis.lease()


def test_database_in_the_url_is_used(redis, start):
    a = start("pod-a", "--mode", "efficiency", store=redis.url + "/3")
    a.wait_leader()
    assert redis.lease() is None
    assert "db3" in redis.cli("INFO", "keyspace")
    assert "/3/" in a.status()["lock_space"]


def test_token_floor(redis, start):
    a = start("pod-a", "--mode", "efficiency", "--token-floor", "50000000000000")
    assert a.wait_leader().token >= 50000000000000


def test_keys_in_redis(redis, start):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "7s")
    token = a.wait_leader().token
    value = redis.lease()
    assert "pod-a" in value and str(token) in value
    assert 0 < redis.cli("PTTL", redis.lease_key("a")) <= 7000
    assert redis.cli("TTL", redis.record_key("a")) == -1
    assert str(token) in redis.record().values()
    small_records = "gavel:{default/a}:jobs"
    wait_until(lambda: redis.cli("HEXISTS", small_records, "member.0"))
    assert sorted(redis.cli("KEYS", "*")) == [small_records, redis.lease_key("a"), redis.record_key("a")]


def test_resign_together_with_messages(start, redis):
    """Both reach the event loop in the same iteration. The messages must not delay the
    resignation."""
    a = start("pod-a", "--ttl", "60s", "--valid-for", "300ms", "--mode", "efficiency")
    a.wait_leader()
    with a.connection() as s:
        s.sendall(b"check\n")
        assert s.recv(100).startswith(b"leader ")
        a.freeze()
        s.sendall(b"resign\n")
        for _ in range(20):
            redis.cli("PUBLISH", "gavel:{default/a}:released", "7 clean")
        a.thaw()
        assert s.recv(100) == b"ok\n"  # within the connection's timeout of 10 s
