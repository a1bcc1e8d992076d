"""The Helm chart renders what the overlays do, rejects bad values, and installs on a real API server."""

import json
import os
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from deploy import strict
from kit.clock import wait_until
from kit.daemon import find_program
from kit.json_http import Json
from kit.kubernetes import Account, RealKubernetes, has_real_server
from kit.readme import ROOT
from kit.sidecar import GAVELCTL, LONG, Sidecar, run

HELM = find_program("helm")
CHART = f"{ROOT}/deploy/helm/gavel"
REDIS = "app.image=app:latest,store.passwordSecret=gavel-store,store.url=redis://redis:6379"
OVERLAYS = {
    "lease": "",
    "redis": REDIS,
    "redlock": REDIS + r",store.url=redlock:redis://redis-0:6379\,redis://redis-1:6379\,redis://redis-2:6379",
    "postgres": "app.image=app:latest,store.urlSecret=gavel-store,networkPolicy.storePorts={5432}",
    "podmonitor": REDIS + ",podMonitor.enabled=true",
    "two-containers": REDIS + ",gavel.nativeSidecar=false",
}
pytestmark = pytest.mark.skipif(HELM is None, reason="helm is not in PATH")


def helm(*arguments: str, values: Json | None = None) -> subprocess.CompletedProcess[str]:
    """Never uses the user's own cluster."""
    return subprocess.run([str(HELM), *arguments, "--values", "-"], input=json.dumps(values or {}), text=True,
                          env={**os.environ, "KUBECONFIG": os.devnull}, capture_output=True, timeout=120)


def render(settings: str = "", values: Json | None = None) -> dict[str, Json]:
    """The objects of a release named app, by kind."""
    done = helm("template", "app", CHART, "--set", settings, values=values)
    assert done.returncode == 0, done.stderr
    return {o["kind"]: o for o in yaml.safe_load_all(done.stdout) if o}


def normalized(manifest: Json) -> Json:
    """Without the labels of Helm, and with lists sorted where their order means nothing."""
    if manifest["kind"] == "Deployment":
        pod = manifest["spec"]["template"]["spec"]
        containers = pod.get("initContainers", []) + pod["containers"]
        for items in (pod["volumes"], *(c.get(key, []) for c in containers for key in ("env", "volumeMounts"))):
            items.sort(key=lambda item: item["name"])
    return {**manifest, "metadata": manifest["metadata"]["name"]}


def test_lint() -> None:
    done = helm("lint", "--strict", CHART)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.skipif(strict.skip_reason() is not None, reason=str(strict.skip_reason()))
@pytest.mark.parametrize("overlay", OVERLAYS)
def test_the_chart_equals_the_overlay(overlay: str) -> None:
    """So everything that test_kubernetes.py checks holds for the chart too."""
    expected = {o["kind"]: normalized(o) for o in strict.render("overlays/" + overlay)}
    assert {kind: normalized(o) for kind, o in render(OVERLAYS[overlay]).items()} == expected


def test_values_reach_the_pod_unchanged() -> None:
    text = 'a: "b"\n{{ .c }} # d'
    mount, volume = {"name": "data", "mountPath": "/data"}, {"name": "data", "emptyDir": {}}
    app = {"image": "mine:1", "args": [text]}
    fields = {"imagePullSecrets": [{"name": "pull"}], "nodeSelector": {"ssd": "true"}, "tolerations": [{"key": "k"}]}
    objects = render(values={
        **fields, "podAnnotations": {"note": text}, "volumes": [volume], "networkPolicy": {"enabled": False},
        "app": {**app, "volumeMounts": [mount]},
        "gavel": {"image": {"repository": "r/gavel", "tag": "9"}, "args": ["--tls-ca", text], "volumeMounts": [mount]}})
    template = objects["Deployment"]["spec"]["template"]
    pod = template["spec"]
    (sidecar,), (application,) = pod["initContainers"], pod["containers"]
    assert template["metadata"]["annotations"] == {"note": text}
    assert fields.items() <= pod.items() and volume in pod["volumes"]
    assert app.items() <= application.items() and "command" not in application
    assert (sidecar["image"], sidecar["args"]) == ("r/gavel:9", ["run", "--tls-ca", text])
    assert mount in sidecar["volumeMounts"] and mount in application["volumeMounts"]
    assert "NetworkPolicy" not in objects


@pytest.mark.parametrize("url, ports", [
    ("etcd:https://a,https://b:2479", [2379, 2479]),
    ("redis+sentinel://a,b/main", [6379, 26379]),
    ("postgres://app@[fd00::1]:6432/app", [5432, 6432]),
])
def test_the_network_policy_allows_the_ports_of_the_url(url: str, ports: list[int]) -> None:
    objects = render(values={"store": {"url": url}, "networkPolicy": {"egress": [{"ports": [{"port": 25}]}]}})
    allowed = [[p["port"] for p in rule["ports"]] for rule in objects["NetworkPolicy"]["spec"]["egress"]]
    assert allowed == [[53, 53], ports, [25]]


@pytest.mark.parametrize("settings, message", [
    ("replica=2", "replica"),
    ("store.url=redis://:hunter2@redis", "store.url contains a password"),
    ("store.url=postgres://db/app?password=hunter2", "store.url contains a password"),
    ("store.url=postgres://db/app,store.passwordSecret=s", '"s" does not apply to PostgreSQL'),
    ("gavel.args={--election,other}", "gavel.args has --election,"),
    ("store.url=local:/tmp", "not a store that pods can share"),
    ("store.urlSecret=s,store.url=redis://redis", '"s" replaces store.url'),
    ("store.urlSecret=s", "set networkPolicy.storePorts"),
    ("store.passwordSecret=s", "set store.url too"),
    ("election=My_App", 'election "My_App" cannot name a Lease'),
    ("leaderLabel=leader", "use KEY=VALUE"),
    ("leaderLabel=app.kubernetes.io/name=leader", "use another key"),
    (r"leaderLabel=role=leader,election=a\,b", "needs a single election"),
    ("gavel.args={--drain,none}", "allows two leaders"),
])
def test_bad_values_are_rejected(settings: str, message: str) -> None:
    done = helm("template", "app", CHART, "--set", settings)
    assert done.returncode != 0 and message in done.stderr and "hunter2" not in done.stderr, done.stderr


@pytest.mark.skipif(not (LONG and has_real_server()), reason="only with --long and kube-apiserver")
def test_an_installed_release_leads_runs_a_job_and_labels_its_pod(tmp_path: Path) -> None:
    """There are no controllers and no kubelet, so the test creates the pod and starts its sidecar."""
    with closing(RealKubernetes(str(tmp_path))) as cluster:
        cluster.apply("/api/v1/namespaces", "shop",
                      {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        done = helm("install", "billing", CHART, "--namespace", "shop", "--set", "leaderLabel=role=leader",
                    "--kube-apiserver", f"https://127.0.0.1:{cluster.port}", "--kube-token", cluster.admin_token,
                    "--kube-ca-file", cluster.authority.file)
        assert done.returncode == 0, done.stderr
        template = cluster.call("GET", "/apis/apps/v1/namespaces/shop/deployments/billing")["spec"]["template"]
        pod = cluster.apply("/api/v1/namespaces/shop/pods", "pod-a", template)
        name = pod["spec"]["serviceAccountName"]
        env = Account(cluster, name, "shop", cluster.token(name, "shop")).env
        for e in pod["spec"]["initContainers"][0]["env"]:
            env[e["name"]] = e.get("value") or pod["metadata"][e["valueFrom"]["fieldRef"]["fieldPath"].split(".")[1]]
        with closing(Sidecar(tmp_path, None, elections=(), env=env)) as sidecar:
            sidecar.wait_leader(60)
            job = run(GAVELCTL, "job", "j", "--once-per", "1h", "--socket", sidecar.socket_path, "--", "echo", "ran",
                      timeout=60)
            assert job.stdout == "ran\n", job.stderr
            selector = cluster.call("GET", "/api/v1/namespaces/shop/services/billing-leader")["spec"]["selector"]
            assert selector["role"] == "leader"
            wait_until(lambda: cluster.labels("pod-a", "shop") == selector, what="the Service selects the pod")
