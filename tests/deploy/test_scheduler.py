"""A job over HTTP without a due time, under a real kubelet: two pods, each with two gunicorn workers and schedulers.
The sidecar has the patch's container and the recipe's arguments. Only the job's period and ttl are shorter."""

import os
import re
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from deploy.cluster_prometheus import ClusterPrometheus
from deploy.examples import EXAMPLES
from deploy.helm_release import PATIENCE_S, is_ready, load_gavel
from deploy.node_store import PASSWORD, NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.json_http import Json
from kit.prometheus import write_hasty_alerts
from kit.readme import WITHOUT_DUE, block_with, with_example

pytestmark = pytest.mark.long

RECIPE = f"{WITHOUT_DUE}#over-http"
KINDS = ("redis", "postgres")
IMAGE = "localhost/scheduler:1"
PERIOD_S, TTL_S, WORK_S = 15, 8, 3
# Files in /state, which the test shares with the pods, cause the failures.
APPLICATION = f"""
import os, signal, socket, time

assert not os.path.exists("/state/crash-" + socket.gethostname())

def app(environ, start_response):
    start_response("204 No Content", [])
    return []

def import_orders(token):
    with open("/state/runs", "a") as runs:
        print(time.time(), token, socket.gethostname(), file=runs)
    if os.path.exists("/state/kill"):
        os.kill(os.getpid(), signal.SIGKILL)
    time.sleep(3600 if os.path.exists("/state/hang") else {WORK_S})
    open(f"/state/finished-{{token}}", "w").close()
"""


def load_application(cluster: Cluster, root: Path) -> None:
    """Python and its libraries come from the node's /usr."""
    schedule = block_with("apscheduler", RECIPE).replace('minute="*/5"', f'second="*/{PERIOD_S}"')
    schedule = schedule.replace('"5m", "30m"', f'"{PERIOD_S}s", "{TTL_S}s"')
    (root / "app.py").write_text(APPLICATION + with_example(schedule))
    for link in "lib", "lib64":
        (root / link).symlink_to(f"usr/{link}")
    root.chmod(0o755)
    cluster.load(IMAGE, root, {"Env": ["PATH=/usr/bin", "TZ=UTC", "TMPDIR=/dev/shm"],
                               "Entrypoint": "python3 -m gunicorn --workers 2 --bind :8080 app:app".split()})


class Run(NamedTuple):
    due: int  # in periods since 1970
    token: int
    pod: str


class Deployment:
    """Its namespace is named after the kind of store."""

    def __init__(self, cluster: Cluster, kind: str, store: NodeStore, state: Path) -> None:
        self._cluster, self._state = cluster, state
        self._namespace = f"/api/v1/namespaces/{kind}"
        self._deployments = f"/apis/apps/v1/namespaces/{kind}/deployments"
        state.mkdir()
        (state / "runs").touch()
        for path in state, state / "runs":
            os.chown(path, 10001, -1)
        keys = {"url": store.url.replace("@", f":{PASSWORD}@")}
        if kind == "postgres":
            keys["pg-schema"] = "gavel"
        cluster.apply("/api/v1/namespaces", kind, {})
        cluster.apply(self._namespace + "/secrets", "billing-gavel", {"stringData": keys})

        spec = EXAMPLES["patch"](state, kind)[0]["spec"]
        pod = spec["template"]["spec"]
        pod["initContainers"][0].update(yaml.safe_load(block_with("--http-jobs", RECIPE)))
        pod["volumes"] += [{"name": "usr", "hostPath": {"path": "/usr"}},
                           {"name": "state", "hostPath": {"path": str(state)}}]
        pod["containers"][0].update(
            image=IMAGE, readinessProbe={"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 5},
            volumeMounts=[{"name": "usr", "mountPath": "/usr", "readOnly": True},
                          {"name": "state", "mountPath": "/state"}])
        cluster.apply(self._deployments, "billing", {"spec": {**spec, "replicas": 2}})
        self._settle(without=set())

    def _pods(self) -> dict[str, Json]:
        return {pod["metadata"]["name"]: pod for pod in self._cluster.call("GET", self._namespace + "/pods")["items"]}

    def _application(self, pod: str) -> Json:
        return dict(self._pods()[pod]["status"]["containerStatuses"][0])

    def _settle(self, without: set[str]) -> None:
        def has_settled() -> bool:
            pods = self._pods()
            return len(pods) == 2 and all(map(is_ready, pods.values())) and not without & set(pods)
        wait_until(has_settled, PATIENCE_S, f"two pods are ready; see {self._cluster.logs}", poll=1)

    def runs(self) -> list[Run]:
        lines = re.findall(r"(\S+) (\d+) (\S+)\n", (self._state / "runs").read_text())
        return [Run(int(float(at) // PERIOD_S), int(token), pod) for at, token, pod in lines]

    def has_finished(self, run: Run) -> bool:
        return (self._state / f"finished-{run.token}").exists()

    def next_run(self) -> Run:
        """Returns as soon as it has begun."""
        count = len(self.runs())
        wait_until(lambda: len(self.runs()) > count, 4 * PERIOD_S, "a run begins", poll=0.1)
        return self.runs()[count]

    def roll_out(self, before_due_s: int) -> None:
        time.sleep((-time.time() - before_due_s) % PERIOD_S)
        old = set(self._pods())
        self._cluster.call("PATCH", self._deployments + "/billing", {"spec": {"template": {
            "metadata": {"annotations": {"rolled-out": str(time.time())}}}}})
        self._settle(without=old)

    def evict_during_a_run(self) -> None:
        pod = self.next_run().pod
        self._cluster.call("POST", f"{self._namespace}/pods/{pod}/eviction",
                           {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        self._settle(without={pod})

    def crash_in_a_loop(self, pod: str) -> None:
        """It begins between two runs, and never ends."""
        (self._state / f"crash-{pod}").touch()
        time.sleep((TTL_S - time.time()) % PERIOD_S)
        self._cluster.kill_container(self._application(pod))
        assert pod not in {self.next_run().pod for _ in range(3)}
        wait_until(lambda: self._application(pod)["restartCount"] >= 2, PATIENCE_S, "it crashes again", poll=1)

    def spoil_a_run(self, fault: str) -> Run:
        time.sleep((-time.time() - 1) % PERIOD_S)
        (self._state / fault).touch()
        run = self.next_run()
        time.sleep(WORK_S)
        (self._state / fault).unlink()
        return run


def follow_the_guide(cluster: Cluster, kind: str, folder: Path) -> int:
    """Returns the number of due times."""
    write_hasty_alerts(folder, "30s")
    with closing(NodeStore(kind)) as store:
        deployment = Deployment(cluster, kind, store, folder / "state")
        with closing(ClusterPrometheus(folder, cluster.kubeconfig, 2, [kind])) as prometheus:
            deployment.next_run()
            for before_due_s in 3, 6, 9:
                deployment.roll_out(before_due_s)
            deployment.evict_during_a_run()
            deployment.next_run()
            prometheus.wait_for("absent(ALERTS)")  # none is even pending
            false_alarms = prometheus.query('count_over_time(ALERTS{alertstate="firing"}[1h])')

            deployment.crash_in_a_loop(prometheus.wait_for("gavel_leader == 1")[0]["pod"])
            assert not prometheus.has_fired("GavelJobFailed")
            spoiled = []
            for fault in "kill", "hang":
                spoiled.append(deployment.spoil_a_run(fault))
                prometheus.wait_firing("GavelJobFailed")
                prometheus.wait_resolved("GavelJobFailed")
        runs = deployment.runs()
        assert [run.due - runs[0].due for run in runs] == list(range(len(runs)))
        assert [run.token for run in runs] == sorted({run.token for run in runs})
        assert [run for run in runs[:-1] if not deployment.has_finished(run)] == spoiled
        assert false_alarms == []
        return len(runs)


@pytest.fixture(scope="module")
def results(request: pytest.FixtureRequest,
            tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[int]]]:
    """Starts both stores together, because each mostly waits."""
    if reason := skip_reason() or ClusterPrometheus.skip_reason():
        pytest.skip(reason)
    request.getfixturevalue("own_network")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as cluster, ThreadPoolExecutor() as pool:
        load_gavel(cluster, tmp_path_factory.mktemp("images"))
        load_application(cluster, tmp_path_factory.mktemp("application"))
        yield {kind: pool.submit(follow_the_guide, cluster, kind, tmp_path_factory.mktemp(kind)) for kind in KINDS}


@pytest.mark.parametrize("kind", KINDS)
def test_each_due_time_runs_once_and_only_a_spoiled_run_alerts(results: dict[str, Future[int]], kind: str) -> None:
    print(f"\nscheduler on {kind}: one run at each of {results[kind].result()} due times", end=" ")
