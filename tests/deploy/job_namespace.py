"""CronJobs and Python applications that call jobs, on a kit.cluster.Cluster."""

import shutil
from collections.abc import Sequence
from pathlib import Path

from deploy.helm_release import PATIENCE_S, load_gavel
from deploy.node_store import NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster
from kit.json_http import Json

PYTHON_IMAGE = "localhost/python:1"  # its pods mount the machine's /usr


def load_job_images(cluster: Cluster, folder: Path, send_invoices: str) -> None:
    """The image billing:1 has gavel, and this script for dash as the command send-invoices."""
    load_gavel(cluster, folder)
    programs = folder / "gavel/usr/bin"
    for name in "dash", "date", "sleep":
        shutil.copy(f"/bin/{name}", programs)
    (programs / "send-invoices").write_text(send_invoices)
    (programs / "send-invoices").chmod(0o755)
    cluster.load("docker.io/library/billing:1", folder / "gavel", {"Env": ["PATH=/usr/bin"]})
    (folder / "python").mkdir()
    for name in "lib", "lib64":
        (folder / "python" / name).symlink_to(f"usr/{name}")
    cluster.load(PYTHON_IMAGE, folder / "python", {"Env": ["TZ=UTC"]})


class JobNamespace:
    """A namespace with its own store. Its pods have the folder `shared` as /shared."""

    def __init__(self, cluster: Cluster, namespace: str, store: NodeStore, shared: Path) -> None:
        self.cluster, self.namespace, self._shared = cluster, namespace, shared
        self.path = f"/api/v1/namespaces/{namespace}"
        self.pods_path = f"{self.path}/pods"
        self.batch_path = f"/apis/batch/v1/namespaces/{namespace}"
        self.deployments_path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
        cluster.apply("/api/v1/namespaces", namespace, {})
        cluster.apply(f"{self.path}/secrets", "billing-gavel", {"stringData": {"url": store.url_with_password}})

    def _mount(self, pod: Json, **more: str) -> None:
        """Gives the pod's container /shared, and more folders of the machine for reading."""
        for name, path in {"shared": str(self._shared), **more}.items():
            pod.setdefault("volumes", []).append({"name": name, "hostPath": {"path": path}})
            pod["containers"][0].setdefault("volumeMounts", []).append(
                {"name": name, "mountPath": f"/{name}", "readOnly": name != "shared"})

    def add_cronjob(self, manifest: Json) -> None:
        self._mount(manifest["spec"]["jobTemplate"]["spec"]["template"]["spec"])
        self.cluster.call("POST", f"{self.batch_path}/cronjobs?fieldValidation=Strict", manifest)

    def add_deployment(self, pod: Json, arguments: Sequence[str], replicas: int) -> None:
        """The Deployment `billing`. `pod` has the sidecar, and gets a container that runs Python in /shared."""
        pod["containers"] = [{"name": "billing", "image": PYTHON_IMAGE, "workingDir": "/shared",
                              "command": ["/usr/bin/python3", *arguments]}]
        self._mount(pod, usr="/usr")
        labels = {"app": "billing"}
        self.cluster.apply(self.deployments_path, "billing", {"spec": {
            "replicas": replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod}}})

    def pods(self) -> list[Json]:
        """From the API server's cache, which spares etcd."""
        return list(self.cluster.call("GET", f"{self.pods_path}?resourceVersion=0")["items"])

    def status_of(self, pod: str) -> Json:
        return dict(self.cluster.call("GET", f"{self.pods_path}/{pod}")["status"])

    def containers(self, pod: str) -> list[Json]:
        """Their statuses, with the sidecar first. Waits until all are shown as running."""
        def running() -> list[Json]:
            status = self.status_of(pod)
            found = status.get("initContainerStatuses", []) + status.get("containerStatuses", [])
            return found if all("running" in each["state"] for each in found) else []
        return list(wait_until(running, PATIENCE_S, f"the containers of {self.namespace}/{pod} run", poll=0.5))
