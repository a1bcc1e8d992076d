"""--follow-pod, on the fake API server. deploy/test_cluster.py has it under a real kubelet."""

import base64
import contextlib
import json
import re
import socket
from collections.abc import Callable, Iterator

import pytest

from kit.clock import wait_until
from kit.json_http import Json
from kit.kubernetes import POD_RULE, FakeKubernetes, lease_rules
from kit.schedule import RawCall
from kit.sidecar import LONG, Sidecar

Start = Callable[..., Sidecar]
PODS = "/api/v1/namespaces/default/pods"


class Pods(FakeKubernetes):
    """Has the pod pod-a, which is not ready."""

    def __init__(self, folder: str, start: Start) -> None:
        super().__init__(folder + "/cluster")
        self._start_sidecar = start
        self.gavel = self.account("gavel", [POD_RULE])
        self.add_pod("pod-a")

    def sidecar(self, identity: str = "pod-a", env: dict[str, str] | None = None) -> Sidecar:
        return self._start_sidecar(identity, "--follow-pod", "--mode", "efficiency", "--page-dir", "off",
                                   store=f"local:{self.folder}/state", env=self.gavel.env if env is None else env)

    def set_ready(self, ready: bool, pod: str = "pod-a") -> None:
        self.call("PATCH", f"{PODS}/{pod}", {"status": {"conditions": [
            {"type": "Initialized", "status": "True"}, {"type": "Ready", "status": str(ready)}]}})

    def bind_token(self, pod: Json) -> None:
        claims = json.dumps({"aud": ["~~~???"], "kubernetes.io": {"pod": pod}})  # has - and _ in base64url
        token = f"e30.{base64.urlsafe_b64encode(claims.encode()).decode().rstrip('=')}.c2lnbmF0dXJl"
        self.server.tokens[token] = self.server.tokens[self.gavel.token]
        self.gavel.write("token", token)

    def wait_watched(self, times: int = 1) -> None:
        wait_until(lambda: len(self.requests(verb="watch", status=200)) >= times, 30, "it watches")


@pytest.fixture
def pods(folder: str, start: Start) -> Iterator[Pods]:
    with contextlib.closing(Pods(folder, start)) as server:
        yield server


def expect(sidecar: Sidecar, condition: str) -> None:
    wait_until(lambda: sidecar.status()["condition"] == condition, 30, f"it is {condition}")


def states(sidecar: Sidecar) -> list[str]:
    return [event["state"] for event in sidecar.event("pod-changed")]


def warning(sidecar: Sidecar) -> str:
    (event,) = wait_until(lambda: sidecar.event("pod-unknown"), 30)
    return f"{event['problem']}; {event['comment']}"


def test_one_watch_brings_each_change(pods: Pods) -> None:
    a = pods.sidecar()
    pods.wait_watched()
    expect(a, "unready")
    for ready in (True, False):
        pods.set_ready(ready)
        expect(a, "ready" if ready else "unready")
    pods.call("PATCH", PODS + "/pod-a", {"metadata": {"deletionTimestamp": "2030-01-01T00:00:00Z"}})
    expect(a, "leaving")
    with contextlib.closing(RawCall(a)) as call:
        call.ask("report", 3_600_000)
        assert call.lines.readline().startswith(b"wait this replica is leaving")
    assert a.stop() == 0
    assert states(a) == ["unready", "ready", "unready", "terminating"] and not a.event("pod-unknown")
    assert [request.verb for request in pods.requests()] == ["get", "watch"]


@pytest.mark.parametrize("how", ["seen", "during an outage", "replaced during an outage"])
def test_a_pod_that_is_gone_is_leaving(pods: Pods, how: str) -> None:
    a = pods.sidecar()
    pods.wait_watched()
    if "outage" in how:
        pods.stop()
    pods.call("DELETE", PODS + "/pod-a")
    if "replaced" in how:
        pods.add_pod("pod-a")
    pods.start()
    expect(a, "leaving")


def test_an_outage_keeps_the_last_state(pods: Pods) -> None:
    a = pods.sidecar()
    pods.wait_watched()
    fault = pods.fault(status=503)
    pods.disconnect()
    wait_until(lambda: fault.hits >= 3)
    assert a.status()["condition"] == "unready"
    pods.set_ready(True)
    pods.heal()
    expect(a, "ready")


def test_the_token_names_the_pod(pods: Pods) -> None:
    pods.add_pod("other")
    pods.set_ready(True, "other")
    pods.bind_token({"name": "pod-a", "uid": pods.call("GET", PODS + "/pod-a")["metadata"]["uid"]})
    a = pods.sidecar("other")
    assert wait_until(lambda: a.event("pod-changed"))[0]["pod"] == "pod-a" and states(a) == ["unready"]


def test_a_missing_pod_is_named(pods: Pods) -> None:
    a = pods.sidecar("node-1")
    assert "GAVEL_IDENTITY" in warning(a)
    expect(a, "ready")
    hosts = [host for host in [socket.gethostname()] if re.fullmatch("[-.a-z0-9]+", host)]
    assert [request.name for request in pods.requests()][:1 + len(hosts)] == ["node-1", *hosts]


@pytest.mark.parametrize("verbs", [[], ["get"]])
def test_without_the_right_it_warns_and_leads(pods: Pods, verbs: list[str]) -> None:
    pods.account("gavel", [*lease_rules("a"), {**POD_RULE, "verbs": verbs}])
    a = pods.sidecar()
    assert "403" in warning(a) and "get and watch pods" in warning(a)
    expect(a, "ready")
    a.wait_leader()
    if LONG:
        pods.account("gavel", [POD_RULE])
        expect(a, "unready")
    assert pods.gavel.token not in a.log()


def test_outside_a_pod_it_warns_and_leads(pods: Pods) -> None:
    a = pods.sidecar(env={"KUBERNETES_SERVICE_HOST": ""})
    assert "this is not a pod" in warning(a)
    expect(a, "ready")
    a.wait_leader()


@pytest.mark.long
def test_a_server_that_never_answers(pods: Pods) -> None:
    pods.freeze()
    a = pods.sidecar()
    assert a.status()["condition"] == "unready"
    assert "network policy" in warning(a)
    expect(a, "ready")
    pods.thaw()
    expect(a, "unready")


@pytest.mark.long
def test_a_watch_without_events_is_replaced(pods: Pods) -> None:
    pods.fault("watch", silent=True, times=1)
    a = pods.sidecar()
    pods.wait_watched()
    pods.set_ready(True)
    expect(a, "ready")
