"""Follows the guides for Kubernetes with PostgreSQL and Redis, under a real kubelet and with a real Prometheus.
The application is put together from the README's loop and the guides' code. test_lease.py has the part about Leases."""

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
from deploy.cluster_prometheus import ClusterPrometheus
from deploy.examples import SECRET_COMMANDS
from deploy.helm_release import PATIENCE_S, load_gavel
from deploy.injection import PAGES
from deploy.node_store import PASSWORD, NodeStore
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.postgres_server import Postgres
from kit.prometheus import PrometheusServer
from kit.readme import ROOT, block_with, prose_of, text_of
from kit.redis_server import Redis
from kit.sidecar import GAVEL, run

ALERTS = "deploy/monitoring/alerts.yaml"
REPLICAS = 3
GUARDS = {"postgres": ("CALL gavel_guard", *PAGES),
          "redis": ("guarded_set", "deploy/docs/guides/guard-other-data.md")}
# By the place of the freeze. On Redis, the guard and the write are one script.
ERRORS = {"postgres": {"before-guard": "stale fencing token", "before-write": "(terminating|closed the) connection"},
          "redis": {"before-guard": "STALE a newer leader has written"}}
pytestmark = pytest.mark.skipif(strict.skip_reason() is not None, reason=str(strict.skip_reason()))


def test_the_objects_for_the_operator(tmp_path: Path) -> None:
    script = block_with("PrometheusRule", *PAGES).replace("kubectl apply -f -", "cat")
    env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(tmp_path)}
    monitor, rules = yaml.safe_load_all(subprocess.check_output(["sh", "-euc", script], cwd=ROOT, env=env))
    assert strict.problems([monitor, rules], str(tmp_path)) == []
    assert rules["spec"] == yaml.safe_load(text_of(ALERTS))
    assert monitor["metadata"]["labels"] == rules["metadata"]["labels"]
    assert set(re.findall(r"Gavel\w+", text_of(*PAGES))) <= set(re.findall(r"alert: (\w+)", text_of(ALERTS)))


def test_the_patch_s_commented_line_keeps_a_proxy_before_gavel() -> None:
    patch = text_of("deploy/kubernetes/sidecar-patch.yaml").replace("# - name", "- name")
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "billing"},
                  "spec": {"template": {"spec": {"initContainers": [{"name": "cloud-sql-proxy", "image": "proxy"}]}}}}
    order = subprocess.check_output([strict.KUBECTL, "patch", "--local", "-f", "-", "--patch", patch, "-o",
                                     "jsonpath={..initContainers[*].name}"], input=yaml.dump(deployment), text=True)
    assert order == "cloud-sql-proxy gavel"


def test_a_team_s_redis_user_reaches_only_its_namespace(tmp_path: Path) -> None:
    (pattern,) = re.findall(r"`(\S+)` in place of `gavel:\*`", prose_of(*PAGES))
    (rights,) = re.findall(r"ACL SETUSER gavel .*>PASSWORD.*", text_of("deploy/docs/stores/redis.md"))
    with closing(Redis(str(tmp_path))) as redis:
        redis.cli(*rights.replace("gavel:*", pattern).split())
        env = {"GAVEL_STORE": f"redis://gavel:PASSWORD@127.0.0.1:{redis.port}", "GAVEL_MODE": "efficiency"}
        for command in ("exec a", "lock a", "job j --election a --once-per 1h"):
            done = run(GAVEL, *command.split(), "--standalone", "--namespace", "shop", "--", "echo", "ran", env=env)
            assert done.stdout == "ran\n" and "NOPERM" not in done.stderr, done.stderr
        other = run(GAVEL, "lock", "a", "--standalone", "--namespace", "shop2", "--", "true", env=env)
        assert "NOPERM" in other.stderr


def application(kind: str) -> str:
    """It opens the port that the page's last steps follow."""
    save = block_with(*GUARDS[kind]).replace("-> None:\n", '-> None:\n    freeze("before-guard")\n')
    save = re.sub(r"(?m)^( +).*INSERT", r'\1freeze("before-write")\n\g<0>', save)
    listen = 'import socket\nlistener = socket.create_server(("", 8080))\n'
    additions = listen + block_with("def freeze", *PAGES) + save
    return block_with("while True:", "README.md").replace("while True:", additions + "while True:")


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

    def sh(self, script: str, leader: str = "", place: str = "") -> str:
        done = subprocess.run(["sh", "-euc", script], cwd=ROOT, env={**self._env, "LEADER": leader, "PLACE": place},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S)
        print(script, done.stdout, done.stderr)
        assert done.returncode == 0
        return done.stdout

    def follow(self, words: str, leader: str = "", place: str = "") -> str:
        return self.sh(block_with(words, *PAGES), leader, place)

    def wake(self, pod: str, place: str) -> str:
        """Returns what the application has logged by the time it asks again."""
        logs = f"kubectl logs {pod} -c billing"
        before = self.sh(logs)
        self.follow('rm "/dev', pod, place)
        members = f"kubectl exec {pod} -c gavel -- gavelctl members"
        wait_until(lambda: re.search(rf"(?m)^{pod} .* ready ", self.sh(members)), 60, "it asks again", poll=1)
        return self.sh(logs).removeprefix(before)

    def start_prometheus(self) -> PrometheusServer:
        shutil.copy(Path(ROOT, ALERTS), self._folder)
        return ClusterPrometheus(self._folder, self._cluster.kubeconfig, REPLICAS, [self._kind])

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
    if reason := skip_reason() or ClusterPrometheus.skip_reason():
        pytest.skip(reason)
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
        reader.follow(SECRET_COMMANDS[kind])
        reader.follow("sidecar-patch")
        reader.follow("rollout status")
        if isinstance(store.server, Postgres):
            store.server.sql("CREATE TABLE charge (id serial, number int, token bigint)", role="app")
            reader.follow("postgres.sql")
            reader.follow("gavel_require_guard")
        prometheus = stack.enter_context(closing(reader.start_prometheus()))
        leader, token = reader.next_leader(prometheus, 0)
        assert len(prometheus.query(f'up{{job="gavel:billing",namespace="{kind}"}}')) == REPLICAS

        find_leader = block_with("LEADER=", *PAGES) + 'printf %s "$LEADER"'
        failed = set()
        for place, error in ERRORS[kind].items():
            wait_until(lambda: reader.sh(find_leader) == leader, 60, "the page's command finds the leader", poll=1)
            frozen = leader
            reader.follow("touch", frozen, place)
            leader, token = reader.next_leader(prometheus, token)
            assert leader != frozen
            failed.add(frozen)
            logged = reader.wake(frozen, place)
            if kind == "postgres":
                assert reader.follow("HAVING") == "", f"a late write was stored after the freeze {place}"
            assert re.search(error, logged)
        wait_until(lambda: prometheus.has_fired("GavelApplicationFails"), 180, "the alert fires", poll=1)

        crashed = leader
        reader.follow("set image", crashed)
        leader, token = reader.next_leader(prometheus, token)
        queries = re.findall(r"^\| `(\S*gavel_.*?)`", text_of(*PAGES), re.MULTILINE)
        for query, pods in zip(queries, [{leader}, {leader}, {crashed}, {*failed, crashed}, set()], strict=True):
            wait_until(lambda: {series["pod"] for series in prometheus.query(query)} == pods, 60, query, poll=0.5)
        assert prometheus.query('ALERTS{alertstate="firing",severity="critical"}') == []
        assert "not-asked" in reader.follow("gavelctl history", crashed)

        reader.follow("GAVEL_FOLLOW_PORT")
        reader.follow("GAVEL_VALID_FOR")
        reader.follow("rollout status")
        reader.next_leader(prometheus, token)
        if isinstance(store.server, Postgres):
            tokens = [int(row) for row in store.server.sql("SELECT token FROM charge ORDER BY id").split()]
            assert tokens == sorted(tokens)
