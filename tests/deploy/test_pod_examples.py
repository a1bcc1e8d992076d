"""Every example of a polling pod must be fit for production as it stands. test_same_sidecar.py compares their
containers field by field."""

import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from deploy import own_chart, strict
from deploy.examples import EXAMPLES, mounted_url, secret
from deploy.fake_metrics import FakeMetrics
from deploy.helm_release import CHART, OLD_IMAGE, PATIENCE_S, Release, load_images, load_old_gavel, status_of
from deploy.injection import install_policy
from deploy.node_store import PASSWORD, NodeStore
from kit.builds import OLD, require
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.daemon import find_program
from kit.json_http import Json
from kit.postgres_server import Postgres
from kit.readme import PAGES, block_with, guides, text_of
from kit.sidecar import GAVEL, run

ASK_TIMEOUT_S, TAKEOVER_S = 10, 15
ON_POSTGRES = [(name, "postgres") for name in EXAMPLES]
ON_REDIS = [(name, "redis") for name in EXAMPLES if name != "kustomize"]
IN_A_CLUSTER = [*ON_POSTGRES, ("patch", "redis")]
ROTATION_PAGES = ("deploy/docs/reference/connections.md#rotate-a-password", "deploy/docs/guides/kubernetes.md")
LOGIN_CHECK = "status --standalone"
SKIP_REASON = strict.skip_reason() or (None if find_program("helm") else "helm is not in PATH")
pytestmark = pytest.mark.skipif(SKIP_REASON is not None, reason=str(SKIP_REASON))


def deployment_in(objects: list[Json]) -> Json:
    (deployment,) = [found for found in objects if found["kind"] == "Deployment"]
    return deployment


def options_of(template: Json, keys: dict[str, str]) -> tuple[list[str], dict[str, str]]:
    """The sidecar's flags and variables, with the store's URL in place of its file. `keys` are those of the Secret."""
    env = {"GAVEL_STORE": keys["url"]}
    if "initContainers" not in template["spec"]:
        annotations = template["metadata"]["annotations"]
        options = annotations.keys() - {"gavel/store-secret"}
        return [f"--{key.removeprefix('gavel/')}={annotations[key]}" for key in options], env
    (sidecar,) = template["spec"]["initContainers"]
    for variable in sidecar["env"]:
        key = variable.get("valueFrom", {}).get("secretKeyRef", {}).get("key")
        if value := variable.get("value") or keys.get(key):
            env[variable["name"]] = value
    env.pop("GAVEL_STORE_FILE", None)
    return sidecar["args"][1:], env


@pytest.mark.parametrize("name, store", ON_POSTGRES + ON_REDIS)
def test_it_has_a_mounted_url_the_ask_timeout_a_schema_and_requests(name: str, store: str, tmp_path: Path) -> None:
    template = deployment_in(EXAMPLES[name](tmp_path, store))["spec"]["template"]
    if name != "annotations":  # test_same_sidecar.py checks the container that they add
        assert mounted_url(template["spec"])["key"] == "url"
    flags, env = options_of(template, secret(tmp_path, store, f"{store}://db/1"))
    done = run(GAVEL, "config", *flags, env={**env, "RUNTIME_DIRECTORY": str(tmp_path)})
    assert (done.returncode, done.stderr) == (0, "")
    assert re.search(rf"(?m)^ask-timeout\W+{ASK_TIMEOUT_S}s\b", done.stdout), done.stdout
    assert store != "postgres" or re.search(r"(?m)^pg-schema\W+gavel\b", done.stdout), done.stdout
    for container in template["spec"].get("initContainers", []) + template["spec"]["containers"]:
        assert set(container["resources"]["requests"]) == {"cpu", "memory"}


def test_only_a_cronjob_takes_the_url_from_a_variable() -> None:
    variable = re.compile(r"GAVEL_STORE(?:_PASSWORD)?,?\s+valueFrom")
    assert len(variable.findall(text_of(*PAGES))) == 1
    assert variable.search(text_of(*guides("scheduled-jobs#in-a-kubernetes-cronjob")))


def test_the_defaults_have_neither_option(tmp_path: Path) -> None:
    """In a running installation, one would depose a leader that asks rarely, and the other is a move."""
    overlays = [strict.render(str(overlay)) for overlay in Path(strict.KUSTOMIZE, "overlays").iterdir()]
    chart = own_chart.helm(tmp_path, "template", CHART, "--set", "store.url=postgres://db/app")
    library = own_chart.sidecar(tmp_path, {"store": {"url": "postgres://db/app"}})
    assert not re.search("(?i)ask.timeout|pg.schema", json.dumps([overlays, chart, library]))


# --- Under a real kubelet -------------------------------------------------------------------------


class Example(Release):
    """Its namespace has the restricted level and a quota on requests. Only the images' names are changed."""

    def __init__(self, cluster: Cluster, name: str, kind: str, store: NodeStore, worker: Path,
                 namespace: str = "") -> None:
        self._name, self._kind, self._worker = name, kind, worker
        super().__init__(cluster, namespace or f"{name}-{kind}", [], {}, {}, store, every_s=1)

    def objects(self, folder: Path) -> list[Json]:
        return EXAMPLES[self._name](folder, self._kind)

    def _load_application(self, app: Json, root: Path) -> str:
        """The examples give it no arguments, variables or volumes, so its image has them."""
        root.mkdir()
        shutil.copy(self._worker, root)
        (root / "state").symlink_to("/dev/shm")
        name = f"localhost/{self.namespace}:1"
        self.cluster.load(name, root, {"Entrypoint": ["/worker", *app["args"]],
                                       "Env": ["{name}={value}".format(**variable) for variable in app["env"]]})
        return name

    def install(self, values: Json) -> None:
        assert self.store
        folder = Path(self.cluster.folder, self.namespace)
        folder.mkdir()
        quota = {"spec": {"hard": {"requests.cpu": "10", "requests.memory": "10Gi"}}}
        self.cluster.apply(self.path + "/resourcequotas", "requests", quota)
        wait_until(lambda: self.cluster.call("GET", self.path + "/resourcequotas/requests")["status"].get("used"),
                   PATIENCE_S, "the quota is in effect", poll=0.5)
        keys = secret(folder, self._kind, self.store.url.replace("@", f":{PASSWORD}@"))
        if self._name == "kustomize":
            self.cluster.apply(self.path + "/secrets", "gavel-store", {"stringData": {"url": keys["url"]}})
        else:
            self.cluster.apply(self.path + "/secrets", "billing-gavel", {"stringData": keys})

        objects = self.objects(folder)
        self.deployment = deployment_in(objects)["metadata"]["name"]
        (application,) = deployment_in(objects)["spec"]["template"]["spec"]["containers"]
        application["image"] = self._load_application(values["app"], folder / "image")
        for found in objects:
            found["metadata"]["namespace"] = self.namespace
        done = subprocess.run([strict.KUBECTL, "create", "--warnings-as-errors", "--filename", "-"], text=True,
                              input="\n".join(map(json.dumps, objects)).replace("registry.example/gavel", "gavel"),
                              env={"HOME": str(folder), "KUBECONFIG": self.cluster.kubeconfig}, capture_output=True)
        assert done.returncode == 0, done.stderr

    def sh(self, script: str, **variables: str) -> subprocess.CompletedProcess[str]:
        env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": f"{self.cluster.folder}/{self.namespace}",
               "KUBECONFIG": self.cluster.kubeconfig, **variables}
        script = script.replace("kubectl ", f"kubectl --namespace {self.namespace} ")
        return subprocess.run(["sh", "-euc", script], env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=PATIENCE_S)

    def follow(self, words: str, **variables: str) -> None:
        done = self.sh(block_with(words, *ROTATION_PAGES), **variables)
        assert done.returncode == 0, done.stderr

    def check_login(self, pod: str) -> subprocess.CompletedProcess[str]:
        return self.sh(block_with(LOGIN_CHECK, *ROTATION_PAGES), POD=pod)

    def fail(self, path: str) -> float:
        """The leader's application fails for good. Returns the time without work."""
        leader, began = wait_until(self.leader, PATIENCE_S, "a pod works"), time.time()
        status_of(self.pods()[leader]["status"]["podIP"], path)
        wait_until(lambda: self.leader() not in ("", leader), 60, f"another pod works; see {self.logs}", poll=0.2)
        return self.longest_gap(began)

    def autoscale(self) -> None:
        autoscalers = f"/apis/autoscaling/v1/namespaces/{self.namespace}/horizontalpodautoscalers"
        self.cluster.apply(autoscalers, "cpu", {"spec": {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": self.deployment},
            "minReplicas": 3, "maxReplicas": 4, "targetCPUUtilizationPercentage": 80}})
        wait_until(lambda: len(self.pods()) == 4, 90, "the autoscaler adds a pod", poll=0.5)


def try_example(cluster: Cluster, name: str, kind: str, worker: Path) -> dict[str, float]:
    with closing(NodeStore(kind)) as store:
        with closing(Example(cluster, name, kind, store, worker)) as example:
            example.follow(LOGIN_CHECK, POD=example.settle())
            # A leader hands over only to a pod whose application has asked for one whole timeout.
            steady = time.time() + ASK_TIMEOUT_S
            wait_until(lambda: example.work[-1].at > steady, PATIENCE_S, "all have asked for a while", poll=0.5)
            gaps = {failure: example.fail("/" + failure) for failure in ("hang", "crash")}
            example.autoscale()
        if isinstance(store.server, Postgres):
            assert store.server.sql("SELECT DISTINCT schemaname FROM pg_stat_user_tables") == "gavel"
        return gaps


Gaps = dict[tuple[str, str], Future[dict[str, float]]]


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("images")


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory,
            images: Path) -> Iterator[Cluster]:
    if reason := skip_reason():
        pytest.skip(reason)
    request.getfixturevalue("own_network")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started, closing(FakeMetrics(started)):
        load_images(started, images)
        install_policy(started)
        yield started


@pytest.fixture(scope="module")
def gaps(cluster: Cluster, images: Path) -> Iterator[Gaps]:
    """Starts all examples together, because each of them mostly waits."""
    with ThreadPoolExecutor(len(IN_A_CLUSTER)) as pool:
        yield {case: pool.submit(try_example, cluster, *case, images / "worker/worker") for case in IN_A_CLUSTER}


@pytest.mark.long
@pytest.mark.parametrize("name, store", IN_A_CLUSTER)
def test_it_is_admitted_replaces_a_failed_application_and_scales(gaps: Gaps, name: str, store: str) -> None:
    found = gaps[name, store].result()
    print(f"\nexamples: {name} on {store}:", *(f"{failure} {gap:.1f} s" for failure, gap in found.items()), end=" ")
    assert max(found.values()) <= TAKEOVER_S


@pytest.mark.long
@pytest.mark.parametrize("kind", ["postgres", "redis"])
def test_the_patched_pod_follows_a_rotated_secret(cluster: Cluster, images: Path, kind: str) -> None:
    with closing(NodeStore(kind)) as store, \
            closing(Example(cluster, "patch", kind, store, images / "worker/worker", f"rotate-{kind}")) as example:
        leader, pods = example.settle(), list(example.pods())
        store.change_password("second")
        outdated = example.check_login(leader)
        assert outdated.returncode == 2 and store.refusal in outdated.stderr, outdated

        example.follow("patch secret", STORE=store.url.replace("@", ":second@"))
        rotated = time.time()
        keys = cluster.call("GET", example.path + "/secrets/billing-gavel")["data"]
        assert ("pg-schema" in keys) == (kind == "postgres")
        for pod in pods:
            wait_until(lambda: example.check_login(pod).returncode == 0, PATIENCE_S, f"{pod} has the new URL", poll=3)

        store.disconnect_pods()
        closed = time.time()
        for pod in pods:
            lock = f"kubectl exec {pod} -c gavel -- gavelctl lock report -- gavel --version"
            wait_until(lambda: example.sh(lock).returncode == 0, 60, f"{pod} gets a lock", poll=1)
        example.fail("/hang")
        gap = example.longest_gap(closed)
        print(f"\nrotation on {kind}: the files took {closed - rotated:.0f} s; longest gap {gap:.1f} s", end=" ")
        restarts = {name: pod["status"]["initContainerStatuses"][0]["restartCount"]
                    for name, pod in example.pods().items()}
        assert restarts == dict.fromkeys(pods, 0)
        assert gap < 30


class WithOldSidecar(Example):
    """Runs the previous version."""

    def objects(self, folder: Path) -> list[Json]:
        objects = super().objects(folder)
        pod = deployment_in(objects)["spec"]["template"]["spec"]
        (sidecar,) = pod["initContainers"]
        self.new_image = sidecar["image"]
        sidecar["image"] = "{repository}:{tag}".format(**OLD_IMAGE)
        return objects


@pytest.mark.long
def test_old_pods_share_an_election_with_new_ones_on_an_operator_s_secret(cluster: Cluster, images: Path) -> None:
    require(OLD)
    load_old_gavel(cluster, images)
    with closing(NodeStore("postgres")) as store, \
            closing(WithOldSidecar(cluster, "patch", "postgres", store, images / "worker/worker", "db")) as example:
        leader, old = example.settle(), set(example.pods())
        deployment = f"/apis/apps/v1/namespaces/{example.namespace}/deployments/billing"
        # minReadySeconds holds the rollout once the first new pod runs.
        cluster.call("PATCH", deployment, {"spec": {"paused": True, "minReadySeconds": 500}})
        example.sh(f"kubectl set image deployment/billing gavel={example.new_image}").check_returncode()
        uri = store.url.replace("postgres:", "postgresql:").replace("@", f":{PASSWORD}@")
        cluster.apply(example.path + "/secrets", "db-app", {"stringData": {"uri": uri}})
        example.follow("db-app")
        cluster.call("DELETE", example.path + "/secrets/billing-gavel")
        cluster.call("PATCH", deployment, {"spec": {"paused": False}})
        assert example.settle(ready=4) == leader

        (new,) = set(example.pods()) - old
        for asked, row in (new, f"{leader} +leader"), (leader, f"{new} +follower"):
            members = f"kubectl exec {asked} -c gavel -- gavelctl members"
            wait_until(lambda: re.search(row, example.sh(members).stdout), 60, f"{asked} lists {row}", poll=1)
        cluster.call("PATCH", deployment, {"spec": {"minReadySeconds": 0}})
        example.settle(without=old)
        assert isinstance(store.server, Postgres)
        assert store.server.sql("SELECT DISTINCT schemaname FROM pg_stat_user_tables") == "gavel"
