"""The chart with worker/main.go as its application, installed on a kit.cluster.Cluster."""

import contextlib
import glob
import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import threading
import time
from pathlib import Path
from typing import NamedTuple

import yaml

from deploy import own_chart
from deploy.node_store import PASSWORD, NodeStore
from kit.builds import OLD
from kit.clock import S, wait_until
from kit.cluster import NODE, Cluster
from kit.json_http import UNREACHABLE, Json
from kit.readme import ROOT
from kit.sidecar import BIN
from kit.violation import Violation

CHART = Path(ROOT, "deploy/helm/gavel")
WORKER = "localhost/worker:1"
MIGRATOR = "localhost/migrator:1"  # gavel's image, and the worker
OLD_IMAGE = {"repository": "localhost/gavel", "tag": "old"}
GAVEL_CONFIG = {"Entrypoint": ["/usr/bin/gavel"], "User": "65532:65532", "Env": ["PATH=/usr/bin"]}
PATIENCE_S = 180


def load_gavel(cluster: Cluster, folder: Path) -> None:
    """gavel's image has the files that docker/Dockerfile would give it, from the build under test."""
    (folder / "gavel/usr").mkdir(parents=True)
    (folder / "gavel/usr/local").symlink_to(".")  # that build has the default prefix
    subprocess.run(["sh", "docker/rootfs.sh", BIN, folder / "gavel"], cwd=ROOT, check=True)
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    cluster.load(f"docker.io/library/gavel:{version}", folder / "gavel", GAVEL_CONFIG)


def build_worker(folder: Path, program: Path) -> None:
    source = shutil.copytree(Path(__file__).with_name("worker"), folder / "source")
    (source / "go.mod").write_text(
        f'module worker\ngo 1.19\nrequire gavel v0.0.0\nreplace gavel => "{ROOT}/sidecar/clients/go"\n')
    subprocess.run(["go", "build", "-o", program], cwd=source, check=True,
                   env={**os.environ, "CGO_ENABLED": "0", "GOCACHE": f"{BIN}/go-cache", "GOPATH": f"{folder}/go"})


def load_images(cluster: Cluster, folder: Path) -> None:
    load_gavel(cluster, folder)
    build_worker(folder, folder / "worker/worker")
    cluster.load(WORKER, folder / "worker", {"Entrypoint": ["/worker"]})
    shutil.copy(folder / "worker/worker", folder / "gavel")
    cluster.load(MIGRATOR, folder / "gavel", {"Env": ["PATH=/usr/bin"]})


def load_old_gavel(cluster: Cluster, folder: Path) -> None:
    """Puts the previous version's programs into the files that load_gavel() has left in `folder`."""
    for program in (OLD.gavel, OLD.gavelctl):
        shutil.copy(program, folder / "gavel/usr/bin")
    cluster.load("{repository}:{tag}".format(**OLD_IMAGE), folder / "gavel", GAVEL_CONFIG)


def status_of(host: str, path: str, timeout_s: float = 1) -> int:
    """0: no reply."""
    server = http.client.HTTPConnection(host, 8080, timeout_s)
    with contextlib.suppress(*UNREACHABLE), contextlib.closing(server):
        server.request("GET", path)
        return server.getresponse().status
    return 0


def is_ready(pod: Json) -> bool:
    return "deletionTimestamp" not in pod["metadata"] and \
        any((c["type"], c["status"]) == ("Ready", "True") for c in pod["status"].get("conditions", []))


class Work(NamedTuple):
    """Times are those of time.time()."""
    at: float
    trusted_until: float
    token: int
    pod: str


class Release:
    """Three replicas, unless `values` say otherwise, in a namespace of their own. `logs` keeps the containers' logs."""

    def __init__(self, cluster: Cluster, namespace: str, arguments: list[str], app: Json, values: Json,
                 store: NodeStore | None = None, every_s: float = 0.1) -> None:
        """Without a `store`, it uses a Lease. The application checks once in `every_s`."""
        self.cluster, self.namespace, self.store, self.every_s = cluster, namespace, store, every_s
        self.arguments = [*arguments, f"-every={every_s}s"]
        self.path = f"/api/v1/namespaces/{namespace}"
        self.logs = cluster.logs / "kept" / namespace
        self.logs.mkdir(parents=True)
        self.work: list[Work] = []
        self._reports = socket.socket(type=socket.SOCK_DGRAM)
        self._reports.bind((NODE, 0))
        threading.Thread(target=self._receive, daemon=True).start()
        cluster.apply("/api/v1/namespaces", namespace,
                      {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        if store:
            self.add_secret("store", PASSWORD)
            values = {**values, "store": {"url": store.url, "passwordSecret": "store"}}
        self.values = {
            **values, "volumes": [{"name": "state", "emptyDir": {}}],
            "app": {"resources": {"requests": {"cpu": "20m"}}, **app, "image": WORKER, "args": self.arguments,
                    "env": [{"name": "REPORT_TO", "value": f"{NODE}:{self._reports.getsockname()[1]}"}],
                    "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080}, "periodSeconds": 1},
                    "volumeMounts": [{"name": "state", "mountPath": "/state"}]}}
        self.install(self.values)

    def install(self, values: Json) -> None:
        """Creates the Deployment `app`. values["app"] is the application's container."""
        self.helm("install", "app", str(CHART), "--values", "-", text=json.dumps(values))

    def _receive(self) -> None:
        with self._reports:
            while report := self._reports.recv(512):
                pod, token, at, until = report.decode().split()
                self.work.append(Work(int(at) / S, int(until) / S, int(token), pod))

    def add_secret(self, name: str, password: str) -> None:
        self.cluster.apply(self.path + "/secrets", name, {"stringData": {"password": password}})

    def helm(self, *arguments: str, text: str = "") -> None:
        own_chart.helm(Path(self.cluster.folder), *arguments, "--namespace", self.namespace, text=text,
                       env={"KUBECONFIG": self.cluster.kubeconfig})

    def pods(self) -> dict[str, Json]:
        """Also links their logs, which the kubelet deletes with them."""
        # Path.glob() would fail if a folder is deleted meanwhile.
        for log in map(Path, glob.glob(f"{self.cluster.logs}/pods/{self.namespace}_*/*/*.log")):
            with contextlib.suppress(OSError):
                os.link(log, self.logs / f"{log.parts[-3].split('_')[1]}.{log.parts[-2]}.{log.name}")
        listed = self.cluster.call("GET", self.path + "/pods?resourceVersion=0")  # from its cache, which spares etcd
        return {pod["metadata"]["name"]: pod for pod in listed["items"]}

    def leader(self) -> str:
        """The pod that works now; empty if none does."""
        return self.work[-1].pod if self.work and self.work[-1].at > time.time() - self.every_s - 0.4 else ""

    def settle(self, without: set[str] = set(), ready: int = 3, unready: int = 0) -> str:
        """Waits until these pods are gone, and one of the others has worked for a second. Returns that one."""
        count = round(1 / self.every_s) + 1

        def settled() -> str:
            pods, leader = self.pods(), self.leader()
            counts = sum(map(is_ready, pods.values())), len(pods)
            steady = leader in pods and [w.pod for w in self.work[-count:]] == [leader] * count
            return leader if steady and counts == (ready, ready + unready) and not without & set(pods) else ""
        return str(wait_until(settled, PATIENCE_S, f"{self.namespace} settles; see {self.logs}", poll=0.5))

    def roll_out(self, *more_arguments: str) -> None:
        path = f"/apis/apps/v1/namespaces/{self.namespace}/deployments/app"
        containers = self.cluster.call("GET", path)["spec"]["template"]["spec"]["containers"]
        containers[-1]["args"] = [*self.arguments, *more_arguments]
        self.cluster.call("PATCH", path, {"spec": {"template": {
            "metadata": {"annotations": {"rolled-out": str(time.time())}}, "spec": {"containers": containers}}}})

    def evict(self, pod: str) -> None:
        self.cluster.call("POST", f"{self.path}/pods/{pod}/eviction",
                          {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})

    def longest_gap(self, since: float) -> float:
        """The longest time without work that ended after `since`, or still lasts."""
        times = sorted(w.at for w in list(self.work)) + [time.time()]
        return max(after - before for before, after in zip(times, times[1:]) if after > since)

    def check_one_leader(self) -> None:
        """Each grant is first used after all use of the earlier ones, and after their answers have expired."""
        grants: dict[tuple[int, str], list[Work]] = {}
        for work in list(self.work):
            grants.setdefault((work.token, work.pod), []).append(work)
        order = sorted(grants)
        for old, new in zip(order, order[1:]):
            overlap = max(max(w.at, w.trusted_until) for w in grants[old]) - min(w.at for w in grants[new])
            if overlap > 0 or old[0] == new[0]:
                raise Violation(f"{old} and {new} share a token or overlap by {overlap:.3f} s; see {self.logs}")

    def warnings(self) -> list[str]:
        """What the sidecars have logged at the levels warn and error."""
        return [line for log in self.logs.glob("*.gavel.*") for line in log.read_text().splitlines()
                if re.search('"level":"(warn|error)"', line)]

    def close(self) -> None:
        self.pods()
        self.cluster.call("DELETE", self.path)
        self._reports.sendto(b"", self._reports.getsockname())
        self.check_one_leader()


class OldRelease(Release):
    """The previous version's chart, with its image pinned."""

    def install(self, values: Json) -> None:
        pinned = {**values, "gavel": {**values.get("gavel", {}), "image": OLD_IMAGE}}
        self.helm("install", "app", f"{OLD.source}/deploy/helm/gavel", "--values", "-", text=json.dumps(pinned))


class HooklessRelease(Release):
    """Its sidecars have no preStop hook, so they don't learn that their pod is terminating."""

    def install(self, values: Json) -> None:
        super().install({**values, "replicas": 0})
        path = f"/apis/apps/v1/namespaces/{self.namespace}/deployments/app"
        (sidecar,) = self.cluster.call("GET", path)["spec"]["template"]["spec"]["initContainers"]
        del sidecar["lifecycle"]
        self.cluster.call("PATCH", path, {"spec": {"replicas": 3, "template": {"spec": {"initContainers": [sidecar]}}}})


class QuotaRelease(Release):
    """Its namespace admits only containers that have a CPU limit."""

    def install(self, values: Json) -> None:
        self.cluster.apply(self.path + "/resourcequotas", "cpu", {"spec": {"hard": {"limits.cpu": "10"}}})
        wait_until(lambda: self.cluster.call("GET", self.path + "/resourcequotas/cpu")["status"].get("used"),
                   PATIENCE_S, "the quota is in effect", poll=0.5)
        super().install(values)


class OwnChartRelease(Release):
    """A chart from `helm create` with the library. The pod has no security context that could help the sidecar."""

    def install(self, values: Json) -> None:
        app, folder = values["app"], Path(self.cluster.folder, self.namespace)
        # That chart has no values for arguments and variables, so they go into an image.
        (folder / "image").mkdir(parents=True)
        build_worker(folder, folder / "image/worker")
        self.cluster.load(f"localhost/{self.namespace}:1", folder / "image", {
            "Entrypoint": ["/worker"], "Cmd": app["args"], "Env": ["{name}={value}".format(**e) for e in app["env"]]})
        self.helm("install", "app", str(own_chart.create(folder)), "--values", "-", text=json.dumps({
            "fullnameOverride": "app", "replicaCount": 3, "service": {"port": 8080},
            "image": {"repository": f"localhost/{self.namespace}", "tag": "1"},
            "livenessProbe": None, "readinessProbe": app["readinessProbe"],
            "securityContext": {"runAsNonRoot": True, "runAsUser": 10001, "allowPrivilegeEscalation": False,
                                "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}},
            "gavel-sidecar": {"store": values.get("store", {}), "followPort": 8080, "followPod": True}}))
