"""Redis by host name: look-ups that hang or fail, and names with several addresses."""

import socket

import pytest

from e2e.support.faults import QUICK, assert_alive, assert_within, wait_reason
from e2e.support.takeovers import outlast_doubt
from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.nameshim import NameShim
from kit.ports import has_ipv6
from kit.redis_server import Redis
from kit.resp import Resp
from kit.sidecar import TIMING
from kit.violation import in_time


def test_hanging_lookup_does_not_delay_answers(redis, start, folder, sample, timely):
    """Only one look-up is in flight at a time, however many attempts there are."""
    names = NameShim(folder, "127.0.0.1")
    a = start("pod-a", *QUICK, store=names.url(redis.port), env=names.env, fixed_port=True)
    token = a.wait_leader().token
    sampler = sample([a], every_ms=20)
    names.block_lookups()
    redis.cli("CLIENT", "KILL", "TYPE", "normal")
    redis.cli("CLIENT", "KILL", "TYPE", "pubsub")
    began = boottime_ns()
    while boottime_ns() - began < 1.2 * S:
        sent = boottime_ns()
        assert a.request("/v1/leader").status in (200, 503)
        assert a.probe("/livez").status == 200
        took = boottime_ns() - sent - timely.worst_ns(sent, boottime_ns())
        in_time(not TIMING or took < 100 * MS, f"two answers took {took / MS} ms")
    wait_stopped(lambda: a.event("state", to="unknown", reason="deadline"), 8, "its lease expires")
    wait_reason(a, "store-unreachable", "looking up redis.test: timed out", state="unknown")
    assert names.lookups()[1:] == (1, 1)
    outlast_doubt(a)
    names.resolve_to("127.0.0.1")
    assert a.wait_leader().token > token
    assert names.lookups()[2] == 1
    assert_alive(a)
    sampler.stop()


def test_hanging_lookup_does_not_delay_the_exit(redis, start, folder):
    names = NameShim(folder, "127.0.0.1")
    names.block_lookups()
    a = start("pod-a", *QUICK, store=names.url(redis.port), env=names.env)
    wait_until(lambda: names.lookups()[1] == 1, 5)
    assert a.stop(5) == 0
    assert a.event("stopped")


def test_unknown_name_is_reported_and_looked_up_again(redis, start, folder, timely):
    names = NameShim(folder)
    a = start("pod-a", *QUICK, store=names.url(redis.port), env=names.env)
    wait_reason(a, "store-unreachable", "redis.test", state="unknown")
    names.resolve_to("127.0.0.1")
    since = boottime_ns()
    a.wait_leader()
    assert_within(since, 1)


class Redis6(Redis):
    """Listens only on ::1."""
    def cli(self, *args):
        with Resp(self.port, host="::1") as resp:
            return resp.call(*args)


@pytest.mark.parametrize("dead", ["refused", "black hole"])
def test_first_address_does_not_work(redis, start, folder, dead):
    names = NameShim(folder, "127.0.0.2", "127.0.0.1")
    with socket.socket() as hole:
        if dead == "black hole":
            hole.bind(("127.0.0.2", redis.port))
            hole.listen(0)
            fillers = [socket.socket() for _ in range(6)]
            for s in fillers:
                s.setblocking(False)
                s.connect_ex(("127.0.0.2", redis.port))
        a = start("pod-a", *QUICK, store=names.url(redis.port), env=names.env)
        a.wait_leader()
        if dead == "black hole":
            for s in fillers:
                s.close()


@pytest.mark.skipif(not has_ipv6(), reason="no IPv6 on this host")
def test_localhost_with_a_server_on_one_address_family(folder, closing, start):
    redis = closing(Redis6(folder + "/six", ["--bind", "::1"]))
    for order in (("127.0.0.1", "::1"), ("::1", "127.0.0.1")):
        names = NameShim(folder, *order)
        a = start("pod-" + order[0].replace(":", "")[:1], *QUICK, "--drain", "none",
                  store=names.url(redis.port), env=names.env)
        a.wait_leader()
        assert a.stop() == 0
