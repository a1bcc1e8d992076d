"""Follows the guides for Kubernetes with PostgreSQL and Redis, under a real kubelet and with a real Prometheus.
The application is the loop of "Go to production", in an image without a shell.
test_lease.py has the part about Leases."""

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
from kit import page_service
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.postgres_server import Postgres
from kit.prometheus import PrometheusServer
from kit.readme import ROOT, block_with, blocks_in, prose_of, text_of
from kit.redis_server import Redis
from kit.sidecar import GAVEL, run

ALERTS = "deploy/monitoring/alerts.yaml"
REPLICAS = 3
pytestmark = pytest.mark.skipif(strict.skip_reason() is not None, reason=str(strict.skip_reason()))


def test_the_objects_for_the_operator(tmp_path: Path) -> None:
    script = block_with("PrometheusRule", page_service.PAGE).replace("kubectl apply -f -", "cat")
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


class Reader:
    """A user with a store and a Deployment. Each kind of store gets its own namespace."""

    def __init__(self, cluster: Cluster, kind: str, store: NodeStore, data: NodeStore, folder: Path) -> None:
        assert isinstance(data.server, Postgres)
        self._cluster, self._kind, self._database, self._folder = cluster, kind, data.server, folder
        url, data_url = (server.url.replace("@", f":{PASSWORD}@") for server in (store, data))
        self._env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(folder), "STORE": url,
                     "DATABASE_URL": data.server.url, "PROGRAM": "billing",
                     "KUBECONFIG": shutil.copy(cluster.kubeconfig, folder)}
        self.sh(f"kubectl create namespace {kind}; kubectl config set-context --current --namespace {kind}")
        labels = {"app": "billing"}
        cluster.apply(f"/apis/apps/v1/namespaces/{kind}/deployments", "billing", {"spec": {
            "replicas": REPLICAS, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {
                "terminationGracePeriodSeconds": 5,
                "containers": [{"name": "billing", "image": "localhost/billing:1",
                                "env": [{"name": "DATABASE_URL", "value": f"{data_url}?sslmode=disable"}]}]}}}})

    def sh(self, script: str, leader: str = "") -> str:
        done = subprocess.run(["sh", "-euc", script], cwd=ROOT, env={**self._env, "LEADER": leader},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S)
        print(script, done.stdout, done.stderr)
        assert done.returncode == 0
        return done.stdout

    def follow(self, words: str, leader: str = "") -> str:
        return self.sh(block_with(words, *PAGES), leader)

    def wait_for_rollout(self) -> None:
        self.sh(block_with("rollout status", page_service.PAGE).splitlines()[-1])

    def wake(self, pod: str) -> str:
        """Returns what the application has logged by the time it asks again."""
        logs = f"kubectl logs {pod} -c billing"
        before = self.sh(logs)
        self.follow("-CONT", pod)
        members = f"kubectl exec {pod} -c gavel -- gavelctl members"
        wait_until(lambda: re.search(rf"(?m)^{pod} .* ready ", self.sh(members)), 60, "it asks again", poll=1)
        return self.sh(logs).removeprefix(before)

    def start_prometheus(self) -> PrometheusServer:
        shutil.copy(Path(ROOT, ALERTS), self._folder)
        return ClusterPrometheus(self._folder, self._cluster.kubeconfig, REPLICAS, [self._kind])

    def tokens(self) -> list[int]:
        """One for each row that was stored."""
        return [int(row) for row in self._database.sql("SELECT token FROM charge ORDER BY number").split()]

    def last_token(self) -> int:
        return max(self.tokens(), default=0)

    def next_leader(self, prometheus: PrometheusServer, after: int) -> tuple[str, int]:
        """Waits for a write with a larger token, and for Prometheus to show whose it is."""
        wait_until(lambda: self.last_token() > after, PATIENCE_S, "a new leader writes", poll=0.5)

        def shown() -> tuple[str, int] | None:
            token = self.last_token()
            found = prometheus.query(f"gavel_leader == 1 and gavel_fencing_token == {token}")
            return (found[0]["pod"], token) if found else None
        return wait_until(shown, PATIENCE_S, "Prometheus shows the leader", poll=0.5)


def load_images(cluster: Cluster, folder: Path) -> None:
    """The application also opens the port that the page's last steps follow."""
    listen = {'"database/sql"': '"database/sql"; "net/http"',
              "func main() {": 'func main() { go http.ListenAndServe(":8080", nil)'}
    program = page_service.build(folder / "go", listen)
    for name, file in ("billing", program), ("busybox", "/bin/busybox"):
        (folder / name).mkdir()
        shutil.copy(file, folder / name)
    (folder / "busybox/killall").symlink_to("busybox")
    cluster.load("localhost/billing:1", folder / "billing", {"Entrypoint": ["/billing"], "User": "10001"})
    cluster.load("busybox:stable", folder / "busybox", {"Cmd": ["busybox", "sh"], "Env": ["PATH=/"]})


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if reason := skip_reason() or ClusterPrometheus.skip_reason():
        pytest.skip(reason)
    request.getfixturevalue("own_network")
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as started:
        load_gavel(started, tmp_path_factory.mktemp("images"))
        load_images(started, tmp_path_factory.mktemp("application"))
        yield started


@pytest.mark.long
@pytest.mark.parametrize("kind", ["postgres", "redis"])
def test_from_the_secret_to_a_failure(cluster: Cluster, kind: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        store = stack.enter_context(closing(NodeStore(kind)))
        data = store if kind == "postgres" else stack.enter_context(closing(NodeStore("postgres")))
        reader = Reader(cluster, kind, store, data, tmp_path)
        stack.callback(cluster.call, "DELETE", f"/api/v1/namespaces/{kind}")
        reader.follow(SECRET_COMMANDS[kind])
        reader.follow("sidecar-patch")
        reader.follow("shareProcessNamespace")
        reader.wait_for_rollout()
        wait_until(lambda: len(reader.sh("kubectl get pods -o name").split()) == REPLICAS, PATIENCE_S,
                   "the old pods are gone", poll=1)
        reader.sh(block_with("postgres.sql", page_service.PAGE))
        prometheus = stack.enter_context(closing(reader.start_prometheus()))
        leader, token = reader.next_leader(prometheus, 0)
        assert len(prometheus.query(f'up{{job="gavel:billing",namespace="{kind}"}}')) == REPLICAS

        find_leader = block_with("LEADER=", *PAGES) + 'printf %s "$LEADER"'
        wait_until(lambda: reader.sh(find_leader) == leader, 60, "the page's command finds the leader", poll=1)
        assert leader in reader.sh(block_with("gavelctl status", page_service.PAGE))
        frozen = leader
        reader.follow("-STOP", frozen)
        leader, token = reader.next_leader(prometheus, token)
        assert leader != frozen
        assert reader.wake(frozen), "the frozen piece fails"
        assert reader.follow("HAVING") == "", "a late write was stored"
        (refusals,) = [block for block in blocks_in(text_of(*PAGES)) if "DEFAULT VALUES" in block.text]
        assert reader.sh(refusals.text) == refusals.output
        wait_until(lambda: prometheus.has_fired("GavelApplicationFails"), 180, "the alert fires", poll=1)

        crashed = leader
        reader.follow("set image", crashed)
        leader, token = reader.next_leader(prometheus, token)
        queries = re.findall(r"^\| `(\S*gavel_.*?)`", text_of(*PAGES), re.MULTILINE)
        for query, pods in zip(queries, [{leader}, {crashed}, {frozen, crashed}, set()], strict=True):
            wait_until(lambda: {series["pod"] for series in prometheus.query(query)} == pods, 60, query, poll=0.5)
        assert prometheus.query('ALERTS{alertstate="firing",severity="critical"}') == []
        assert "not-asked" in reader.follow("gavelctl history", crashed)

        reader.follow("GAVEL_FOLLOW_PORT")
        reader.wait_for_rollout()
        reader.next_leader(prometheus, token)
        tokens = reader.tokens()
        assert tokens == sorted(tokens)
