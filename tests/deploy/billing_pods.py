"""The service of "Go to production" under a real kubelet, with that page's commands, the shipped patch and the
shipped alerts. The store is PostgreSQL or Redis, and the data is always in PostgreSQL."""

import dataclasses
import math
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from deploy import strict
from deploy.cluster_prometheus import ClusterPrometheus
from deploy.examples import APPLICATION
from deploy.helm_release import PATIENCE_S, is_ready, load_gavel
from deploy.node_store import PASSWORD, NodeStore
from kit import page_service
from kit.clock import wait_until
from kit.cluster import NODE, Cluster, skip_reason
from kit.json_http import Json
from kit.postgres_server import Postgres
from kit.readme import ROOT, block_with, text_of

REPLICAS = 3
AT_ONCE = 5  # more Deployments would request all of two processors, and leave no room for a rollout
PIECE_S = 4  # longer than a handover and the guard's eviction, but below the transaction's idle timeout
STEADY_S = 12  # a leader hands over only to a pod whose application has asked for one whole --ask-timeout
CRASH_AFTER_S = 0.1
# In the middle of its transaction, the service lets the test decide how the piece goes on. It calls the returned
# function after its commit.
TROUBLE = """func trouble(token int64, began time.Time) func() {
    pod, _ := os.Hostname()
    age := time.Since(began).Seconds()
    reply, err := http.Get(fmt.Sprintf("%s/%s/%d/%f", os.Getenv("TROUBLE_URL"), pod, token, age))
    if err != nil {
        log.Fatal(err)
    }
    reply.Body.Close()
    switch reply.Header.Get("Outcome") {
    case "crash":
        os.Exit(1)
    case "hang":
        go func() {
            for range time.Tick(time.Second) {
                if answer, err := http.Get("http://localhost:4040/v1/leader"); err == nil {
                    answer.Body.Close()
                }
            }
        }()
        time.Sleep(time.Hour)
    }
    return func() {
        switch reply.Header.Get("Afterwards") {
        case "crash":
            time.AfterFunc(CRASH_AFTER_S * 1000 * time.Millisecond, func() { os.Exit(1) })
        case "spin":
            go func() {
                for {
                }
            }()
        }
    }
}

""".replace("CRASH_AFTER_S", str(CRASH_AFTER_S))
GUARDED = "func guarded(ctx context.Context, fence string, token int64, work func(tx *sql.Tx) error) error {"


@dataclasses.dataclass
class Piece:
    pod: str
    token: int
    began: float  # before the guard, which would hide an overlap
    outcome: str  # commit, crash or hang
    afterwards: str  # crash, spin or nothing
    ended: float = math.inf


class Billing:
    """A Deployment in a namespace of its own, to which the page's commands add gavel."""

    def __init__(self, cluster: Cluster, stack: ExitStack, namespace: str, kind: str, image: str,
                 piece_s: float = PIECE_S) -> None:
        self.cluster, self.namespace, self.path = cluster, namespace, f"/api/v1/namespaces/{namespace}"
        self.folder = Path(cluster.folder, namespace)
        self.folder.mkdir()
        self.pieces: list[Piece] = []
        self.piece_s = piece_s
        self.outcome_on: Callable[[str], str] = lambda pod: "commit"
        self.afterwards: Iterator[str] = iter([])  # for the next pieces
        database = stack.enter_context(closing(NodeStore("postgres")))
        store = database if kind == "postgres" else stack.enter_context(closing(NodeStore(kind)))
        assert isinstance(database.server, Postgres)
        self.postgres = database.server
        self._run_page("CREATE TRIGGER", DATABASE_URL=self.postgres.url)

        variables = {"DATABASE_URL": database.url.replace("@", f":{PASSWORD}@") + "?sslmode=disable",
                     "TROUBLE_URL": f"http://{NODE}:{self._serve_trouble(stack)}"}
        container = {"name": "billing", "image": image, **APPLICATION,
                     "env": [{"name": name, "value": value} for name, value in variables.items()]}
        labels = {"app": "billing"}
        cluster.apply("/api/v1/namespaces", namespace,
                      {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        stack.callback(cluster.call, "DELETE", self.path)
        cluster.apply(f"/apis/apps/v1/namespaces/{namespace}/deployments", "billing", {"spec": {
            "replicas": REPLICAS, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}})
        self._run_page("kubectl patch", omit="" if kind == "postgres" else "--from-literal=pg-schema=gavel",
                       STORE=store.url.replace("@", f":{PASSWORD}@"))
        self.settle()

    def _serve_trouble(self, stack: ExitStack) -> int:
        billing = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                _, pod, token, age_s = self.path.split("/")
                piece = Piece(pod, int(token), time.monotonic() - float(age_s), billing.outcome_on(pod),
                              next(billing.afterwards, "nothing"))
                billing.pieces.append(piece)
                time.sleep(billing.piece_s if piece.outcome == "commit" else 1)
                piece.ended = time.monotonic()
                self.send_response_only(204)
                self.send_header("Outcome", piece.outcome)
                self.send_header("Afterwards", piece.afterwards)
                self.end_headers()

        server = stack.enter_context(ThreadingHTTPServer((NODE, 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        return server.server_port

    def sh(self, script: str, **variables: str) -> None:
        script = script.replace("kubectl ", f"kubectl --namespace {self.namespace} ")
        subprocess.run(["sh", "-euc", script], cwd=ROOT, check=True, stdout=subprocess.DEVNULL, timeout=PATIENCE_S,
                       env={"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(self.folder),
                            "KUBECONFIG": self.cluster.kubeconfig, **variables})

    def _run_page(self, words: str, omit: str = "", **variables: str) -> None:
        self.sh(block_with(words, page_service.PAGE).replace(omit, ""), **variables)

    def pods(self) -> dict[str, Json]:
        return {pod["metadata"]["name"]: pod for pod in self.cluster.call("GET", self.path + "/pods")["items"]}

    def next_piece(self, outcome: str = "commit") -> Piece:
        """Returns while that piece runs."""
        count = len(self.pieces)
        found: list[Piece] = wait_until(lambda: [piece for piece in self.pieces[count:] if piece.outcome == outcome],
                                        PATIENCE_S, f"a piece begins in {self.namespace}", poll=0.1)
        return found[0]

    def work_for(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while self.next_piece().began < end:
            pass

    def settle(self, without: frozenset[str] = frozenset(), steady_s: float = STEADY_S) -> None:
        def settled() -> bool:
            pods = self.pods()
            return len(pods) == REPLICAS and all(map(is_ready, pods.values())) and not without & set(pods)
        wait_until(settled, PATIENCE_S, f"{self.namespace} settles; see {self.cluster.logs}", poll=1)
        self.work_for(steady_s)

    def roll_out(self, command: str = "rollout restart deployment billing", steady_s: float = STEADY_S) -> None:
        old = frozenset(self.pods())
        self.sh("kubectl " + command)
        self.settle(old, steady_s)

    def evict(self, pod: str, steady_s: float = STEADY_S) -> None:
        self.cluster.call("POST", f"{self.path}/pods/{pod}/eviction",
                          {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        self.settle(frozenset([pod]), steady_s)

    def longest_pause(self, since: Piece) -> float:
        began = [piece.began for piece in self.pieces if piece.outcome == "commit" and piece.began >= since.began]
        return max(after - before for before, after in zip(began, began[1:])) - self.piece_s

    def check_charges(self) -> None:
        """No piece was cut off or ran beside another, and no row is stale or doubled."""
        running = self.next_piece()
        rows = [tuple(map(int, row.split("|"))) for row in self.postgres.sql("TABLE charge ORDER BY 1").split()]
        done = [piece for piece in self.pieces if piece.outcome == "commit" and piece.began < running.began]
        assert rows[:len(done)] == list(enumerate((piece.token for piece in done), 1))
        assert len(rows) <= len(done) + 1
        for before, after in zip(done, done[1:]):
            assert after.began > before.ended and after.token >= before.token

    def monitor(self, stack: ExitStack) -> ClusterPrometheus:
        (self.folder / "alerts.yaml").write_text(text_of("deploy/monitoring/alerts.yaml"))
        return stack.enter_context(closing(
            ClusterPrometheus(self.folder, self.cluster.kubeconfig, REPLICAS, [self.namespace])))


def fired(prometheus: ClusterPrometheus) -> set[str]:
    return {alert["alertname"] for alert in prometheus.query('count_over_time(ALERTS{alertstate="firing"}[1h])')}


def selected_cases(request: pytest.FixtureRequest) -> list[str]:
    return [item.callspec.params["name"] for item in request.session.items if item.module is request.module]


@contextmanager
def billing_cluster(request: pytest.FixtureRequest, folder: Path,
                    variants: dict[str, dict[str, str]]) -> Iterator[Cluster]:
    """It has gavel's image, and localhost/billing:TAG for each variant, which are replacements in the loop's code."""
    if reason := skip_reason() or strict.skip_reason() or ClusterPrometheus.skip_reason():
        pytest.skip(reason)
    request.getfixturevalue("own_network")
    (folder / "cluster").mkdir()
    with closing(Cluster(str(folder / "cluster"))) as cluster:
        load_gavel(cluster, folder)
        for tag, replacements in variants.items():
            program = page_service.build(folder / tag, {
                **replacements, '"database/sql"': '"database/sql"; "fmt"; "net/http"',
                GUARDED: f"{TROUBLE}{GUARDED}\nbegan := time.Now()",
                "return tx.Commit()": "defer trouble(token, began)()\nreturn tx.Commit()"})
            cluster.load(f"localhost/billing:{tag}", program.parent, {"Entrypoint": ["/" + program.name]})
        yield cluster
