"""The chart's defaults under a real kubelet: never two leaders, and only short gaps in the work.

GAVEL_REPETITIONS (1) is how often each event is repeated. GAVEL_AT_ONCE (5) is how many releases share the node.
The cases named "polls" are the first table of pods in tests/bench/README.md.
A case that names no store uses a Lease.
"""

import dataclasses
import json
import os
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from datetime import datetime
from functools import partial

import pytest

from deploy.helm_release import (CHART, MIGRATOR, PATIENCE_S, HooklessRelease, OldRelease, OwnChartRelease,
                                 QuotaRelease, Release, is_ready, load_images, load_old_gavel, status_of)
from deploy.node_store import NodeStore
from kit.builds import OLD, require
from kit.clock import wait_until
from kit.cluster import Cluster, skip_reason
from kit.daemon import find_program
from kit.json_http import Json

REPETITIONS = int(os.environ.get("GAVEL_REPETITIONS", "1"))
AT_ONCE = int(os.environ.get("GAVEL_AT_ONCE", "5"))
TTL_S, VALID_FOR_S, WORK_S = 15, 2, 20
SHUTDOWN_S = 30  # for which announced work may go on behind a closed port
Figures = dict[str, Future[list[float]]]  # by case
SKIP_REASON = skip_reason() or (None if find_program("helm") else "helm is not in PATH")
pytestmark = [pytest.mark.long, pytest.mark.skipif(SKIP_REASON is not None, reason=str(SKIP_REASON))]

# --- Events. Each returns its figure, and leaves the release as it found it. ----------------------


def rollout(release: Release) -> float:
    began, old = time.time(), set(release.pods())
    release.roll_out()
    release.settle(without=old)
    return release.longest_gap(began)


def eviction(release: Release) -> float:
    began, leader = time.time(), release.settle()
    release.evict(leader)
    release.settle(without={leader})
    return release.longest_gap(began)


def liveness_restart(release: Release) -> float:
    """The kubelet stops only the application, so the sidecar's hook doesn't run."""
    began, leader = time.time(), release.settle()

    def restarts() -> int:
        return int(release.pods()[leader]["status"]["containerStatuses"][0]["restartCount"])
    before = restarts()
    status_of(release.pods()[leader]["status"]["podIP"], "/unready")
    wait_until(lambda: restarts() > before, PATIENCE_S, "the application is restarted", poll=0.5)
    restarted = time.time()  # after a quick restart, settle() would still count the old process's work
    wait_until(lambda: release.work[-1].at > restarted, PATIENCE_S, "the work goes on", poll=0.5)
    release.settle()
    return release.longest_gap(began)


def during_work(event: Callable[[Release], float], release: Release) -> float:
    """The event begins in the first third of a piece of announced work. No piece may be cut short."""
    def pieces() -> list[float]:
        """How long each has lasted. The reports of one piece come from the same yes."""
        times: dict[float, list[float]] = {}
        for work in list(release.work):
            times.setdefault(work.trusted_until, []).append(work.at)
        return [piece[-1] - piece[0] for piece in times.values()]
    wait_until(lambda: pieces()[-1] < WORK_S / 3, PATIENCE_S, "a piece begins", poll=0.5)
    gap = event(release)
    assert min(pieces()[:-1]) > WORK_S - 1
    return gap


def lost_jobs(release: Release) -> float:
    """1 if nobody finishes a job that falls due at the end of a rollout. The last old pod calls first."""
    old = set(release.pods())
    if not any('"job-started"' in log.read_text() for log in release.logs.glob("*.gavel.*")):
        assert status_of(release.pods()[min(old)]["status"]["podIP"], "/job", PATIENCE_S) == 200  # a new job is late
    release.roll_out()

    def staying() -> set[str]:
        return {name for name, pod in release.pods().items() if "deletionTimestamp" not in pod["metadata"]}
    last = wait_until(lambda: len(left := staying() & old) == 1 and left.pop(), PATIENCE_S, "one is left", poll=0.2)
    log = release.logs / f"{last}.gavel.0.log"
    wait_until(lambda: "resign-leaving" in log.read_text(), PATIENCE_S, "its hook has run", poll=0.05)
    pods = release.pods()
    with ThreadPoolExecutor() as pool:
        calls = []
        for name in last, *(set(pods) - old):
            calls.append(pool.submit(status_of, pods[name]["status"]["podIP"], "/job", PATIENCE_S))
            time.sleep(0.2)
    release.settle(without=old)
    return [call.result() for call in calls].count(200) != 1


def upgrade(release: Release) -> float:
    """Takes an OldRelease to this chart with its image pinned, and then to this image."""
    began = time.time()
    release.helm("upgrade", "app", str(CHART), "--reuse-values")
    release.settle()
    old = set(release.pods())
    release.helm("upgrade", "app", str(CHART), "--values", "-", text=json.dumps(release.values))
    release.settle(without=old)
    assert not [line for line in release.warnings() if "HTTP 403" in line]
    return release.longest_gap(began)


def broken_release(release: Release) -> float:
    """The rollout is stuck at one pod that never gets ready. Then the lock becomes free."""
    began, old = time.time(), set(release.pods())
    release.roll_out("-broken")
    wait_until(lambda: any(status["restartCount"] for name, pod in release.pods().items() if name not in old
                           for status in pod["status"].get("containerStatuses", [])),
               PATIENCE_S, "the new pod crashes", poll=0.5)
    leader = release.settle(unready=1)
    release.evict(leader)
    release.settle(without={leader}, unready=1)
    return release.longest_gap(began)


def crash_loop(release: Release) -> float:
    """From when the leader's pod turns unready until another pod works. 0: another worked before that."""
    leader = release.settle()
    began = time.time()
    status_of(release.pods()[leader]["status"]["podIP"], "/crash")
    release.settle(ready=2, unready=1)
    replaced = next(w.at for w in list(release.work) if w.at > began and w.pod != leader)
    (ready,) = [c for c in release.pods()[leader]["status"]["conditions"] if c["type"] == "Ready"]
    unready = datetime.fromisoformat(ready["lastTransitionTime"]).timestamp()  # rounded down
    release.evict(leader)
    release.settle(without={leader})
    return max(0, replaced - max(began, unready))


def failure(path: str, release: Release) -> float:
    """The leader's application fails for good, after a request for `path`."""
    leader = release.settle()
    began = time.time()
    status_of(release.pods()[leader]["status"]["podIP"], path)
    wait_until(lambda: release.leader() not in ("", leader), 60, "another pod works", poll=0.5)
    release.evict(leader)
    release.settle(without={leader})
    return release.longest_gap(began)


def stay_in_service(release: Release, pods: dict[str, Json], seconds: float) -> None:
    """Watches that only these pods are ready, and that they have been so without a break."""
    def ready_since(pods: dict[str, Json]) -> dict[str, str]:
        return {name: c["lastTransitionTime"] for name, pod in pods.items() if is_ready(pod)
                for c in pod["status"]["conditions"] if c["type"] == "Ready"}
    end = time.time() + seconds
    while time.time() < end:
        assert ready_since(release.pods()) == ready_since(pods)
        time.sleep(1)


def wrong_password(release: Release) -> float:
    """The rollout stops at its first pod, although the application there is ready."""
    assert release.store
    began, old, token = time.time(), release.pods(), release.work[-1].token
    release.add_secret("mistyped", "open-barley")
    release.helm("upgrade", "app", str(CHART), "--reuse-values", "--set", "store.passwordSecret=mistyped")
    wait_until(lambda: any(status["ready"] for name, pod in release.pods().items() if name not in old
                           for status in pod["status"].get("containerStatuses", [])),
               PATIENCE_S, "the new pod's application is ready", poll=0.5)
    stay_in_service(release, old, 30)
    assert any(release.store.refusal in line for line in release.warnings())
    release.helm("rollback", "app")
    release.settle()
    assert release.work[-1].token == token
    return release.longest_gap(began)


def outage(release: Release) -> float:
    """Counts the applications that were restarted or replaced. Even a sidecar that restarts gets ready again."""
    assert release.store
    pods, leader = release.pods(), release.settle()
    release.store.server.stop()
    stay_in_service(release, pods, 40)  # longer than it takes any probe to fail
    assert not release.leader()

    def sidecar() -> Json:
        return dict(release.pods()[leader]["status"]["initContainerStatuses"][0])
    release.cluster.kill_container(sidecar())
    wait_until(lambda: sidecar()["restartCount"] == 1 and is_ready(release.pods()[leader]), 60,
               "the restarted sidecar is ready", poll=0.5)
    release.store.server.start()
    release.settle()
    return sum(name not in pods or pod["status"]["containerStatuses"][0]["restartCount"] > 0
               for name, pod in release.pods().items())


def rollout_in_outage(release: Release) -> float:
    """Counts the new pods that are not ready once the old ones are gone."""
    assert release.store
    old = set(release.pods())
    release.store.server.stop()
    release.roll_out()
    wait_until(lambda: not old & set(release.pods()), PATIENCE_S, "the rollout completes", poll=0.5)
    unready = 3 - sum(map(is_ready, release.pods().values()))
    release.store.server.start()
    release.settle()
    return unready


def changes_of_leader(release: Release) -> float:
    """Counts those that follow the first grant. The time to watch includes a leader's first 3 ttl."""
    first = release.work[0]
    release.settle(ready=1, unready=2)
    time.sleep(max(0, first.at + (3 + REPETITIONS) * TTL_S - time.time()))
    assert is_ready(release.pods()[release.settle(ready=1, unready=2)])
    return len({w.token for w in list(release.work)}) - 1


def closed_service(release: Release) -> float:
    """The time from an eviction until the leader's Service answers from the next leader."""
    address = release.cluster.call("GET", release.path + "/services/app-leader")["spec"]["clusterIP"]
    leader = release.settle()
    wait_until(lambda: status_of(address, "/") == 200, PATIENCE_S, "the Service answers", poll=0.1)
    began = time.time()
    release.evict(leader)
    wait_until(lambda: release.leader() not in ("", leader) and status_of(address, "/") == 200, PATIENCE_S,
               "the Service answers again", poll=0.1)
    return time.time() - began


def uninstall(release: Release) -> float:
    """The time until the sidecars have stopped. They lose their rights first."""
    pods = release.pods()
    release.helm("uninstall", "app")
    began = time.time()
    logs = [release.logs / f"{pod}.gavel.0.log" for pod in pods]
    wait_until(lambda: all('"stopped"' in log.read_text() for log in logs), PATIENCE_S, "all stop", poll=0.1)
    return time.time() - began


def overlapping_migrations(release: Release) -> float:
    """Counts those that began before the one with the next lower token had ended."""
    pods = release.pods()
    assert not [s for pod in pods.values() for s in pod["status"]["initContainerStatuses"] if s["restartCount"]]
    runs = sorted([int(word) for word in (release.logs / f"{pod}.migrate.0.log").read_text().split()[-3:]]
                  for pod in pods)
    assert len({token for token, _, _ in runs}) == 10
    return sum(began < ended for (_, _, ended), (_, began, _) in zip(runs, runs[1:]))


@dataclasses.dataclass
class Case:
    event: Callable[[Release], float]
    limit: float
    arguments: list[str]
    app: Json = dataclasses.field(default_factory=dict)
    values: Json = dataclasses.field(default_factory=dict)
    repetitions: int = REPETITIONS
    store: str = ""
    every_s: float = 0.1
    kind: type[Release] = Release


def cases(kind: str, arguments: list[str], gap_s: float) -> dict[str, Case]:
    return {f"{name}-{kind}": case for name, case in {
        "slow-start": Case(eviction, gap_s, [*arguments, "-start=20s"]),
        "slow-stop": Case(eviction, gap_s, [*arguments, "-stop=20s"]),
        "prestop-sleep": Case(eviction, gap_s, arguments, app={"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}),
        "rollout": Case(rollout, gap_s, arguments),
        "broken-release": Case(broken_release, gap_s, arguments),
        "eviction": Case(eviction, gap_s, arguments),
        "crash-loop": Case(crash_loop, 10, arguments),
        "ready-if-leading": Case(changes_of_leader, 0, [*arguments, "-ready-if-leading"], repetitions=1),
    }.items()}


def polling(case: Case, store: str) -> Case:
    return dataclasses.replace(case, store=store, every_s=1)


WORKS = f"-work={WORK_S}s"
FOLLOWS_POD = {"gavel": {"followPod": True}}
LIVENESS = {"livenessProbe": {"httpGet": {"path": "/ready", "port": 8080}, "periodSeconds": 1}}
SLEEPS = {"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}
PLAIN = {"gavel": {"nativeSidecar": False}}
WAITS = {"gavel": {"waitForStore": True}}
LIMITED = {"resources": {"requests": {"cpu": "10m"}, "limits": {"cpu": "100m"}}}
# The slowest come first, so that none of them is left to run alone at the end.
TABLE = {
    "rollout": Case(rollout, 5, ["-start=20s"]),
    "rollout-in-work": Case(partial(during_work, rollout), 5, [WORKS]),
    "eviction-in-work": Case(partial(during_work, eviction), 5, [WORKS]),
    "liveness-in-work": Case(partial(during_work, liveness_restart), 5, [WORKS], LIVENESS),
    "hookless-rollout-in-work": Case(partial(during_work, rollout), 5, [WORKS, "-say-done"], kind=HooklessRelease),
    "hookless-eviction-in-work": Case(partial(during_work, eviction), 5, [WORKS, "-say-done"], kind=HooklessRelease),
    # Without the hook or work=0s, the sidecar can't tell that the work has ended. It drains, and its lease expires.
    "hookless-silent-eviction-in-work": Case(partial(during_work, eviction), 5 + 20, [WORKS], kind=HooklessRelease),
    "hookless-liveness-in-work": Case(partial(during_work, liveness_restart), 5, [WORKS], LIVENESS,
                                      kind=HooklessRelease),
    "job-in-rollout": Case(lost_jobs, 0, [], SLEEPS),
    "eviction": Case(eviction, 5, ["-start=20s"]),
    "hang": Case(partial(failure, "/hang"), 14.5, [], values={"gavel": {"askTimeout": "10s"}}),
    "crash": Case(partial(failure, "/crash"), 5.5, []),
    "crash-in-work": Case(partial(failure, "/crash"), SHUTDOWN_S + 2.5, [WORKS]),
    "crash-follow-pod": Case(partial(failure, "/crash"), 5.5, [], values=FOLLOWS_POD),
    "crash-in-work-follow-pod": Case(partial(failure, "/crash"), SHUTDOWN_S + 2.5, [WORKS], values=FOLLOWS_POD),
    "exit-in-work": Case(eviction, 5, [WORKS, "-abandon"]),
    "plain-rollout-in-work": Case(partial(during_work, rollout), 5, [WORKS, "-say-done"], values=PLAIN, repetitions=1),
}
STORES = ("redis", "postgres")
CASES = {
    **{f"{name}-polls-{store}": polling(case, store) for name, case in TABLE.items() for store in STORES},
    **{f"outage-{store}": polling(Case(outage, 0, [], values=WAITS, repetitions=1), store) for store in STORES},
    **{f"wrong-password-{store}": polling(Case(wrong_password, 2, [], repetitions=1), store) for store in STORES},
    **{f"rollout-in-outage-{store}": polling(Case(rollout_in_outage, 0, [], repetitions=1), store) for store in STORES},
    "own-chart": Case(rollout, 5, [], kind=OwnChartRelease, every_s=1),
    "own-chart-redis": polling(Case(rollout, 5, [], kind=OwnChartRelease), "redis"),
    "upgrade": Case(upgrade, 5, [], kind=OldRelease, repetitions=1, every_s=1),
    "upgrade-redis": polling(Case(upgrade, 5, [], kind=OldRelease, repetitions=1), "redis"),
    "unready-redis": polling(Case(partial(failure, "/unready"), 5, [], values=FOLLOWS_POD), "redis"),
    "cpu-quota-postgres": polling(Case(eviction, 5, [], LIMITED, {"gavel": LIMITED}, kind=QuotaRelease), "postgres"),
    **cases("asks", [], VALID_FOR_S + 1.5),
    **cases("attached", ["-attach"], 1.5),
    "leader-service": Case(closed_service, VALID_FOR_S + 4, [], values={"leaderLabel": "role=leader"}),
    "uninstall": Case(uninstall, 8, [], repetitions=1),
    "migrations": Case(overlapping_migrations, 0, [], repetitions=1, values={"replicas": 10, "initContainers": [
        {"name": "migrate", "image": MIGRATOR,
         "command": ["gavelctl", "lock", "migrate", "--", "/worker", "-migrate=2s"]}]}),
}


def measure(cluster: Cluster, case: Case, namespace: str) -> list[float]:
    if case.kind is OldRelease:
        require(OLD)
    with ExitStack() as stack:
        store = stack.enter_context(closing(NodeStore(case.store))) if case.store else None
        release = case.kind(cluster, namespace, case.arguments, case.app, case.values, store, case.every_s)
        stack.callback(release.close)
        wait_until(release.leader, PATIENCE_S, "the first leader works", poll=0.5)
        if case.event is not changes_of_leader:
            release.settle(ready=case.values.get("replicas", 3))
        assert not [line for line in release.warnings() if re.search("pod-unknown|not-listening|HTTP 403", line)]
        return [case.event(release) for _ in range(case.repetitions)]


@pytest.fixture(scope="module")
def figures(own_network: None, request: pytest.FixtureRequest,
            tmp_path_factory: pytest.TempPathFactory) -> Iterator[Figures]:
    """Starts all selected cases, because each of them mostly waits."""
    selected = [item.callspec.params["name"] for item in request.session.items if item.module is request.module]
    with closing(Cluster(str(tmp_path_factory.mktemp("cluster")))) as cluster:
        images = tmp_path_factory.mktemp("images")
        load_images(cluster, images)
        if os.path.exists(OLD.gavel):
            load_old_gavel(cluster, images)
        pool = ThreadPoolExecutor(AT_ONCE)
        yield {name: pool.submit(measure, cluster, CASES[name], name) for name in selected}
        pool.shutdown(wait=False, cancel_futures=True)


@pytest.mark.parametrize("name", CASES)
def test_event(figures: Figures, name: str) -> None:
    found = figures[name].result()
    limit = CASES[name].limit
    print(f"\ncluster: {name}: {' '.join(f'{figure:.2f}' for figure in found)} (limit {limit})", end=" ")
    assert max(found) <= limit
