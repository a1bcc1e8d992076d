"""The guide's CronJob and its loop over HTTP under a real kubelet. due_scenes.py has the faults, and says what is
changed in the recipes. The loop keeps its pause of a minute.

The cluster has one node, so a dead node is imitated: the pod's network link goes down, and all its processes get
SIGSTOP. Kubernetes shows the pod as running to the end, and nobody deletes it. The kubelet may restart a sidecar that
fails its probes, but the new one has no link either.
"""

from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing
from datetime import datetime

import pytest
import yaml

from deploy.due_scenes import WORK, Call, Scene, Scheduler, cases_of, play, replace_once
from deploy.injection import sidecar_patch
from deploy.job_namespace import JobNamespace, load_job_images
from kit.cluster import Cluster, skip_reason
from kit.readme import block_with, guides, text_of
from kit.side_by_side import side_by_side

pytestmark = [pytest.mark.long, pytest.mark.skipif(skip_reason() is not None, reason=str(skip_reason()))]

# Comes before the guide's loop. It has the work, and notes the calls.
APPLICATION = """
import signal, socket, subprocess, sys, time, uuid
sys.path.append("/shared")
import sidecar

signal.signal(signal.SIGTERM, lambda *_: sys.exit())

def settle(token, due="", deadline=0):
    subprocess.run(["/usr/bin/dash", "/shared/work"], env={"GAVEL_TOKEN": str(token), "GAVEL_DUE": due}, check=True)

def note(call, *status):
    with open("/shared/calls", "a") as calls:
        print(socket.gethostname(), call, time.time(), *status, file=calls)

def noted(*arguments, run_once=sidecar.run_once, **options):
    call, status = uuid.uuid4(), 1
    note(call)
    try:
        run_once(*arguments, **options)
        status = 0
    finally:
        note(call, status)

sidecar.run_once = noted
"""


class Pods(Scheduler):
    def __init__(self, scene: Scene, cluster: Cluster) -> None:
        super().__init__(scene)
        self.cluster, self.namespace = cluster, scene.name
        self.objects = JobNamespace(cluster, scene.name, scene.store, scene.shared)
        self.halted: set[str] = set()

    def active(self) -> set[str]:
        return {pod["metadata"]["name"] for pod in self.objects.pods()
                if pod["status"]["phase"] not in ("Succeeded", "Failed")}

    def kill(self, caller: str) -> None:
        for container in self.objects.containers(caller):
            self.cluster.kill_container(container)

    def address_of(self, caller: str) -> str:
        return str(self.scene.wait(lambda: self.objects.status_of(caller).get("podIP"), "the pod has an address"))

    def halt(self, caller: str) -> None:
        self.halted.add(caller)
        for container in self.objects.containers(caller):
            self.cluster.freeze_container(container)

    def check(self) -> None:
        for pod in self.halted:
            status = self.objects.status_of(pod)
            assert status["phase"] == "Running" and "running" in status["containerStatuses"][0]["state"], status

    def close(self) -> None:
        self.cluster.call("DELETE", self.objects.path)


class CronJob(Pods):
    job = "invoices"

    def __init__(self, scene: Scene, cluster: Cluster) -> None:
        super().__init__(scene, cluster)
        recipe = scene.adapt(block_with("kind: CronJob", *guides("scheduled-jobs#in-a-kubernetes-cronjob")))
        manifest = yaml.safe_load(replace_once(recipe, "*/10 * * * *", "* * * * *"))
        self.objects.add_cronjob(manifest)
        self._path = f"{self.objects.batch_path}/cronjobs/{manifest['metadata']['name']}"
        self._calls: dict[str, Call] = {}

    def start(self) -> None:
        self.cluster.call("PATCH", self._path, {"spec": {"suspend": False}})

    def suspend(self) -> None:
        self.cluster.call("PATCH", self._path, {"spec": {"suspend": True}})
        self.scene.wait(lambda: not self.active(), "the pods end")

    def calls(self) -> list[Call]:
        """Remembers them, because Kubernetes keeps only the last few pods."""
        for pod in self.objects.pods():
            name = pod["metadata"]["name"]
            for container in pod["status"].get("containerStatuses", []):
                if (end := container["state"].get("terminated")) and end["startedAt"]:
                    began = datetime.fromisoformat(end["startedAt"]).timestamp()
                    self._calls[name] = Call(name, began, str(end["exitCode"]))
        return list(self._calls.values())

    def have_all_called(self, callers: set[str]) -> bool:
        return bool(callers)  # each pod makes one call


class Loop(Pods):
    """A Deployment with the sidecar's patch. It is suspended by scaling it to zero."""

    job = "settle"
    REPLICAS = 2

    def __init__(self, scene: Scene, cluster: Cluster) -> None:
        super().__init__(scene, cluster)
        (scene.shared / "work").write_text(WORK)
        (scene.shared / "sidecar.py").write_text(text_of("deploy/example/sidecar.py"))
        pod = sidecar_patch()["spec"]
        arguments = pod["initContainers"][0]["args"]
        at = arguments.index("--ask-timeout")  # as the guide says, because the application doesn't poll
        del arguments[at:at + 2]
        loop = scene.adapt(block_with("keep_calling", *guides("scheduled-jobs#a-job-that-must-happen")))
        self.objects.add_deployment(pod, APPLICATION + loop, replicas=0)

    def _scale(self, replicas: int) -> None:
        self.cluster.call("PATCH", f"{self.objects.deployments_path}/billing", {"spec": {"replicas": replicas}})

    def start(self) -> None:
        self._scale(self.REPLICAS)

    def suspend(self) -> None:
        self._scale(0)
        self.scene.wait(lambda: not self.active(), "the pods end")

    def have_all_called(self, callers: set[str]) -> bool:
        return len(callers) == self.REPLICAS - len(self.halted)


SCHEDULERS = {"cronjob": CronJob, "loop": Loop}


@pytest.fixture(scope="module")
def played(own_network: None, request: pytest.FixtureRequest,
           tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[str]]]:
    folder = tmp_path_factory.mktemp("scenes")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as cluster:
        load_job_images(cluster, tmp_path_factory.mktemp("images"), WORK)
        yield from side_by_side(
            request, lambda case: play(case, folder, lambda name, scene: SCHEDULERS[name](scene, cluster)))


@pytest.mark.parametrize("case", cases_of(*SCHEDULERS))
def test_each_due_time_succeeds_once(case: str, played: dict[str, Future[str]]) -> None:
    print(f"\n{played[case].result()}")
