"""Servers that break the protocol or the connection. The sidecar reconnects after a pause, uses
limited memory and files, and believes nothing."""

import random
import socket

import pytest

from e2e.support.faults import QUICK, assert_alive, requests, wait_reason
from e2e.support.footprint import status_field
from kit.clock import S, boottime_ns, wait_until
from kit.fake_redis import CLOSE, NO_REPLY, FakeRedis, ReplyAndClose, array, bulk, message
from kit.redis_server import Redis
from kit.resp import Resp

EVERY_KIND = ("ROLE", "INFO", "SUBSCRIBE", "acquire", "renew", "release")
SHORT = ("--ttl", "300ms", "--mode", "efficiency")
CHANNEL = "gavel:{default/a}:released"

_random = random.Random(20261202)
POISON = {
    "a huge array": b"*1073741824\r\n",
    "an array of less than nothing": b"*-2\r\n",
    "a huge string": b"$9999999999\r\n",
    "a string of less than nothing": b"$-7\r\n",
    "a deep nest": b"*1\r\n" * 100,
    "a wide nest": b"*1000\r\n*1000\r\n*1000\r\n",
    "64 MiB": b"$67108864\r\n" + bytes(64 << 20),
    "a line without end": b"+" + b"x" * 400000,
    "a number without end": b":" + b"9" * 200,
    "another protocol": b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n",
    "a newer protocol": b"%1\r\n+role\r\n_\r\n>2\r\n+message\r\n+x\r\n",
    "empty lines": b"\r\n\r\n",
    "zeros": bytes(100),
    **{f"random bytes {i}": _random.randbytes(300) for i in range(4)},
}


@pytest.fixture
def fake(closing):
    return closing(FakeRedis())


def set_all_replies(fake, answer):
    for kind in EVERY_KIND:
        fake.set_reply(kind, answer)


def test_broken_protocol_in_every_reply(fake, start):
    a = start("pod-a", *SHORT, store=fake.url)
    a.wait_leader()
    memory = status_field(a.pid, "VmHWM")
    for name, poison in POISON.items():
        set_all_replies(fake, poison)
        fake.cut()
        since, before = boottime_ns(), fake.accepted
        wait_until(lambda: fake.accepted >= before + 5, 10, name)
        # There are two connections. After two failures, each pauses for 25 to 50 ms at least.
        assert fake.accepted - before <= 8 + (boottime_ns() - since) / S * 2 * 40
        assert a.process.poll() is None, name
    wait_reason(a, "store-unreachable", state="unknown")
    assert status_field(a.pid, "VmHWM") < memory + 32 * 1024
    files = a.open_files()
    set_all_replies(fake, None)
    a.wait_leader()
    assert a.open_files() <= files + 4
    assert_alive(a)


@pytest.mark.parametrize("kind", ["renew", "SUBSCRIBE"])
def test_broken_protocol_on_a_working_connection(fake, start, kind, timely):
    """Only requests on that connection become unsure."""
    a = start("pod-a", *QUICK, store=fake.url)
    token = a.wait_leader().token
    wait_until(lambda: fake.push(b""), 5, "a subscriber")
    for poison in (b"*1073741824\r\n", b"\0\r\n", b"$70000\r\n" + bytes(70002)):
        before = fake.count(kind)
        fake.set_reply(kind, poison)
        if kind == "SUBSCRIBE":
            fake.push(poison)
        wait_until(lambda: fake.count(kind) > before, 5)
        fake.set_reply(kind, None)
        renewed = fake.count("renew")
        wait_until(lambda: fake.count("renew") > renewed, 5)
        assert a.check().token == token


def test_connection_closed_in_the_middle_of_a_reply(fake, start):
    a = start("pod-a", *SHORT, store=fake.url)
    a.wait_leader()
    at = 0

    def truncate(kind):
        def answer(args):
            nonlocal at
            at += 5
            return ReplyAndClose(fake.default_reply(kind, args)[:at])
        return answer
    for kinds, until in ((("acquire", "renew", "release"), 140), (("ROLE",), 30),
                         (("SUBSCRIBE",), 30)):
        at = 0
        for kind in kinds:
            fake.set_reply(kind, truncate(kind))
        fake.cut()
        wait_until(lambda: at >= until, 20, f"{kinds} cut at every position")
        set_all_replies(fake, None)
        a.wait_leader()
    assert_alive(a)


def test_connections_killed_under_load(redis, start):
    names = [f"job-{n}" for n in range(30)]
    a = start("pod-a", *SHORT, elections=names)
    wait_until(lambda: all(a.leads(n) for n in names), 10)
    files = a.open_files()
    with Resp(redis.port) as killer:
        began, killed = boottime_ns(), 0
        # A busy host needs more time for 50 connections.
        while boottime_ns() - began < 1.5 * S or (killed < 50 and boottime_ns() - began < 10 * S):
            killed += killer.call("CLIENT", "KILL", "TYPE", "normal")
            killed += killer.call("CLIENT", "KILL", "TYPE", "pubsub")
    assert killed >= 50
    wait_until(lambda: all(a.leads(n) for n in names), 10, "leader of all elections again")
    wait_until(lambda: a.open_files() <= files + 2, 5)
    assert_alive(a)


@pytest.mark.parametrize("stage", ["full queue", "no greeting", "no answer", "refused", "pause"])
def test_stops_while_connecting(folder, closing, fake, start, stage):
    store = fake.url
    if stage == "full queue":
        server = closing(Redis(folder + "/full", ["--tcp-backlog", "1"]))
        server.freeze()
        for _ in range(8):
            s = closing(socket.socket())
            s.setblocking(False)
            s.connect_ex(("127.0.0.1", server.port))
        store = server.url
    elif stage == "no greeting":
        set_all_replies(fake, NO_REPLY)
    elif stage == "no answer":
        fake.set_reply("acquire", NO_REPLY)
    elif stage == "refused":
        fake.close()
    else:
        fake.set_reply("ROLE", CLOSE)
    a = start("pod-a", "--ttl", "1s", store=store)
    if stage in ("no greeting", "no answer", "pause"):
        kind = "acquire" if stage == "no answer" else "ROLE"
        wait_until(lambda: fake.count(kind) > 0, 5)
    assert a.stop() == 0


def test_unsolicited_messages(fake, start, sample, timely):
    """On the subscriber's connection, invalid ones close it and unknown ones are ignored. They
    never end the lease or have any other effect."""
    a = start("pod-a", *QUICK, store=fake.url, fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a])
    for data in (message("gavel:{default/b}:released", "7 clean"), message(CHANNEL, "7 clean"),
                 message(CHANNEL, "clean"), message(CHANNEL, "x" * 5000),
                 array("message"), array("message", CHANNEL), array("pmessage", "*", CHANNEL, "7"),
                 array("unsubscribe", CHANNEL, "0"), b"*0\r\n", b"*-1\r\n", b"+PONG\r\n",
                 bulk("pong"), b"-ERR nothing\r\n", array("pong", "")):
        wait_until(lambda: fake.push(data), 5, "a subscriber")
    renewed = requests(a, "renew", "yes")
    wait_until(lambda: requests(a, "renew", "yes") >= renewed + 2, 5)
    assert a.check().token == token and requests(a, "acquire", "yes") == 1
    assert_alive(a)
    sampler.stop()
    assert sampler.share(a) == 1


def test_takeover_without_a_subscriber(fake, start):
    """A follower that cannot subscribe takes the lock at its next attempt, within a third of the
    ttl."""
    a = start("pod-a", "--ttl", "1500ms", "--mode", "efficiency", store=fake.url)
    a.wait_leader()
    fake.set_reply("SUBSCRIBE", CLOSE)
    b = start("pod-b", "--ttl", "1500ms", "--mode", "efficiency", store=fake.url)
    b.wait_state("follower")
    assert a.stop() == 0
    b.wait_leader(3)
    # Look in the log, because the status reason changes to `renewed` with the first renewal.
    wait_until(lambda: b.event("state", to="leader", reason="acquired"), 5)


def test_backs_off_if_the_subscriber_is_always_closed(fake, start):
    """Its pauses do not depend on the requests that succeed meanwhile."""
    names = [f"job-{n}" for n in range(20)]
    fake.set_reply("SUBSCRIBE", CLOSE)
    a = start("pod-a", *SHORT, elections=names, store=fake.url)
    wait_until(lambda: all(a.leads(n) for n in names), 10)
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 1.5 * S)
    assert fake.count("renew", since=since) > 100
    # The first pause is at least 25 ms, and pauses double, with jitter of up to half.
    assert fake.count("SUBSCRIBE", since=since) <= 7
