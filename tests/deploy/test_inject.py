"""What the admission policy does to pods, on a real API server. test_workloads.py runs such pods."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from deploy import strict
from deploy.injection import LEASE, install_policy, pod, try_pod
from kit.json_http import Json
from kit.kubernetes import NO_REAL_SERVER, RealKubernetes, has_real_server

SECRET = {"gavel/election": "billing", "gavel/store-secret": "billing-gavel"}
PROXY = {"name": "proxy", "image": "proxy:1", "restartPolicy": "Always"}
MIGRATION = {"name": "migrate", "image": "gavel:1", "args": ["lock", "migrate", "--", "true"]}
OTHER_PODS = [
    pod(None),
    pod({}),
    pod({"team": "payments", "example.com/gavel": "yes"}, initContainers=[PROXY]),
    pod({"gavel/store": "kubernetes", "gavel/electon": "billing"}),
    pod({"gavel/election": "billing"}, containers=[{"name": "gavel", "image": "mirror:1"}]),
    pod(LEASE, initContainers=[{**PROXY, "name": "gavel"}]),
    pod(LEASE, containers=[{"name": "elector", "image": "registry.example/gavel:1", "args": ["--election=billing"]}]),
    pod(LEASE, containers=[{"name": "elector", "image": "gavel", "command": ["/usr/bin/gavel", "run"]}]),
]
pytestmark = pytest.mark.long


class Server(RealKubernetes):
    """`others` are the OTHER_PODS as it admitted them before it had the policy."""
    others: list[Json]

    def admit(self, manifest: Json) -> Json:
        admitted = try_pod(self, manifest)
        assert admitted["kind"] == "Pod", admitted["message"]
        for unique in ("uid", "creationTimestamp", "managedFields"):
            admitted["metadata"].pop(unique, None)
        return admitted

    def sidecar(self, annotations: dict[str, str], **spec: object) -> Json:
        (container,) = self.admit(pod(annotations, **spec))["spec"]["initContainers"]
        return dict(container)

    def kubectl(self, *arguments: str, objects: list[Json]) -> str:
        """Returns the warnings."""
        done = subprocess.run([strict.KUBECTL, *arguments, "--filename", "-", "--validate=false"], text=True,
                              env={"HOME": self.folder, "KUBECONFIG": self.folder + "/kubeconfig"},
                              input="\n".join(map(json.dumps, objects)), capture_output=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stderr


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    if not has_real_server():
        pytest.skip(NO_REAL_SERVER)
    if reason := strict.skip_reason():
        pytest.skip(reason)
    with closing(Server(str(tmp_path_factory.mktemp("server")))) as started:
        started.write_kubeconfig(started.folder + "/kubeconfig")
        started.others = [started.admit(other) for other in OTHER_PODS]
        install_policy(started)
        yield started


def values_of(container: Json, variable: str) -> list[str | None]:
    return [entry.get("value") for entry in container["env"] if entry["name"] == variable]


def test_other_pods_stay_exactly_as_they_are(server: Server) -> None:
    assert [server.admit(other) for other in OTHER_PODS] == server.others


def test_a_copy_of_an_injected_pod_gets_no_second_sidecar(server: Server) -> None:
    injected = server.admit(pod(SECRET))
    assert server.admit(injected) == injected


@pytest.mark.parametrize("before, after", [
    ([], []), ([PROXY], []), ([], [MIGRATION]), ([], [MIGRATION, PROXY]),
    ([PROXY, {**PROXY, "name": "logs"}], [MIGRATION, {**PROXY, "name": "late"}])])
def test_only_the_sidecar_and_its_volumes_are_added(server: Server, before: list[Json], after: list[Json]) -> None:
    twice = [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]  # allowed, but not by every kind of patch
    spec = {"initContainers": before + after, "volumes": [{"name": "data", "emptyDir": {}}],
            "containers": [{"name": "app", "image": "app:1", "env": twice}]}
    injected = server.admit(pod(SECRET, **spec))["spec"]
    assert injected["initContainers"].pop(len(before))["name"] == "gavel"
    assert injected["volumes"].pop()["secret"]["secretName"] == "billing-gavel"
    assert injected["volumes"].pop() == {"name": "gavel", "emptyDir": {"medium": "Memory", "sizeLimit": "4Mi"}}
    assert injected == {"initContainers": [], **server.admit(pod(None, **spec))["spec"]}


@pytest.mark.parametrize("annotations, variable, values", [
    ({}, "GAVEL_STORE_FILE", []),
    ({"gavel/on-renew-failure": "step-down"}, "GAVEL_ON_RENEW_FAILURE", ["step-down"]),
    ({"gavel/namespace": "shared"}, "GAVEL_NAMESPACE", ["shared"]),
    ({"gavel/namespace": "", "gavel/store-secret": ""}, "GAVEL_NAMESPACE", [None]),
    ({"gavel/election": "", "gavel/no-election": "true"}, "GAVEL_ELECTION", []),
    ({"gavel/store": "redlock:redis://a:@b:1,redis://a:@c"}, "GAVEL_STORE", ["redlock:redis://a:@b:1,redis://a:@c"]),
    ({"gavel/store-user": "a 'b' \"c\"}] \\ ü\n--ttl=1s"}, "GAVEL_STORE_USER", ["a 'b' \"c\"}] \\ ü\n--ttl=1s"]),
])
def test_annotations_become_variables(server: Server, annotations: dict[str, str], variable: str,
                                      values: list[str | None]) -> None:
    assert values_of(server.sidecar({**LEASE, **annotations}), variable) == values


def test_the_probe_follows_the_health_port(server: Server) -> None:
    sidecar = server.sidecar({**LEASE, "gavel/health": "[::]:9041"}, hostNetwork=True)
    assert sidecar["ports"][0]["containerPort"] == sidecar["livenessProbe"]["httpGet"]["port"] == 9041


def test_the_sidecar_of_a_pod_that_runs_as_root_has_its_own_user(server: Server) -> None:
    assert server.sidecar(LEASE, securityContext={"runAsUser": 0})["securityContext"]["runAsUser"] == 65532


def test_a_pod_can_declare_the_volume_of_the_socket(server: Server) -> None:
    volumes = [{"name": "gavel", "emptyDir": {}}]
    assert server.admit(pod(LEASE, volumes=volumes))["spec"]["volumes"] == volumes
    assert values_of(server.sidecar(LEASE, volumes=volumes), "GAVEL_SOCKET_MODE") == ["0666"]
    assert values_of(server.sidecar(LEASE, volumes=volumes, securityContext={"fsGroup": 7}), "GAVEL_SOCKET_MODE") == []


@pytest.mark.parametrize("annotations, cause", [
    ({"gavel/election": "billing"}, "needs a store"),
    ({**SECRET, "gavel/store-secret": ""}, "needs a store"),
    ({"gavel/election": "billing", "gavel/store-secrte": "a"}, "unknown annotation gavel/store-secrte"),
    ({**SECRET, "gavel/askTimeout": "10s"}, "unknown annotation gavel/askTimeout"),
    ({**SECRET, **LEASE}, "both set"),
    ({**LEASE, "gavel/election": ""}, "gavel/election is empty"),
    ({**LEASE, "gavel/store": "redis://:sesame@redis"}, "password"),
    ({**LEASE, "gavel/store": "postgres://db/app?password=sesame"}, "password"),
    ({**LEASE, "gavel/store-password": "sesame"}, "password"),
    ({**LEASE, "gavel/store": "redis://sesame@redis"}, "password"),
    ({**SECRET, "gavel/store-secret": "redis://:sesame@redis"}, "not the name of a Secret"),
    ({**LEASE, "gavel/store": "local:/run/gavel"}, "every pod would lead"),
    ({**LEASE, "gavel/drain": "none"}, "two leaders"),
    ({**LEASE, "gavel/health": "off"}, ":PORT"),
    ({**LEASE, "gavel/health": "localhost:4041"}, ":PORT"),
    ({**LEASE, "gavel/socket": "off"}, "preStop"),
])
def test_a_mistake_gets_a_short_message(server: Server, annotations: dict[str, str], cause: str) -> None:
    message = try_pod(server, pod(annotations))["message"]
    assert cause in message and len(message) < 250 and "sesame" not in message


def workload(kind: str, own: dict[str, str] | None, of_pods: dict[str, str] | None) -> Json:
    template, metadata = pod(of_pods), {"name": kind.lower(), "annotations": own}
    spec: Json = {"template": template}
    if not kind.endswith("Job"):
        template["metadata"]["labels"] = {"app": "billing"}
        spec["selector"] = {"matchLabels": {"app": "billing"}}
        return {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}
    template["spec"]["restartPolicy"] = "Never"
    if kind == "CronJob":
        spec = {"schedule": "@daily", "jobTemplate": {"spec": spec}}
    return {"apiVersion": "batch/v1", "kind": kind, "metadata": metadata, "spec": spec}


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"])
def test_kubectl_warns_of_a_mistake_in_a_workload(server: Server, kind: str) -> None:
    def warnings(*objects: Json) -> str:
        return server.kubectl("create", "--dry-run=server", objects=list(objects))
    assert warnings(workload(kind, None, None), workload(kind, None, SECRET)) == ""
    assert "unknown annotation gavel/electon" in warnings(workload(kind, None, {"gavel/electon": "billing"}))
    assert "annotations of the pod template" in warnings(workload(kind, SECRET, None))
