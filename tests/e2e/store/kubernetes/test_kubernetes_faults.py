"""Requests to the API server, and replies that only the fake gives on demand."""

import json
from typing import Any

import pytest

from e2e.support.faults import all_output
from e2e.support.replicas import TTL_S, Replicas, seconds_since, wait_problem, wait_renewed
from kit.clock import S, boottime_ns, wait_until
from kit.fake_api_server import Request
from kit.kubernetes import FakeKubernetes, lease_path
from kit.violation import in_time

pytestmark = pytest.mark.usefixtures("timely")

EXPIRED = b'{"type":"ERROR","object":{"kind":"Status","reason":"Expired","code":410}}\n'
GARBAGE = [b"", b"<html>", b"[]", b"{}", b'{"metadata":{"resourceVersion":7},"spec":[]}', b"[" * 100_000,
           b'{"metadata":{"resourceVersion":"%s"}}' % (b"7" * 500), b" " * (8 << 20)]


@pytest.fixture
def server(fake_api: FakeKubernetes) -> FakeKubernetes:
    return fake_api


def about_lock(request: Request) -> bool:
    """The members' records are in another Lease."""
    return (json.loads(request.body)["metadata"]["name"] if request.verb == "create" else request.name) == "a"


def test_steady_lock_costs_only_renewals(server: FakeKubernetes, replicas: Replicas) -> None:
    leader, *_ = replicas.elect(3)
    wait_renewed(leader)
    assert not any("resourceVersion" in read.query for read in server.requests(verb="get")), "would read a cache"
    server.server.requests.clear()
    wait_renewed(leader, 4)
    patches = server.requests(verb="patch", name="a")
    assert len(patches) <= 5 and len(server.requests(name="a")) - len(patches) <= 2, server.requests()
    assert all(json.loads(p.body)["metadata"]["resourceVersion"] and "timeout" in p.query for p in patches)


def test_no_token_over_plain_http(kubernetes: FakeKubernetes, replicas: Replicas) -> None:
    replicas.leader(store=kubernetes.url)
    assert {request.token for request in kubernetes.requests()} == {""}


def test_leader_outlasts_one_failed_renewal(server: FakeKubernetes, replicas: Replicas) -> None:
    leader, _ = replicas.elect()
    faults: list[dict[str, Any]] = [
        {"status": 503}, {"status": 504, "applied": True}, {"hang_up": True}, {"hang_up": True, "applied": True},
        {"reply_delay_s": 5}, {"request_delay_s": 1}, {"status": 401},
        {"status": 429, "body": b"Too many requests", "headers": {"Retry-After": "10"}}]
    for members in faults:
        fault = server.fault("patch", when=about_lock, times=1, **members)
        wait_until(lambda: fault.hits, what=f"a renewal meets {members}")
        wait_renewed(leader, 1)


@pytest.mark.parametrize("fault, word", [
    ({"status": 500, "body": b'{"message":"etcdserver: mvcc: database space exceeded"}'}, "space exceeded"),
    ({"status": 504, "applied": True}, "504"),
    ({"reply_delay_s": 5}, "timeout"),
], ids=["refused", "applied", "late"])
def test_reads_do_not_extend_a_lease(server: FakeKubernetes, replicas: Replicas, fault: dict[str, Any],
                                     word: str) -> None:
    leader, = replicas.elect(1)
    server.fault("patch", **fault)
    since = boottime_ns()
    replicas.wait_no_leader()
    assert seconds_since(since) < TTL_S
    wait_problem(leader, word)
    server.heal()
    replicas.wait_takeover()


def test_throttled_candidate_waits(server: FakeKubernetes, replicas: Replicas) -> None:
    fault = server.fault(when=about_lock, status=429, body=b"Too many", headers={"Retry-After": "2"})
    wait_problem(replicas.add(ttl_s=15), "429")
    wait_until(lambda: fault.hits >= 3, 15)
    _, first, second, *_ = server.requests(name="a")
    assert second.arrived_ns - first.arrived_ns >= 1.9 * S


@pytest.mark.parametrize("members", [
    {"silent": True}, {"status": 410}, {"status": 200, "body": EXPIRED}, {"status": 200, "body": b"\n".join(GARBAGE)},
], ids=["silent", "gone", "expired", "garbage"])
def test_polls_replace_a_broken_watch(server: FakeKubernetes, replicas: Replicas, members: dict[str, Any]) -> None:
    fault = server.fault("watch", **members)
    leader, _ = replicas.elect()
    wait_renewed(leader)
    since = boottime_ns()
    leader.stop()
    in_time(replicas.wait_takeover(since) < TTL_S * 2 / 3)
    assert 1 <= fault.hits < 15, "it backs off"


def test_ended_watch_resumes_from_a_version(server: FakeKubernetes, replicas: Replicas) -> None:
    """Kubernetes 1.34 on an older etcd fails every watch without one."""
    server.fault("watch", when=lambda r: "resourceVersion" not in r.query, status=200, body=b'{"type":"ERROR"}\n')
    leader, _ = replicas.elect()
    wait_renewed(leader)
    server.server.requests.clear()
    server.disconnect()
    wait_until(lambda: any("resourceVersion" in r.query for r in server.requests(verb="watch")), 5, "a new watch")


def test_stale_read_of_a_release_takes_nothing(server: FakeKubernetes, replicas: Replicas) -> None:
    replicas.create_released_record()
    stale = json.dumps(server.lease()).encode()
    leader = replicas.leader()
    server.fault("get", when=about_lock, status=200, body=stale)
    misled = replicas.add()
    wait_until(lambda: server.requests(name="a", status=409), 30, "it tries to take the Lease")
    wait_renewed(leader)
    assert len(server.requests(name="a", status=409)) < 50 and not misled.event("state", to="leader")


def test_garbage_is_no_grant(server: FakeKubernetes, replicas: Replicas) -> None:
    faults = [server.fault("create", when=about_lock, status=201, body=body, times=1) for body in GARBAGE]
    pod = replicas.add("--mode", "efficiency")
    pod.wait_leader(30)
    assert faults[-1].hits and server.lease()["spec"]["holderIdentity"] == pod.identity


def test_quoted_token_is_not_shown(server: FakeKubernetes, replicas: Replicas) -> None:
    token = replicas.account.token
    server.fault(status=400, body=json.dumps({"message": f"bad header: Bearer {token}"}).encode())
    pod = replicas.add()
    wait_problem(pod, "400")
    assert token[:20] not in str(all_output(pod))


def test_coordinated_lease_is_left_alone(server: FakeKubernetes, replicas: Replicas) -> None:
    lease = server.apply(lease_path(), "a", {"spec": {"strategy": "OldestEmulationVersion"}})
    wait_problem(replicas.add(), "strategy")
    assert server.lease() == lease
