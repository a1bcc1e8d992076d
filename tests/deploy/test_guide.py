"""Follows deploy/kubernetes/README.md for PostgreSQL and Redis, under a real kubelet and with a real Prometheus.
The application is put together from the README's loop and the page's code. test_lease.py has the part about Leases."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import yaml

from deploy import strict
from deploy.helm_release import PATIENCE_S, load_gavel
from deploy.node_store import PASSWORD, NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.daemon import TOOLS
from kit.json_http import Json
from kit.postgres_server import Postgres
from kit.prometheus import PrometheusServer
from kit.readme import ROOT, block_with, text_of

PAGE = "deploy/kubernetes/README.md"
ALERTS = "deploy/monitoring/alerts.yaml"
PROMETHEUS = f"{TOOLS}/newest-prometheus/prometheus"  # Debian's can't discover pods
REPLICAS = 3
GUARDS = {"postgres": "gavel_fence", "redis": "guarded_set"}
REFUSALS = {"postgres": "stale fencing token", "redis": "STALE a newer leader has written"}
pytestmark = pytest.mark.skipif(strict.skip_reason() is not None, reason=str(strict.skip_reason()))


def sidecar_of_the_page() -> Json:
    patch = yaml.safe_load(block_with("startupProbe", PAGE).split("'")[1])
    return dict(patch["spec"]["template"]["spec"]["initContainers"][0])


def test_the_readme_shows_a_part_of_the_same_sidecar() -> None:
    (short,) = yaml.safe_load(block_with("initContainers", "README.md"))["initContainers"]
    full = sidecar_of_the_page()
    full["env"] = [variable for variable in full["env"] if variable["name"] != "GAVEL_IDENTITY"]
    assert short == {key: full[key] for key in short}


def test_the_objects_for_the_operator(tmp_path: Path) -> None:
    script = block_with("PodMonitor", PAGE).replace("kubectl apply -f -", "cat")
    monitor, rules = yaml.safe_load_all(subprocess.check_output(["sh", "-euc", script], cwd=ROOT))
    assert strict.problems([monitor, rules], str(tmp_path)) == []
    assert rules["spec"] == yaml.safe_load(text_of(ALERTS))
    assert monitor["spec"]["podMetricsEndpoints"][0]["port"] == sidecar_of_the_page()["ports"][0]["name"]
    assert set(re.findall(r"Gavel\w+", text_of(PAGE))) <= set(re.findall(r"alert: (\w+)", text_of(ALERTS)))


def application(kind: str) -> str:
    head, body = block_with(GUARDS[kind], PAGE).split("-> None:\n")
    save = head + "-> None:\n" + block_with("while os.path.exists", PAGE) + body
    return block_with("while True:", "README.md").replace("while True:", save + "while True:")


class Reader:
    """A user with a store and a Deployment. Each kind of store gets its own namespace."""

    def __init__(self, cluster: Cluster, kind: str, store: NodeStore, folder: Path) -> None:
        self._cluster, self._kind, self._server, self._folder = cluster, kind, store.server, folder
        url = store.url.replace("@", f":{PASSWORD}@")
        self._env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(folder), "STORE": url,
                     "DATABASE_URL": store.server.url, "KUBECONFIG": shutil.copy(cluster.kubeconfig, folder)}
        self.sh(f"kubectl create namespace {kind}; kubectl config set-context --current --namespace {kind}")
        labels = {"app": "billing"}
        cluster.apply(f"/apis/apps/v1/namespaces/{kind}/deployments", "billing", {"spec": {
            "replicas": REPLICAS, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {
                "terminationGracePeriodSeconds": 5,
                "volumes": [{"name": "usr", "hostPath": {"path": "/usr"}}],
                "containers": [{"name": "billing", "image": self._load_image(),
                                "env": [{"name": "DATABASE_URL", "value": url}],
                                "volumeMounts": [{"name": "usr", "mountPath": "/usr", "readOnly": True}]}]}}}})

    def _load_image(self) -> str:
        """Python and its libraries come from the node's /usr."""
        name, root = f"localhost/billing:{self._kind}", self._folder / "image"
        root.mkdir()
        for link in ("lib", "lib64"):
            (root / link).symlink_to(f"usr/{link}")
        (root / "app.py").write_text(application(self._kind))
        shutil.copy(f"{ROOT}/sidecar/clients/guards/redis.lua", root)
        self._cluster.load(name, root, {"Entrypoint": ["python3", "app.py"], "User": "10001", "Env": ["PATH=/usr/bin"]})
        return name

    def sh(self, script: str, leader: str = "") -> str:
        done = subprocess.run(["sh", "-euc", script], cwd=ROOT, env={**self._env, "LEADER": leader},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S)
        print(script, done.stdout, done.stderr)
        assert done.returncode == 0
        return done.stdout

    def follow(self, words: str, leader: str = "") -> str:
        return self.sh(block_with(words, PAGE), leader)

    def start_prometheus(self) -> PrometheusServer:
        config = yaml.safe_load(block_with("scrape_configs", PAGE))
        config["scrape_configs"][0]["kubernetes_sd_configs"][0].update(
            kubeconfig_file=self._cluster.kubeconfig, namespaces={"names": [self._kind]})
        (self._folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        shutil.copy(Path(ROOT, ALERTS), self._folder)
        return PrometheusServer(self._folder / "prometheus.yml", REPLICAS, PROMETHEUS)

    def last_token(self) -> int:
        """The token of the last write that was accepted, or 0."""
        if isinstance(self._server, Postgres):
            return int(self._server.sql("SELECT token FROM charge ORDER BY id DESC LIMIT 1") or 0)
        return int(self._server.cli("GET", "{billing}:fence") or 0)

    def next_leader(self, prometheus: PrometheusServer, after: int) -> tuple[str, int]:
        """Waits for a write with a larger token, and for Prometheus to show whose it is."""
        wait_until(lambda: self.last_token() > after, PATIENCE_S, "a new leader writes", poll=0.5)

        def shown() -> tuple[str, int] | None:
            token = self.last_token()
            found = prometheus.query(f"gavel_leader == 1 and gavel_fencing_token == {token}")
            return (found[0]["pod"], token) if found else None
        return wait_until(shown, PATIENCE_S, "Prometheus shows the leader", poll=0.5)


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if reason := skip_reason():
        pytest.skip(reason)
    if not os.path.exists(PROMETHEUS):
        pytest.skip("conda-forge's Prometheus is missing: sh tests/run.sh --long installs it")
    request.getfixturevalue("own_network")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started:
        load_gavel(started, tmp_path_factory.mktemp("images"))
        yield started


@pytest.mark.long
@pytest.mark.parametrize("kind", GUARDS)
def test_from_the_secret_to_a_failure(cluster: Cluster, kind: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        store = stack.enter_context(closing(NodeStore(kind)))
        reader = Reader(cluster, kind, store, tmp_path)
        stack.callback(cluster.call, "DELETE", f"/api/v1/namespaces/{kind}")
        reader.follow("create secret")
        reader.follow("startupProbe")
        reader.follow("rollout status")
        if isinstance(store.server, Postgres):
            store.server.sql("CREATE TABLE charge (id serial, number int, token bigint)", role="app")
            reader.follow("postgres.sql")
        prometheus = stack.enter_context(closing(reader.start_prometheus()))
        frozen, token = reader.next_leader(prometheus, 0)
        assert len(prometheus.query(f'up{{job="billing",namespace="{kind}"}}')) == REPLICAS

        find_leader = block_with("LEADER=", PAGE) + 'printf %s "$LEADER"'
        wait_until(lambda: reader.sh(find_leader) == frozen, 60, "the page's command finds the leader", poll=1)
        reader.follow("touch", frozen)
        crashed, token = reader.next_leader(prometheus, token)
        assert crashed != frozen
        reader.follow("rm /dev", frozen)
        assert f"`{REFUSALS[kind]}`" in text_of(PAGE)
        wait_until(lambda: REFUSALS[kind] in reader.sh(f"kubectl logs {frozen} -c billing --tail 5"), 60,
                   "the late write is refused", poll=1)

        reader.follow("set image", crashed)
        successor, token = reader.next_leader(prometheus, token)
        queries = re.findall(r"^\| `(gavel_.*?)`", text_of(PAGE), re.MULTILINE)
        for query, pods in zip(queries, [{successor}, {successor}, {crashed}, {frozen, crashed}, set()], strict=True):
            wait_until(lambda: {series["pod"] for series in prometheus.query(query)} == pods, 60, query, poll=0.5)
        assert prometheus.query('ALERTS{alertstate="firing",severity="critical"}') == []
        assert "not-asked" in reader.follow("gavelctl history", crashed)

        reader.follow("GAVEL_VALID_FOR")
        reader.follow("rollout status")
        reader.next_leader(prometheus, token)
        if isinstance(store.server, Postgres):
            tokens = [int(row) for row in store.server.sql("SELECT token FROM charge ORDER BY id").split()]
            assert tokens == sorted(tokens)
