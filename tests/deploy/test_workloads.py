"""Annotated workloads under a real kubelet, and one Prometheus for all ways of deploying the sidecar."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from deploy import own_chart, strict
from deploy.cluster_prometheus import ClusterPrometheus
from deploy.helm_release import CHART, MIGRATOR, PATIENCE_S, Release, is_ready, load_images
from deploy.injection import LEASE, install_policy, patch_of_the_page, sidecar_patch
from deploy.node_store import PASSWORD, NodeStore
from kit.clock import wait_until
from kit.cluster import SANDBOX, Cluster, skip_reason
from kit.daemon import find_program
from kit.json_http import Json
from kit.prometheus import write_hasty_alerts

ANNOTATIONS = patch_of_the_page("gavel/election")["metadata"]["annotations"]
RESTRICTED = {"runAsNonRoot": True, "runAsUser": 10001, "allowPrivilegeEscalation": False,
              "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}
IDLE = {"name": "app", "image": SANDBOX, "securityContext": RESTRICTED}
SKIP_REASON = (skip_reason() or strict.skip_reason() or ClusterPrometheus.skip_reason() or
               (None if find_program("helm") else "helm is not in PATH"))
pytestmark = [pytest.mark.long, pytest.mark.skipif(SKIP_REASON is not None, reason=str(SKIP_REASON))]


@pytest.fixture(scope="module")
def cluster(own_network: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started:
        load_images(started, tmp_path_factory.mktemp("images"))
        install_policy(started)
        yield started


@pytest.fixture(scope="module")
def store(cluster: Cluster) -> Iterator[NodeStore]:
    with closing(NodeStore("postgres")) as started:
        yield started


def test_the_controller_finds_no_type_error_in_the_policy(cluster: Cluster) -> None:
    path = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/gavel"
    status = wait_until(lambda: cluster.call("GET", path)["status"], PATIENCE_S, "the policy is checked", poll=0.5)
    assert status["typeChecking"] == {}


def add_secret(cluster: Cluster, namespace: str, store: NodeStore, name: str = "billing-gavel") -> None:
    url = store.url.replace("@", f":{PASSWORD}@")
    cluster.apply(f"/api/v1/namespaces/{namespace}/secrets", name, {"stringData": {"url": url}})


def replicated(replicas: int, labels: dict[str, str], annotations: dict[str, str], pod: Json) -> Json:
    return {"spec": {"replicas": replicas, "selector": {"matchLabels": labels},
                     "template": {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}}}


class Annotated(Release):
    """A workload that has nothing of gavel but the page's annotations. Its namespace is named after its resource."""

    def install(self, values: Json) -> None:
        assert self.store
        add_secret(self.cluster, self.namespace, self.store)
        pod = {"containers": [{**IDLE, **values["app"]}], "volumes": values["volumes"]}
        self._collection = f"/apis/apps/v1/namespaces/{self.namespace}/{self.namespace}"
        self.cluster.apply(self._collection, "app", replicated(3, {"app": "billing"}, ANNOTATIONS, pod))

    def restart(self) -> None:
        """Returns once all pods are replaced. Those of a StatefulSet keep their names."""
        self.cluster.call("PATCH", self._collection + "/app",
                          {"spec": {"template": {"metadata": {"labels": {"restarted": "yes"}}}}})
        wait_until(lambda: all("restarted" in pod["metadata"]["labels"] for pod in self.pods().values()),
                   PATIENCE_S, "the old pods are gone", poll=0.5)


@pytest.mark.parametrize("resource", ["deployments", "statefulsets"])
def test_annotated_pods_hand_over_in_a_rollout(cluster: Cluster, store: NodeStore, resource: str) -> None:
    with closing(Annotated(cluster, resource, [], {}, {}, store, every_s=1)) as workload:
        workload.settle()
        began, token = time.time(), workload.work[-1].token
        workload.restart()
        workload.settle()
        gap = workload.longest_gap(began)
        print(f"{resource}: the longest gap in the work was {gap:.1f} s")
        assert workload.work[-1].token > token and gap < 5


def run_job(cluster: Cluster, namespace: str, name: str, annotations: dict[str, str], pod: Json) -> None:
    jobs = f"/apis/batch/v1/namespaces/{namespace}/jobs"
    cluster.apply(jobs, name, {"spec": {"backoffLimit": 0, "template": {
        "metadata": {"annotations": annotations}, "spec": {**pod, "restartPolicy": "Never"}}}})

    def outcome() -> set[str]:
        conditions = cluster.call("GET", f"{jobs}/{name}")["status"].get("conditions", [])
        return {condition["type"] for condition in conditions} & {"Complete", "Failed"}
    assert wait_until(outcome, PATIENCE_S, f"the job ends; see {cluster.logs}", poll=0.5) == {"Complete"}


@pytest.mark.parametrize("kind", ["postgres", "lease"])
def test_an_annotated_job_completes(cluster: Cluster, store: NodeStore, kind: str) -> None:
    """Its containers use the socket as another user than gavel's, and find it only if its odd name has stayed text.
    On a Lease, the sidecar needs the account's token."""
    namespace, socket = f"job-{kind}", "/run/gavel/it's \"a b\" $(GAVEL_NAMESPACE) $$ --ttl=1s"
    cluster.apply("/api/v1/namespaces", namespace,
                  {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
    cluster.account("billing", namespace=namespace)
    add_secret(cluster, namespace, store)
    annotations = {"postgres": {"gavel/election": "billing", "gavel/store-secret": "billing-gavel"}, "lease": LEASE}
    client = {**IDLE, "image": MIGRATOR, "volumeMounts": [{"name": "gavel", "mountPath": "/run/gavel"}],
              "env": [{"name": "GAVEL_SOCKET", "value": socket.replace("$", "$$")}]}
    run_job(cluster, namespace, "job", {**annotations[kind], "gavel/socket": socket}, {
        "serviceAccountName": "billing", "volumes": [{"name": "gavel", "emptyDir": {}}],
        "initContainers": [{**client, "name": "wait", "command": "gavelctl wait --for leader --timeout 60s".split()}],
        "containers": [{**client, "command": ["gavelctl", "check"]}]})


def deploy_in_every_way(cluster: Cluster, store: NodeStore, folder: Path) -> dict[tuple[str, str], int]:
    """Returns how many sidecars each namespace and job must have."""
    def deploy(namespace: str, name: str, manifest: Json) -> None:
        cluster.apply(f"/apis/apps/v1/namespaces/{namespace}/deployments", name, manifest)

    def install(name: str, chart: Path, values: Json) -> None:
        own_chart.helm(folder, "install", name, chart, "--namespace", "shop", "--values", "-", text=json.dumps(values),
                       env={"KUBECONFIG": cluster.kubeconfig})

    for namespace, components in {"shop": [], "plain": ["two-containers"]}.items():
        cluster.apply("/api/v1/namespaces", namespace, {})
        add_secret(cluster, namespace, store)
        add_secret(cluster, namespace, store, "gavel-store")
        overlay = strict.combine(folder / namespace, "postgres", *components)["Deployment"]
        overlay["spec"]["replicas"] = 1
        overlay["spec"]["template"]["spec"]["containers"][-1] = IDLE
        deploy(namespace, "app", overlay)
    install("chart", CHART, {"replicas": 1})
    library = own_chart.create(folder)
    for release in ("east", "west"):
        install(release, library, {"image": dict(zip(("repository", "tag"), SANDBOX.split(":"))),
                                   "livenessProbe": None, "readinessProbe": None})
    patch = sidecar_patch()["spec"]
    deploy("shop", "a", replicated(1, {"app": "patch"}, {}, {**patch, "containers": [IDLE]}))
    deploy("plain", "b", replicated(1, {"app": "other"}, {}, {**patch, "containers": [IDLE]}))
    annotations = {**ANNOTATIONS, "gavel/election": "mail", "gavel/health": ":9041"}
    deploy("shop", "no-name-label", replicated(2, {"team": "mail"}, annotations, {"containers": [IDLE]}))

    # These two must not become targets.
    stranger = {**IDLE, "ports": [{"name": "health", "containerPort": 4041}]}
    deploy("shop", "stranger", replicated(1, {"app": "stranger"}, {}, {"containers": [stranger]}))
    run_job(cluster, "shop", "ended", annotations,
            {"containers": [{**IDLE, "image": MIGRATOR, "command": ["gavel", "--version"]}]})
    return {("shop", "app"): 1, ("plain", "app"): 1, ("shop", "chart"): 1, ("shop", "east/billing"): 1,
            ("shop", "west/billing"): 1, ("shop", "patch"): 1, ("plain", "other"): 1, ("shop", "no-name-label"): 2}


def test_one_prometheus_watches_all_sidecars(cluster: Cluster, store: NodeStore, tmp_path: Path) -> None:
    expected = deploy_in_every_way(cluster, store, tmp_path)
    wait_until(lambda: all(is_ready(pod) or pod["status"]["phase"] == "Succeeded"
                           for pod in cluster.call("GET", "/api/v1/pods")["items"]), PATIENCE_S, "all run", poll=1)
    write_hasty_alerts(tmp_path, "20s")
    with closing(ClusterPrometheus(tmp_path, cluster.kubeconfig, sum(expected.values()))) as prometheus:
        def applications(query: str) -> Counter[tuple[str, str]]:
            return Counter((series["namespace"], series["job"]) for series in prometheus.query(query))
        assert applications("gavel_leader") == expected

        mail = "/apis/apps/v1/namespaces/shop/deployments/no-name-label"
        cluster.call("PATCH", mail, {"spec": {"replicas": 0}})
        prometheus.wait_for('absent(up{job="gavel:no-name-label"})')
        prometheus.wait_resolved("GavelSidecarsDown")
        assert not prometheus.has_fired("GavelSidecarsDown")

        cluster.call("PATCH", mail, {"spec": {"replicas": 2}})
        prometheus.wait_for('count(gavel_leader{job="no-name-label"}) == 2')
        for pod in cluster.call("GET", "/api/v1/namespaces/shop/pods?labelSelector=team")["items"]:
            pod["spec"]["initContainers"][0]["image"] = MIGRATOR  # it has no entrypoint, so it can't start
            cluster.call("PATCH", f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}", {"spec": pod["spec"]})
        prometheus.wait_firing("GavelSidecarsDown")
        assert applications('ALERTS{alertname="GavelSidecarsDown",alertstate="firing"}') == \
            {("shop", "no-name-label"): 1}
        assert applications("up") == {(space, f"gavel:{job}"): count for (space, job), count in expected.items()}
