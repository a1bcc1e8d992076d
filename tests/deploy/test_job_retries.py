"""Jobs with retries and without a due time, under a real kubelet. A pod is lost during its run, and one other pod does
the work."""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from deploy.helm_release import PATIENCE_S, is_ready
from deploy.injection import sidecar_patch
from deploy.job_namespace import JobNamespace, load_job_images
from deploy.node_store import NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.readme import WITHOUT_DUE, block_with, with_example
from kit.side_by_side import side_by_side
from kit.sidecar import GAVEL, run

pytestmark = [pytest.mark.long, pytest.mark.skipif(skip_reason() is not None, reason=str(skip_reason()))]

CRONJOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: invoices}
spec:
  schedule: "0 2 * * *"
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 39600
      podReplacementPolicy: Failed
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: invoices
              image: billing:1
              command: [gavel, job, invoices, --standalone, --election, billing, --once-per, 1d, --retries, "3",
                        --, send-invoices]
              env:
                - {name: GAVEL_STORE, valueFrom: {secretKeyRef: {name: billing-gavel, key: url}}}
                - {name: GAVEL_PG_SCHEMA,
                   valueFrom: {secretKeyRef: {name: billing-gavel, key: pg-schema, optional: true}}}
                - {name: GAVEL_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
"""

# In both programs, the first run never finishes. This one is slow to stop, so that an evicted pod's run shows a sign of
# life after Kubernetes' backoff of 10 s. A replacement that starts too early would then skip the job.
SEND_INVOICES = """#!/usr/bin/dash
note() { echo "$1 $HOSTNAME $GAVEL_TOKEN" >>/shared/events; }
trap 'sleep 25; exit 1' TERM
if [ -s /shared/events ]; then note start; note succeed; exit; fi
note start
sleep 1000 & wait
"""
APPLICATION = """
import os, signal, socket, time

def backup(token):
    with open("/shared/events", "a", buffering=1) as events:
        is_first = events.tell() == 0
        print("start", socket.gethostname(), token, file=events)
        time.sleep(1000 if is_first else 0)
        print("succeed", socket.gethostname(), token, file=events)

{schedule}

def note_call(event):
    with open("/shared/calls", "a") as calls:
        print(socket.gethostname(), event.retval, file=calls)

from apscheduler.events import EVENT_JOB_EXECUTED
scheduler.add_listener(note_call, EVENT_JOB_EXECUTED)
signal.pause()
"""


@pytest.fixture(scope="module")
def cluster(own_network: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started:
        load_job_images(started, tmp_path_factory.mktemp("images"), SEND_INVOICES)
        yield started


class Workload(JobNamespace):
    def __init__(self, cluster: Cluster, namespace: str, store: NodeStore) -> None:
        self._store, self._shared = store, Path(cluster.folder, namespace)
        self._shared.mkdir()
        for name in "events", "calls":
            (self._shared / name).touch()
        super().__init__(cluster, namespace, store, self._shared)

    def notes(self, name: str) -> list[list[str]]:
        return [line.split() for line in (self._shared / name).read_text().splitlines()]

    def wait(self, condition: Callable[[], object], what: str) -> None:
        wait_until(condition, 2 * PATIENCE_S, f"{self.namespace}: {what}; see {self.cluster.logs}", poll=0.5)

    def lose_the_running_pod(self, fault: Callable[["Workload", str], None]) -> None:
        self.wait(lambda: self.notes("events"), "the first run starts")
        fault(self, self.notes("events")[0][1])
        self._lost_at = time.time()

    def check_one_success(self, job: str, first_state: str) -> float:
        """Returns the seconds from the fault to the success."""
        events = self.notes("events")
        assert [event[0] for event in events] == ["start", "start", "succeed"], events
        (_, lost, lost_token), (_, successor, token), _ = events
        assert successor != lost and int(token) > int(lost_token)
        shown = run(GAVEL, "jobs", "--runs", job, "--json", "--store", self._store.server.url,
                    "--namespace", self.namespace, "--election", "billing")
        runs = [(entry["state"], entry["token"]) for entry in json.loads(shown.stdout)["runs"]]
        assert runs == [("succeeded", int(token)), (first_state, int(lost_token))]
        return (self._shared / "events").stat().st_mtime - self._lost_at


def kill(workload: Workload, pod: str) -> None:
    workload.cluster.kill_container(workload.containers(pod)[0])


def evict(workload: Workload, pod: str) -> None:
    workload.cluster.call("POST", f"{workload.pods_path}/{pod}/eviction",
                          {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})


def delete_by_force(workload: Workload, pod: str) -> None:
    workload.cluster.call("DELETE", f"{workload.pods_path}/{pod}?gracePeriodSeconds=0")


def cronjob(workload: Workload, fault: Callable[[Workload, str], None]) -> str:
    """Returns the name of the job, once no more calls will come."""
    manifest = yaml.safe_load(CRONJOB)
    manifest["spec"]["schedule"] = f"{time.localtime(time.time() + 70).tm_min} * * * *"
    workload.add_cronjob(manifest)
    workload.lose_the_running_pod(fault)

    def outcome() -> set[str]:
        (job,) = workload.cluster.call("GET", f"{workload.batch_path}/jobs")["items"]
        return {condition["type"] for condition in job["status"].get("conditions", [])} & {"Complete", "Failed"}
    workload.wait(outcome, "the Job ends")
    assert outcome() == {"Complete"}
    return "invoices"


def deployment(workload: Workload, fault: Callable[[Workload, str], None]) -> str:
    """Returns the name of the job, once each pod has skipped it after the success."""
    schedule = with_example(block_with("apscheduler", f"{WITHOUT_DUE}#later-calls-from-your-application"))
    program = APPLICATION.format(schedule=schedule.replace('hour="2-7", minute="*/10"', 'second="*/10"'))
    workload.add_deployment(sidecar_patch()["spec"], ["-c", program], replicas=2)
    workload.lose_the_running_pod(fault)
    workload.wait(lambda: any(ran == "True" for _, ran in workload.notes("calls")), "a run succeeds")
    count = len(workload.notes("calls"))

    def all_have_called_twice() -> bool:
        pods = list(filter(is_ready, workload.pods()))
        callers = [name for name, _ in workload.notes("calls")[count:]]
        return len(pods) == 2 and all(callers.count(pod["metadata"]["name"]) >= 2 for pod in pods)
    workload.wait(all_have_called_twice, "both pods call again")
    return "backup"


# The workload, its fault, and how gavel records the lost run.
FAULTS = {"cronjob-killed": (cronjob, kill, "interrupted"), "cronjob-evicted": (cronjob, evict, "failed"),
          "deployment-deleted": (deployment, delete_by_force, "interrupted")}
CASES = [f"{fault}-{store}" for fault in FAULTS for store in ("redis", "postgres")]


def play(cluster: Cluster, case: str) -> float:
    name, _, kind = case.rpartition("-")
    deploy, fault, first_state = FAULTS[name]
    with closing(NodeStore(kind)) as store:
        workload = Workload(cluster, case, store)
        return workload.check_one_success(deploy(workload, fault), first_state)


@pytest.fixture(scope="module")
def played(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[dict[str, Future[float]]]:
    yield from side_by_side(request, lambda case: play(cluster, case))


@pytest.mark.parametrize("case", CASES)
def test_exactly_one_run_succeeds(case: str, played: dict[str, Future[float]]) -> None:
    print(f"\n{case}: the repeat succeeded {played[case].result():.0f} s after the fault")
