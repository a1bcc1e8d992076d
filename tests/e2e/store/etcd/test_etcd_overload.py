"""100 replicas on an etcd that serves 250 requests per ttl: 25 a second with the default ttl."""

import time

import pytest

from e2e.support.replicas import Closing, Replicas, seconds_since, wait_renewed
from kit.clock import boottime_ns, wait_until
from kit.etcd import Etcd
from kit.relay import Relay
from kit.sidecar import LONG, Sidecar

TTL_S = 10 if LONG else 4
REQUESTS_PER_S = 250 / TTL_S

pytestmark = pytest.mark.usefixtures("timely")


def wait_rest(relay: Relay) -> None:
    def is_at_rest() -> bool:
        before = relay.requests
        time.sleep(TTL_S / 2)  # longer than the time between two polls
        return bool(relay.requests - before < 25)
    wait_until(is_at_rest, 6 * TTL_S, "the load returns to rest")


def wait_leader(pods: list[Sidecar], timeout_s: float) -> Sidecar:
    leader: Sidecar = wait_until(lambda: [p for p in pods if p.event("state", to="leader") and p.leads()],
                                 timeout_s, "a leader", poll=0.1)[0]
    return leader


def test_bursts_pass(etcd: Etcd, folder: str, closing: Closing) -> None:
    relay = closing(Relay(etcd.port))
    replicas = Replicas(etcd, folder, closing)
    store = etcd.url_for([relay.port])
    leader = replicas.leader(store=store, ttl_s=TTL_S)
    pods = [replicas.add(store=store, ttl_s=TTL_S) for _ in range(99)]
    wait_rest(relay)
    relay.throttle(REQUESTS_PER_S)
    for end, limit_s in ((Sidecar.stop, TTL_S), (Sidecar.kill9, 2 * TTL_S)):
        since, connections = boottime_ns(), relay.connections
        end(leader)
        leader = wait_leader(pods, limit_s)
        pods.remove(leader)
        elected_s = seconds_since(since)
        wait_rest(relay)
        print(f"\n{end.__name__}: a leader after {elected_s:.1f} s, at rest after {seconds_since(since):.1f} s, "
              f"{relay.connections - connections} new connections")
        wait_renewed(leader, 1)
        assert relay.connections - connections < len(pods), "followers keep their connections and watches"
    if LONG:  # requests pile up while the server hangs
        etcd.freeze()
        time.sleep(1.5 * TTL_S)
        etcd.thaw()
        since = boottime_ns()
        wait_leader([leader, *pods], 12 * TTL_S)
        print(f"outage: a leader after {seconds_since(since):.1f} s")
        wait_rest(relay)
