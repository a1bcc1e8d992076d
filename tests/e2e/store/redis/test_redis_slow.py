"""What only Redis needs on slow links, and what a new leader learns from its record."""

from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.faults import requests
from kit.clock import S, boottime_ns, wait_until
from kit.fake_redis import FakeRedis, array
from kit.redis_server import Redis
from kit.redlock import Nodes
from kit.relay import Relay
from kit.sidecar import LONG, Sidecar

Start = Callable[..., Sidecar]
Closing = Callable[[Any], Any]


def test_slow_sentinel_behind_a_silent_and_a_dead_one(redis: Redis, relay: Relay, closing: Closing,
                                                      start: Start) -> None:
    sentinel = closing(FakeRedis())
    sentinel.set_reply("SENTINEL", array("127.0.0.1", relay.port))
    silent, dead, slow = (closing(Relay(sentinel.port)) for _ in range(3))
    silent.freeze()
    dead.refuse()
    for way in (slow, relay):
        way.slow(0.45, spread=0)
    hosts = ",".join(f"127.0.0.1:{way.port}" for way in (silent, dead, slow))
    a = start("pod-a", "--ttl", "2s", "--mode", "efficiency", store=f"redis+sentinel://{hosts}/my")
    a.wait_leader(15)
    wait_until(lambda: redis.cli("PUBSUB", "CHANNELS") and sentinel.count("SUBSCRIBE"), 10, "both subscriptions")


def test_keeps_trying_behind_a_proxy_that_swallows_connections(relay: Relay, start: Start) -> None:
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", store=relay.url)
    a.wait_leader()
    relay.freeze()
    for _ in range(18):  # several leases
        before = relay.connections
        wait_until(lambda: relay.connections > before, 1.1, "the next attempt")
    relay.freeze_connections()
    relay.freeze(())
    a.wait_leader()


def test_silent_server_is_reported_before_the_lease_ends(relay: Relay, start: Start) -> None:
    a = start("pod-a", "--ttl", "4s", "--mode", "efficiency", store=relay.url)
    token = a.wait_leader().token
    relay.freeze()
    wait_until(lambda: a.event("store-connect-failed"), 5, "the log line")
    assert a.metrics()["gavel_store_up"] == 0
    relay.thaw()
    wait_until(lambda: a.metrics()["gavel_store_up"] == 1, 5, "the late reply")
    assert a.check().token == token


def test_check_of_the_subscription_is_put_off(relay: Relay, start: Start) -> None:
    """On a fast server it comes after 6.7 to 10 s, at the same time in replicas that started together."""
    sent: list[int] = []
    relay.tap = lambda _, data, arrived_ns: b"SUBSCRIBE" in data and sent.append(arrived_ns)
    a = start("pod-a", "--ttl", "3s", store=relay.url)
    wait_until(lambda: sent and requests(a, "acquire", "yes"), 20, "it has subscribed")
    relay.slow(0.2, spread=0)
    wait_until(lambda: boottime_ns() > sent[0] + 9 * S, 20, poll=0.1)
    assert not [at_ns for at_ns in sent if 6 * S < at_ns - sent[0] < 9 * S]
    if LONG:
        wait_until(lambda: sent[-1] > sent[0] + 9 * S, 60, "the check", poll=0.1)


@pytest.mark.usefixtures("replica")
@pytest.mark.parametrize("slow", ["master", "replica"])
def test_slow_acknowledgements_keep_the_leader(relay: Relay, link: Relay, start: Start, slow: str) -> None:
    a = start("pod-a", "--ttl", "3s", "--mode", "efficiency", "--redis-wait-replicas", "1", store=relay.url)
    token = a.wait_leader(10).token
    before = wait_until(lambda: requests(a, "renew", "yes"), 5)
    if slow == "master":
        relay.slow(0.75, spread=0)
    else:
        link.slow(0.38, spread=0)
    wait_until(lambda: requests(a, "renew", "yes") >= before + 3, 10, "more renewals")
    assert a.check().token == token


@pytest.mark.parametrize("count", [1, 3])
def test_new_leader_knows_how_the_last_lease_ended(folder: str, closing: Closing, start: Start, count: int) -> None:
    nodes = closing(Nodes(folder, count))

    def join(name: str) -> Sidecar:
        return start(name, "--ttl", "1s", store=nodes.url(name) if count > 1 else nodes[0].url(name))

    def predecessor(pod: Sidecar) -> tuple[str, str]:
        event = wait_until(lambda: pod.event("took-over"), 10, "a takeover")[0]
        return event["previous_holder"], event["previous_lease"]

    a = join("pod-a")
    a.wait_leader()
    b = join("pod-b")
    b.wait_state("follower")
    assert a.stop() == 0
    assert predecessor(b) == ("pod-a", "released")
    c = join("pod-c")
    wait_until(lambda: requests(c, "acquire", "no") > 6, 10, "it has watched the leader's stamps")
    b.kill9()
    assert predecessor(c) == ("pod-b", "expired")
