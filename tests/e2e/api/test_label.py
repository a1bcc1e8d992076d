"""--leader-label, on the fake API server and with --long also on a real one."""

import contextlib
import os
from collections.abc import Callable, Iterator

import pytest

from kit.clock import wait_until
from kit.kubernetes import LABEL_RULE, FakeKubernetes, Kubernetes, RealKubernetes, has_real_server, lease_rules
from kit.sidecar import GAVEL, LONG, Sidecar, run

Start = Callable[..., Sidecar]
FOLLOWER = {"app": "billing"}
LEADER = {**FOLLOWER, "example.com/role": "leader"}
LABEL = ("--leader-label", "example.com/role=leader")
SOON = 7  # seconds; before the periodic correction could hide a missing patch


class Pods:
    """Two pods in a namespace of their own. Their sidecars use the local store unless told otherwise."""

    def __init__(self, cluster: Kubernetes, start: Start, folder: str) -> None:
        self.cluster, self._start = cluster, start
        self.store = f"local:{folder}/state"
        self.namespace = "shop-" + os.urandom(4).hex()
        self.account = cluster.account("gavel", [LABEL_RULE], self.namespace)
        for name in ("pod-a", "pod-b"):
            self.label(name, FOLLOWER)

    def label(self, name: str, labels: dict[str, str]) -> None:
        self.cluster.add_pod(name, labels, self.namespace)

    def labels(self, name: str) -> dict[str, str]:
        return self.cluster.labels(name, self.namespace)

    def expect(self, a: dict[str, str], b: dict[str, str], timeout: float = SOON) -> None:
        wait_until(lambda: (self.labels("pod-a"), self.labels("pod-b")) == (a, b), timeout, f"{a}, {b}", poll=0.05)

    def start(self, name: str, *options: str) -> Sidecar:
        return self._start(name, "--mode", "efficiency", "--ttl", "3s", "--page-dir", "off", *options,
                           store=self.store, env=self.account.env)

    def follower(self) -> Sidecar:
        sidecar = self.start("pod-b", *LABEL)
        wait_until(lambda: sidecar.event("state", to="follower"))
        return sidecar

    def pair(self) -> tuple[Sidecar, Sidecar]:
        """Never asks the leader, so that no answer's validity delays its release."""
        leader = self.start("pod-a", *LABEL)
        wait_until(lambda: leader.event("label-set", pod="pod-a"), SOON)
        self.expect(LEADER, FOLLOWER)
        return leader, self.follower()


@pytest.fixture(scope="module", params=[FakeKubernetes] + ([RealKubernetes] if LONG and has_real_server() else []))
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubernetes]:
    with contextlib.closing(request.param(str(tmp_path_factory.mktemp("cluster")))) as server:
        yield server


@pytest.fixture
def pods(cluster: Kubernetes, start: Start, folder: str) -> Pods:
    return Pods(cluster, start, folder)


@pytest.fixture
def fake(folder: str) -> Iterator[FakeKubernetes]:
    with contextlib.closing(FakeKubernetes(folder + "/cluster")) as server:
        yield server


@pytest.fixture
def fake_pods(fake: FakeKubernetes, start: Start, folder: str) -> Pods:
    return Pods(fake, start, folder)


@pytest.mark.parametrize("store", ["local", "redis", "kubernetes"] + (["postgres"] if LONG else []))
def test_the_label_follows_a_crash_and_a_drain(pods: Pods, store: str, request: pytest.FixtureRequest) -> None:
    if store == "kubernetes":
        pods.cluster.account("gavel", [LABEL_RULE, *lease_rules("a")], pods.namespace)
        pods.store = store
    elif store != "local":
        pods.store = request.getfixturevalue(store).url
    a, b = pods.pair()
    a.kill9()
    pods.expect(FOLLOWER, LEADER)
    assert b.stop() == 0 and b.event("drained")
    pods.expect(FOLLOWER, FOLLOWER)


def test_labels_are_corrected_at_the_start_and_periodically(pods: Pods) -> None:
    a = pods.start("pod-a", *LABEL)
    pods.label("pod-b", LEADER)
    pods.expect(LEADER, LEADER)
    pods.follower()
    pods.expect(LEADER, FOLLOWER)
    pods.label("pod-a", {"example.com/role": "other"})
    pods.label("pod-b", LEADER)
    pods.expect(LEADER, FOLLOWER, 15)
    assert len(a.event("label-set")) == 1


def test_a_missing_right_is_named_and_can_be_granted_later(pods: Pods) -> None:
    pods.account = pods.cluster.account("other", [], pods.namespace)
    a = pods.start("pod-a", *LABEL)
    a.wait_leader()
    (failure,) = wait_until(lambda: a.event("label-failed"))
    assert "403" in failure["problem"] and "patch pods/status" in failure["comment"]
    assert "label-failed" in a.status()["warnings"]
    pods.cluster.account("other", [LABEL_RULE], pods.namespace)
    pods.expect(LEADER, FOLLOWER, 15)
    wait_until(lambda: "label-failed" not in a.status()["warnings"])
    assert pods.account.token not in a.log()


def test_a_missing_pod_is_named(pods: Pods) -> None:
    a = pods.start("node-1", *LABEL)
    (failure,) = wait_until(lambda: a.event("label-failed", pod="node-1", namespace=pods.namespace))
    assert "404" in failure["problem"] and "GAVEL_IDENTITY" in failure["comment"]


def test_a_deleted_pod_is_not_blamed_on_the_identity(pods: Pods) -> None:
    a, _ = pods.pair()
    pods.cluster.call("DELETE", f"/api/v1/namespaces/{pods.namespace}/pods/pod-a")
    assert a.stop() == 0
    (failure,) = a.event("label-failed")
    assert "deleted" in failure["comment"] and "identity" not in failure["comment"]


def test_the_label_is_removed_before_the_release(fake: FakeKubernetes, fake_pods: Pods) -> None:
    a, _ = fake_pods.pair()
    fake.fault("patch", request_delay_s=0.05)
    assert a.stop() == 0
    (removed,), (released,) = a.event("label-removed"), a.event("state", **{"from": "resigning"})
    assert a.events.index(removed) < a.events.index(released)


def test_a_silent_api_server_does_not_hold_the_lock(fake: FakeKubernetes, fake_pods: Pods) -> None:
    a, b = fake_pods.pair()
    fake.freeze()
    assert a.stop(timeout=3) == 0 and a.event("drained")
    b.wait_leader()
    fake.thaw()
    fake_pods.expect(FOLLOWER, LEADER)


def test_a_slow_patch_cannot_undo_the_removal(fake: FakeKubernetes, fake_pods: Pods) -> None:
    slow = fake.fault("patch", when=lambda request: b"leader" in request.body, request_delay_s=1, times=1)
    a = fake_pods.start("pod-a", *LABEL)
    wait_until(lambda: slow.hits)
    fake_pods.start("pod-b")
    a.ask("resign")
    wait_until(lambda: a.event("label-removed") and all(request.status for request in fake.requests()), SOON)
    assert fake_pods.labels("pod-a") == FOLLOWER


def test_failed_patches_are_retried_on_both_pods(fake: FakeKubernetes, fake_pods: Pods) -> None:
    a, b = fake_pods.pair()
    fake.fault("patch", status=500)
    a.kill9()
    wait_until(lambda: b.event("label-failed", pod="pod-a") and b.event("label-failed", pod="pod-b"))
    fake.heal()
    fake_pods.expect(FOLLOWER, LEADER)


@pytest.mark.parametrize("holder, patched", [("x/../pod-a", {"pod-b"}), ("deleted", {"pod-b", "deleted"})])
def test_a_last_holder_that_is_not_a_pod(fake: FakeKubernetes, fake_pods: Pods, holder: str, patched: set[str],
                                         folder: str) -> None:
    os.mkdir(folder + "/x")  # the kit names the socket after the identity
    a = fake_pods.start(holder)
    a.wait_leader()
    b = fake_pods.follower()
    assert b.event("state", holder=holder)
    fake.fault(when=lambda request: b"leader" in request.body, request_delay_s=0.5)  # other patches finish first
    a.kill9()
    fake_pods.expect(FOLLOWER, LEADER)
    wait_until(lambda: {request.name for request in fake.requests() if request.status} >= patched)
    assert b.stop() == 0 and not b.event("label-failed")
    assert {request.name for request in fake.requests()} == patched


@pytest.mark.parametrize("command, env, status, message", [
    ("config", {"GAVEL_ELECTION": "a,b"}, 78, "needs a single election"),
    ("config", {"GAVEL_IDENTITY": "Pod_A"}, 78, '"Pod_A" cannot name a pod'),
    ("run", {"KUBERNETES_SERVICE_HOST": ""}, 1, "this is not a pod"),
    ("run", {}, 1, "automountServiceAccountToken"),
])
def test_what_prevents_the_start(folder: str, command: str, env: dict[str, str], status: int, message: str) -> None:
    done = run(GAVEL, command, "--store", f"local:{folder}/state", "--http", "off", "--health", "off", *LABEL,
               env={"GAVEL_ELECTION": "a", "GAVEL_IDENTITY": "pod-a", "RUNTIME_DIRECTORY": folder,
                    "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_ACCOUNT_DIR": folder, **env})
    assert done.returncode == status and "--leader-label" in done.stderr and message in done.stderr, done.stderr
