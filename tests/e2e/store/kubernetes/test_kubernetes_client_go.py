"""gavel shares a Lease with client-go. kube-scheduler is the other candidate."""

import pytest

from e2e.support.replicas import Closing, Replicas, seconds_since, wait_renewed
from e2e.support.takeovers import wait_status
from kit.client_go import ClientGo
from kit.clock import boottime_ns, wait_until
from kit.daemon import find_program
from kit.kubernetes import Kubernetes
from kit.violation import in_time

TTL_S = 4

pytestmark = [pytest.mark.long, pytest.mark.skipif(not find_program("kube-scheduler"), reason="needs kube-scheduler")]


@pytest.fixture
def server(real_api: Kubernetes) -> Kubernetes:
    return real_api


@pytest.mark.parametrize("clean", [True, False], ids=["release", "crash"])
def test_takeover_in_both_directions(server: Kubernetes, replicas: Replicas, folder: str, closing: Closing,
                                     clean: bool) -> None:
    pod, = replicas.elect(1, ttl_s=TTL_S)
    scheduler = closing(ClientGo(server, folder, "a", f"--leader-elect-lease-duration={TTL_S}s",
                                 "--leader-elect-renew-deadline=3s", "--leader-elect-retry-period=200ms"))
    wait_until(scheduler.competes, 60, "client-go competes", poll=0.1)
    wait_renewed(pod, 6)
    since = boottime_ns()
    (pod.stop if clean else pod.kill9)()
    wait_until(scheduler.leads, 30, "client-go leads", poll=0.02)
    theirs = seconds_since(since)

    pod.start()
    wait_status(pod, state="follower", holder=server.lease()["spec"]["holderIdentity"])
    wait_until(lambda: seconds_since(pod.started_ns) > 2 * TTL_S, 30, poll=0.1)
    assert scheduler.running and not pod.event("state", to="leader")
    since = boottime_ns()
    (scheduler.stop if clean else scheduler.kill)()
    ours = replicas.wait_takeover(since)
    print(f"\nclient-go took over after {theirs:.2f} s, gavel after {ours:.2f} s")
    if clean:
        in_time(theirs < 1.5 and ours < 1.5)
    else:
        assert TTL_S - 0.2 < theirs and TTL_S + 0.5 < ours
        in_time(max(theirs, ours) < TTL_S + 2)
