"""The guide's CronJob and its loop over HTTP under a real kubelet. due_scenes.py has the faults, and says what is
changed in the recipes. The loop keeps its pause.

The cluster has one node, so a dead node is imitated: the pod's network link goes down, and all its processes get
SIGSTOP. Kubernetes shows the pod as running to the end, and nobody deletes it. The kubelet may restart a sidecar that
fails its probes, but the new one has no link either.

These recipes also lose a night. A real Prometheus with the shipped rules must report that, until the guide's commands
have made it up.
"""

import os
import re
import shutil
from abc import abstractmethod
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import closing
from datetime import datetime
from pathlib import Path

import pytest
import yaml

from deploy import strict
from deploy.cluster_prometheus import ClusterPrometheus
from deploy.due_scenes import (DAY_S, FAULTS, WORK, Call, Event, Faults, Run, Scene, Scheduler, cases_of, format_due,
                               play, replace_once)
from deploy.injection import sidecar_patch
from deploy.job_namespace import JobNamespace, load_job_images
from deploy.machine import output
from kit.cluster import Cluster, skip_reason
from kit.readme import ROOT, block_with, guides, prose_of, text_of
from kit.side_by_side import side_by_side
from kit.violation import in_time

pytestmark = [pytest.mark.long, pytest.mark.skipif(skip_reason() is not None, reason=str(skip_reason()))]

MAKE_UP = guides("scheduled-jobs#make-up-a-lost-night")


def guide_s_command(start: str, due: str) -> str:
    """The command for a lost night that begins like this, with `due` in place of the example's due time."""
    (command,) = re.findall(rf"(?m)^    ({start} .*(?:\n     .*)*)", text_of(*MAKE_UP))
    return re.sub(r"\d{4}-[\d-]+T[\d:.]+Z", due, command)


class Pods(Scheduler):
    def __init__(self, scene: Scene, cluster: Cluster) -> None:
        super().__init__(scene)
        self.cluster, self.namespace = cluster, scene.name
        self.objects = JobNamespace(cluster, scene.name, scene.store, scene.shared)
        self.halted: set[str] = set()

    def add_deployment(self, *arguments: str, replicas: int) -> None:
        """With the sidecar's patch. The arguments are Python's."""
        pod = sidecar_patch()["spec"]
        options = pod["initContainers"][0]["args"]
        at = options.index("--ask-timeout")  # as the guide says, because the application doesn't poll
        del options[at:at + 2]
        self.objects.add_deployment(pod, arguments, replicas)

    def sh(self, script: str) -> str:
        """Runs an operator's commands in this namespace, and returns all their output."""
        env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(self.scene.folder),
               "KUBECONFIG": shutil.copy(self.cluster.kubeconfig, self.scene.folder)}
        output("kubectl", "config", "set-context", "--current", "--namespace", self.namespace, env=env)
        return output("bash", "-euo", "pipefail", "-c", f"exec 2>&1; {script}", env=env)

    @abstractmethod
    def provide_sidecars(self) -> int:
        """The election needs some for its alerts. Returns their number."""

    @abstractmethod
    def make_up(self, due: str) -> None:
        ...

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

    def provide_sidecars(self) -> int:
        self.add_deployment("-c", "import signal; signal.pause()", replicas=1)
        return 1

    def make_up(self, due: str) -> None:
        self.sh(replace_once(guide_s_command("kubectl create", due), '"02:00Z"', f'"{self.scene.time_of_day}Z"'))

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
        scene.write_program()
        self.add_deployment("main.py", replicas=0)

    def _scale(self, replicas: int) -> None:
        self.cluster.call("PATCH", f"{self.objects.deployments_path}/billing", {"spec": {"replicas": replicas}})

    def start(self) -> None:
        self._scale(self.REPLICAS)

    def suspend(self) -> None:
        self._scale(0)
        self.scene.wait(lambda: not self.active(), "the pods end")

    def provide_sidecars(self) -> int:
        return self.REPLICAS

    def make_up(self, due: str) -> None:
        self.sh(guide_s_command("kubectl exec", due))

    def have_all_called(self, callers: set[str]) -> bool:
        return len(callers) == self.REPLICAS - len(self.halted)


def find_lost_night(pods: Pods) -> str:
    """As the guide says, from the warning of `gavelctl jobs`."""
    (prefix,) = re.findall(r"`(kubectl exec POD .*?)`", prose_of(*MAKE_UP))
    warning = replace_once(block_with("warning:", *MAKE_UP), "backup", pods.job).strip()
    pattern = r"(\S+)".join(map(re.escape, re.split(r"\d{4}-[\d-]+T[\d:.]+Z", warning)))
    printed = pods.sh(f"{prefix.replace('POD', 'deployment/billing')} gavelctl jobs")
    found = re.findall(rf"(?m)^{pattern}$", printed)
    assert len(found) == 1, printed
    return str(found[0][0])


def lost_night(scene: Scene, pods: Pods, first: Event) -> list[Run]:
    """All runs of one due time fail, and the next due time succeeds."""
    lost = scene.due - DAY_S
    in_time(first.due == format_due(lost), "the first run has started after the next due time")
    broken = scene.shared / f"broken-{first.due}"
    broken.touch()
    scene.end_first_run(1)
    sidecars = pods.provide_sidecars()
    scene.wait(lambda: scene.events("succeed"), "the next night succeeds")
    shutil.copy(Path(ROOT, "deploy/monitoring/alerts.yaml"), scene.folder)
    with closing(ClusterPrometheus(scene.folder, pods.cluster.kubeconfig, sidecars, [pods.namespace])) as prometheus:
        def alerts() -> list[tuple[str, ...]]:
            return [(alert["alertname"], alert["job_name"], alert["alertstate"])
                    for alert in prometheus.query('ALERTS{alertname=~"GavelJob.*"}')]
        scene.wait(lambda: alerts() == [("GavelJobLost", pods.job, "firing")], "only GavelJobLost fires")
        broken.unlink()
        pods.make_up(find_lost_night(pods))
        scene.wait(lambda: not alerts(), "the alert ends")
        assert prometheus.query("gavel_job_last_success_timestamp_seconds"), "it has ended for lack of metrics"
    return [*[Run(lost, "start fail", "failed")] * len(scene.events("fail")),
            Run(scene.due, "start succeed", "succeeded"), Run(lost, "start succeed", "succeeded")]


SCHEDULERS = {"cronjob": CronJob, "loop": Loop}
LOSSES: Faults = {"lost-night": lost_night}
LACKING = strict.skip_reason() or ClusterPrometheus.skip_reason()
WITH_PROMETHEUS = [pytest.param(case, marks=pytest.mark.skipif(LACKING is not None, reason=str(LACKING)))
                   for case in cases_of(*SCHEDULERS, faults=LOSSES)]


@pytest.fixture(scope="module")
def played(own_network: None, request: pytest.FixtureRequest,
           tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[str]]]:
    folder = tmp_path_factory.mktemp("scenes")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as cluster:
        load_job_images(cluster, tmp_path_factory.mktemp("images"), WORK)
        yield from side_by_side(request, lambda case: play(
            case, folder, lambda name, scene: SCHEDULERS[name](scene, cluster), FAULTS | LOSSES))


@pytest.mark.parametrize("case", cases_of(*SCHEDULERS) + WITH_PROMETHEUS)
def test_each_due_time_succeeds_once(case: str, played: dict[str, Future[str]]) -> None:
    print(f"\n{played[case].result()}")
