"""Takeovers and outages on etcd and Kubernetes. Each test prints what it measured."""

import statistics
import time
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.replicas import API_SERVERS, TTL_S, Closing, Replicas, seconds_since, wait_problem, wait_renewed
from e2e.support.takeovers import wait_settled
from kit.clock import boottime_ns, wait_until
from kit.etcd import Etcd
from kit.kubernetes import Kubernetes, RealKubernetes
from kit.relay import Relay
from kit.sidecar import LONG, TIMING
from kit.violation import in_time

Server = Etcd | Kubernetes
Report = Callable[[str], None]
SLACK_S = 0.4

pytestmark = [pytest.mark.usefixtures("timely")] if TIMING else []


@pytest.fixture(params=["etcd", *(["etcd3"] if LONG else []), *API_SERVERS])
def server(request: pytest.FixtureRequest) -> Any:
    return request.getfixturevalue(request.param)


@pytest.fixture
def report(request: pytest.FixtureRequest) -> Report:
    return lambda text: print(f"\n{request.node.name}: {text}")


def quorum_of(server: Server) -> list[Any]:
    """The processes to freeze so that nothing can be written. Where possible, sidecars still reach a server."""
    if isinstance(server, Etcd):
        return server.nodes[-2:]
    return [server.etcd if isinstance(server, RealKubernetes) else server]


@pytest.mark.quick
def test_clean_handover_does_not_wait_for_a_poll(replicas: Replicas, report: Report) -> None:
    pods = replicas.elect(3, ttl_s=30)
    gaps = []
    for _ in range(20 if LONG else 3):
        leader = wait_settled(pods)[0]
        since = boottime_ns()
        assert leader.stop() == 0
        gaps.append(replicas.wait_takeover(since))
        assert not leader.event("store"), "a lost race is not a problem"
        leader.start()
    report(f"median {statistics.median(gaps):.3f} s, max {max(gaps):.3f} s, including the validity of 0.2 s")
    in_time(max(gaps) < (1 if TIMING else 5))


def test_takeover_one_ttl_after_the_last_renewal(replicas: Replicas, report: Report) -> None:
    pods = replicas.elect(3)
    gaps = []
    for _ in range(5 if LONG else 1):
        leader = wait_settled(pods)[0]
        wait_renewed(leader, 1)
        leader.kill9()
        gaps.append(replicas.wait_takeover(boottime_ns()))
        leader.start()
    report(f"{min(gaps):.2f} to {max(gaps):.2f} s")
    assert TTL_S - SLACK_S < min(gaps)
    in_time(max(gaps) < TTL_S + SLACK_S, gaps)


def test_leader_outlasts_a_short_loss_of_quorum(server: Server, replicas: Replicas) -> None:
    # A cluster then elects its own leader, which can take 3 s.
    ttl_s = 18 if isinstance(server, Etcd) and len(server.nodes) > 1 else 6
    leader, _ = replicas.elect(ttl_s=ttl_s)
    wait_renewed(leader, 1)
    for process in quorum_of(server):
        process.freeze()
    time.sleep(0.55 * ttl_s)  # a renewal is due and times out
    for process in quorum_of(server):
        process.thaw()
    wait_renewed(leader)


def test_leader_outlasts_a_restart_of_the_server(server: Server, replicas: Replicas, report: Report) -> None:
    ttl_s = 30 if isinstance(server, RealKubernetes) else 6
    leader, follower = replicas.elect(ttl_s=ttl_s)
    since = boottime_ns()
    server.stop()
    time.sleep(ttl_s / 3)  # a renewal is due
    server.start()
    report(f"away for {seconds_since(since):.1f} s with a ttl of {ttl_s} s")
    wait_renewed(leader)
    if isinstance(server, RealKubernetes):
        # It now refuses a watch from the old version, and may refuse one without a version. Polls try them in turn.
        polls = 'gavel_store_requests_total{op="acquire",result="no"}'
        before = follower.metrics()[polls]
        wait_until(lambda: follower.metrics()[polls] >= before + 2, ttl_s, "the follower polls twice", poll=0.1)
    since = boottime_ns()
    leader.stop()
    in_time(replicas.wait_takeover(since) < 0.2 + SLACK_S, f"the follower watches again:\n{follower.log()}")


@pytest.mark.parametrize("outage", ["killed", "no_quorum"])
def test_outage_longer_than_the_ttl(server: Server, replicas: Replicas, report: Report, outage: str) -> None:
    pods = replicas.elect()
    switches = [(server.stop, server.start)] if outage == "killed" else [(p.freeze, p.thaw) for p in quorum_of(server)]
    for off, _ in switches:
        off()
    since = boottime_ns()
    replicas.wait_no_leader()
    stopped = seconds_since(since)
    for pod in pods:
        wait_problem(pod, "127.0.0.1:")
    time.sleep(max(0, 1.5 * TTL_S - seconds_since(since)))
    for _, on in switches:
        on()
    resumed = replicas.wait_takeover(boottime_ns())
    report(f"the leader stopped after {stopped:.2f} s; a new one {resumed:.2f} s after the server was ready")
    assert stopped < TTL_S
    in_time(resumed < 3 * TTL_S)


def test_dead_connections_are_replaced(server: Server, replicas: Replicas, closing: Closing) -> None:
    """The leader connects again in time, and the follower's poll finds what its watch misses."""
    relay = closing(Relay(server.port))
    leader, _ = replicas.elect(store=server.url_for([relay.port]) if isinstance(server, Etcd) else "",
                               env={"KUBERNETES_SERVICE_PORT": str(relay.port)})
    assert relay.freeze_connections() >= 2
    wait_renewed(leader, 3)
    since = boottime_ns()
    leader.stop()
    in_time(replicas.wait_takeover(since) < TTL_S)


@pytest.mark.quick
def test_deleted_record_is_not_a_release(replicas: Replicas, report: Report) -> None:
    replicas.elect()
    since = boottime_ns()
    replicas.delete_record()
    replicas.wait_no_leader()
    stopped = seconds_since(since)
    taken = replicas.wait_takeover(since)
    report(f"the leader stopped after {stopped:.2f} s; a new one after {taken:.2f} s")
    assert TTL_S <= taken
    assert not TIMING or stopped < TTL_S / 3 + SLACK_S
    in_time(not TIMING or taken < 2 * TTL_S)


@pytest.mark.quick
def test_restored_release_is_not_believed(server: Server, replicas: Replicas, report: Report) -> None:
    """The backup says that the lock is free, while a frozen leader has a newer grant."""
    replicas.create_released_record()
    server.snapshot()
    leader, follower = replicas.elect()
    leader.freeze()
    server.restore()
    report(f"a new leader {replicas.wait_takeover(boottime_ns()):.2f} s after the server was ready")
    assert follower.event("state", to="pending"), follower.log()
    leader.thaw()
    assert wait_settled([leader, follower])[0] is follower
