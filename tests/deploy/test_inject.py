"""What the admission policy does to pods, on a real API server. test_workloads.py runs such pods."""

import itertools
import json
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from deploy import strict
from deploy.injection import LEASE, POLICY, apply_objects, install_policy, pod, try_pod
from kit.builds import OLD, require
from kit.clock import wait_until
from kit.json_http import Json
from kit.kubernetes import NO_REAL_SERVER, RealKubernetes, has_real_server
from kit.readme import text_of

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
NUMBERS = itertools.count()
pytestmark = pytest.mark.long


class Server(RealKubernetes):
    """`others` are the OTHER_PODS as it admitted them before it had the policy. `half_installed` is its reply to
    an annotated pod while it had only the objects that a cluster before 1.36 accepts."""
    others: list[Json]
    half_installed: Json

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
        apply_objects(started, [o for o in yaml.safe_load_all(text_of(POLICY)) if o["kind"].startswith("Validating")])
        wait_until(lambda: "message" in try_pod(started, pod({"gavel/election": "billing"})), 60, "it checks pods")
        started.half_installed = try_pod(started, pod(SECRET))
        install_policy(started)
        yield started


def values_of(container: Json, variable: str) -> list[str | None]:
    return [entry.get("value") for entry in container["env"] if entry["name"] == variable]


def test_other_pods_stay_exactly_as_they_are(server: Server) -> None:
    assert [server.admit(other) for other in OTHER_PODS] == server.others


def test_without_the_mutating_half_an_annotated_pod_is_refused(server: Server) -> None:
    assert "needs Kubernetes 1.36" in server.half_installed.get("message", "")


@pytest.mark.parametrize("spec", [{"os": {"name": "windows"}}, {"nodeSelector": {"kubernetes.io/os": "windows"}}])
def test_a_pod_for_windows_is_refused_with_the_reason(server: Server, spec: Json) -> None:
    assert "only on Linux" in try_pod(server, pod(SECRET, **spec))["message"]


def application(**resources: Json) -> list[Json]:
    return [{"name": "app", "image": "app:1", "resources": resources}]


SIZE = {"cpu": "1", "memory": "1Gi"}
USUAL = {"requests": {"cpu": "10m", "memory": "24Mi"}, "limits": {"memory": "64Mi"}}
FIXED = dict.fromkeys(("requests", "limits"), {"cpu": "100m", "memory": "64Mi"})


@pytest.mark.parametrize("spec, resources", [
    ({"containers": application(requests=SIZE)}, USUAL),
    ({"containers": application(requests={"cpu": "500m"}, limits=SIZE)}, USUAL),
    ({"containers": application(limits=SIZE)}, FIXED),
    ({"containers": application(requests={"cpu": "1000m", "memory": "1073741824"}, limits=SIZE)}, FIXED),
    ({"containers": application(limits=SIZE), "initContainers": [MIGRATION]}, USUAL),
    ({"containers": application(requests=SIZE), "resources": {}}, USUAL),
    ({"containers": application(requests=SIZE), "resources": {"requests": SIZE, "limits": SIZE}}, {}),
    ({"containers": application(requests={"cpu": "500m", "memory": "256Mi"}), "resources": {"limits": SIZE}}, {}),
    ({"resources": {"limits": {"memory": "32Mi"}}}, {"requests": {"cpu": "10m"}}),
])
def test_the_resources_fit_the_pod_and_keep_its_class(server: Server, spec: Json, resources: Json) -> None:
    injected = server.admit(pod(SECRET, **spec))
    assert injected["spec"]["initContainers"][0]["resources"] == resources
    assert injected["status"]["qosClass"] == server.admit(pod(None, **spec))["status"]["qosClass"]


@pytest.mark.skipif(not has_real_server(), reason=NO_REAL_SERVER)
def test_an_upgrade_of_the_policy_changes_only_the_image(tmp_path: Path) -> None:
    require(OLD)
    pods = [pod(LEASE), pod(SECRET, containers=application(requests={"cpu": "1"}, limits={"cpu": "1"})),
            pod({**SECRET, "gavel/ask-timeout": "10s", "gavel/follow-port": "8080"})]
    with closing(Server(str(tmp_path))) as server:
        def admitted() -> list[Json]:
            specs = [server.admit(each)["spec"] for each in pods]
            for spec in specs:
                spec["initContainers"][0].pop("image")
                spec["initContainers"][0]["env"].sort(key=lambda variable: variable["name"])  # the order is random
            return specs

        def count_old_policies() -> int:
            refusal = try_pod(server, pod({"gavel/election": "billing"}))["message"]
            return sum("previous-" in text for text in (refusal, server.sidecar(LEASE)["image"]))

        # The versions may not differ at all, so mark the old image and messages.
        old = Path(OLD.source, POLICY).read_text()
        install_policy(server, old.replace("'gavel:", "'gavel:previous-").replace(" message: ", " message: previous-"))
        assert count_old_policies() == 2
        before = admitted()
        install_policy(server)
        wait_until(lambda: count_old_policies() == 0, 60, "both new policies are in effect", poll=0.3)
        assert admitted() == before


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
    ({**LEASE, "gavel/store": "postgres://me:sesame@db:5432/app?user=me@corp"}, "password"),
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


def test_an_at_sign_in_a_parameter_is_not_taken_for_a_password(server: Server) -> None:
    url = "postgres://db:5432/app?user=me@corp"
    assert values_of(server.sidecar({**LEASE, "gavel/store": url}), "GAVEL_STORE") == [url]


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


def sharing_the_socket(manifest: Json) -> Json:
    template = manifest["spec"].get("jobTemplate", manifest)["spec"]["template"]
    template["spec"]["volumes"] = [{"name": "gavel", "emptyDir": {}}]
    return manifest


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob"])
def test_kubectl_warns_of_a_mistake_in_a_workload(server: Server, kind: str) -> None:
    def warnings(*objects: Json) -> str:
        return server.kubectl("create", "--dry-run=server", objects=list(objects))
    assert warnings(workload(kind, None, None), sharing_the_socket(workload(kind, None, SECRET))) == ""
    polling = warnings(workload(kind, None, SECRET))
    assert "`gavel job`" in polling if kind == "CronJob" else polling == ""
    assert "unknown annotation gavel/electon" in warnings(workload(kind, None, {"gavel/electon": "billing"}))
    assert "annotations of the pod template" in warnings(workload(kind, SECRET, None))


def warnings_of_update(server: Server, kind: str, annotations: dict[str, str], old: Json, new: Json) -> str:
    """`annotations` are added to those of SECRET. `old` and `new` are fields of the workload's spec."""
    manifests = [sharing_the_socket(workload(kind, None, each)) for each in (SECRET, {**SECRET, **annotations})]
    name = f"update-{next(NUMBERS)}"
    for manifest, fields in zip(manifests, (old, new)):
        manifest["metadata"]["name"] = name
        manifest["spec"].update(fields)
    assert server.kubectl("create", objects=manifests[:1]) == ""
    return server.kubectl("replace", objects=manifests[1:])


@pytest.mark.parametrize("kind, annotations, changed", [
    *((kind, {"gavel/election": "pay"}, "election") for kind in ("Deployment", "StatefulSet", "DaemonSet", "CronJob")),
    ("Deployment", {"gavel/store-secret": "other"}, "store-secret"),
    ("Deployment", {"gavel/store-secret": "", "gavel/store": "kubernetes"}, "store"),
    ("Deployment", {"gavel/namespace": "other"}, "namespace"),
    ("Deployment", {"gavel/pg-schema": "gavel"}, "pg-schema"),
    ("Deployment", {"gavel/pg-key": "7"}, "pg-key"),
])
def test_kubectl_warns_of_an_update_that_could_give_two_leaders(server: Server, kind: str, annotations: dict[str, str],
                                                                changed: str) -> None:
    assert f"gavel/{changed} changes" in warnings_of_update(server, kind, annotations, {}, {})


@pytest.mark.parametrize("annotations, old, new", [
    ({}, {}, {}),
    ({"gavel/ask-timeout": "20s", "gavel/election": "mail,billing"}, {}, {}),
    ({"gavel/namespace": "default", "gavel/pg-schema": "public", "gavel/pg-key": ""}, {}, {}),
    ({"gavel/election": "pay"}, {"replicas": 0}, {}),
    ({"gavel/election": "pay"}, {}, {"replicas": 0}),
    ({"gavel/store-secret": "other"}, {}, {"strategy": {"type": "Recreate"}}),
])
def test_a_safe_update_gets_no_warning(server: Server, annotations: dict[str, str], old: Json, new: Json) -> None:
    assert warnings_of_update(server, "Deployment", annotations, old, new) == ""
