"""The alerts are quiet while all is well, and loud when the work stops.

Each row is a deployment of two pods with its own store. All selected rows run side by side, under one Prometheus with
the shipped files. Two more have files of the previous release. With -s, it prints what somebody on call would see.
"""

import dataclasses
import os
import re
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from e2e.monitoring.alerts.applications import (ASK_TIMEOUT, Application, AttachedClient, Exec, FailingJobs,
                                                HangingJobs, Jobs, LockCommand, Locks, LongWork, NeverAsks, Poller,
                                                RareAsker, UnwatchedPoller)
from e2e.monitoring.alerts.deployment import Deployment
from e2e.monitoring.alerts.monitoring import Monitoring
from e2e.monitoring.alerts.stores import (PostgresWithStandby, RedisWithReplica, Sentinels, SinglePostgres, SingleRedis,
                                          Store, SynchronousPostgres)
from e2e.monitoring.alerts.times import PATIENCE_S, SCRAPE_S, WAKE_WITHIN_S, scaled
from e2e.support.crew import ctl_ok
from kit.builds import OLD, require
from kit.clock import wait_until
from kit.postgres_server import template
from kit.readme import ROOT
from kit.violation import TooSlow, in_time

CRITICAL, FIRING = 'severity="critical"', 'alertstate="firing"'
# The findings and alerts that a busy host can cause.
TIMING_CODES = {"loop-lag", "loop-stalls", "store-slow", "lease-margin-low", "renewal-unconfirmed", "renewals-failing"}
TIMING_ALERTS = {"GavelLoopLag", "GavelLoopStalls", "GavelLeaseMarginLow", "GavelRenewalsFailing"}
Fault = Callable[[Deployment], Iterator[None]]

# --- Faults. Each lasts until its `yield` returns, and is then cured as the alert advises. --------


def nothing(_: Deployment) -> Iterator[None]:
    yield


def applications_die(deployment: Deployment) -> Iterator[None]:
    deployment.stop_applications()
    yield
    deployment.restart_applications()


def leading_application_dies(deployment: Deployment) -> Iterator[None]:
    deployment.pods[deployment.leader()].close()
    yield


def a_broken_release_is_rolled_out(deployment: Deployment) -> Iterator[None]:
    deployment.roll_out(NeverAsks)
    yield
    deployment.roll_out()


def applications_become(kind: type[Application]) -> Fault:
    def fault(deployment: Deployment) -> Iterator[None]:
        deployment.restart_applications(kind)
        yield
        deployment.restart_applications()
    return fault


def a_run_hangs(deployment: Deployment) -> Iterator[None]:
    deployment.restart_applications(HangingJobs)
    yield
    deployment.roll_out()


def sidecars_die(deployment: Deployment) -> Iterator[None]:
    for pod in deployment.pods:
        pod.kill9()
    yield
    for pod in deployment.pods:
        pod.start()


def leading_sidecar_dies(deployment: Deployment) -> Iterator[None]:
    leader = deployment.leader()
    leader.kill9()
    yield
    leader.start()


def store_stops(deployment: Deployment) -> Iterator[None]:
    deployment.store.primary.stop()
    yield
    deployment.store.primary.start()


def replica_stops(deployment: Deployment) -> Iterator[None]:
    deployment.store.replica.stop()
    yield
    deployment.store.replica.start()


def host_of_replica_and_leader_dies(deployment: Deployment) -> Iterator[None]:
    deployment.store.replica.freeze()  # a dead host closes no connection
    deployment.leader().kill9()
    yield
    deployment.store.primary.cli("DEL", *deployment.store.primary.cli("KEYS", "gavel:*:sidecars"))


def on_a_full_redis(other: Fault) -> Fault:
    def fault(deployment: Deployment) -> Iterator[None]:
        deployment.store.primary.cli("CONFIG", "SET", "maxmemory", "1")
        yield from other(deployment)
        deployment.store.primary.cli("CONFIG", "SET", "maxmemory", "0")
    return fault


def redis_evicts_all_keys(deployment: Deployment) -> Iterator[None]:
    deployment.store.primary.cli("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    deployment.roll_out()
    yield
    deployment.store.primary.cli("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    deployment.roll_out()


def password_changes(deployment: Deployment) -> Iterator[None]:
    deployment.store.primary.cli("ACL", "SETUSER", "gavel", "resetpass", ">another")
    deployment.store.primary.cli("CLIENT", "KILL", "USER", "gavel")
    yield
    deployment.store.primary.cli("ACL", "SETUSER", "gavel", ">secret")


def locks_are_refused(deployment: Deployment) -> Iterator[None]:
    """The election's keys stay within reach."""
    deployment.store.primary.cli("ACL", "SETUSER", "gavel", "resetkeys", "~gavel:{*/billing}:*")
    yield
    deployment.store.primary.cli("ACL", "SETUSER", "gavel", "allkeys")


def outage_stops_the_holder(deployment: Deployment) -> Iterator[None]:
    (holder,) = (command for command in deployment.pods.values() if command.progress())
    began = time.monotonic()
    deployment.store.primary.stop()
    holder.process.wait(PATIENCE_S)
    deployment.store.primary.start()
    deployment.restart_applications()
    # The alert already fires. Until a sidecar has reconnected, its status rightly begins with the outage.
    wait_until(lambda: all(finding["level"] != "critical" for finding in deployment.complaints()), PATIENCE_S,
               "the sidecars have reconnected", poll=0.5)
    in_time(time.monotonic() - began < scaled(30), "the outage was long enough for GavelStoreDownForAll")
    yield


def a_pod_has_another_lease(deployment: Deployment) -> Iterator[None]:
    deployment.add_pod("--pg-schema", "public", "--pg-key", "7")
    yield
    deployment.remove_pod(list(deployment.pods)[-1])
    ctl_ok(deployment.leader(), "resign")  # it has the smaller token


# --- The table ------------------------------------------------------------------------------------


@dataclasses.dataclass
class Row:
    store: Callable[[str, ExitStack], Store]
    application: type[Application]
    fault: Fault | None = None     # None: a healthy row
    alert: str = ""
    cause: str = ""                # part of the status's first line, if a sidecar can know it
    critical: bool = False         # whether that alert is critical. If not, no critical alert may fire
    options: tuple[str, ...] = ()  # if the sidecar doesn't have those of the application's guide


ROWS = {
    "poller-on-redis": Row(SingleRedis, Poller),
    "poller-on-sentinel": Row(Sentinels, Poller),
    "poller-with-standby": Row(PostgresWithStandby, Poller),
    "long-work": Row(RedisWithReplica, LongWork),
    "attached-client": Row(RedisWithReplica, AttachedClient),
    "exec": Row(Sentinels, Exec),
    "only-jobs": Row(RedisWithReplica, Jobs),
    "only-locks": Row(SinglePostgres, Locks),

    "pollers-dead": Row(SingleRedis, Poller, applications_die, "GavelApplicationsStopped", "stopped asking", True),
    "unwatched-dead": Row(SingleRedis, UnwatchedPoller, applications_die, "GavelApplicationsStopped", "asking", True),
    "crash-loop": Row(SingleRedis, Poller, applications_become(RareAsker), "GavelApplicationsStopped", "asking", True),
    "clients-dead": Row(SingleRedis, AttachedClient, applications_die, "GavelNoLeader", "application", True),
    "sidecars-dead": Row(SingleRedis, Poller, sidecars_die, "GavelSidecarsDown", critical=True),
    "store-down": Row(SinglePostgres, Poller, store_stops, "GavelStoreDownForAll", "store fail", True),
    "full-at-a-takeover": Row(SingleRedis, Poller, on_a_full_redis(leading_sidecar_dies), "GavelNoLeader", "OOM", True),
    "full-at-a-handover": Row(SingleRedis, Poller, on_a_full_redis(leading_application_dies),
                              "GavelApplicationsStopped", "OOM", True),
    "wrong-password": Row(SingleRedis, Poller, password_changes, "GavelStoreDownForAll", "password", True),
    "replica-missing": Row(RedisWithReplica, Poller, replica_stops, "GavelNoLeader", "--redis-wait-replicas", True,
                           (*ASK_TIMEOUT, "--redis-wait-replicas", "1")),
    "vote-lost": Row(RedisWithReplica, Poller, host_of_replica_and_leader_dies, "GavelNoLeader", "half of the sidecars",
                     True),
    "standby-missing": Row(SynchronousPostgres, Poller, replica_stops, "GavelNoLeader", "--pg-synchronous", True,
                           (*ASK_TIMEOUT, "--pg-synchronous")),
    "two-leaders": Row(SinglePostgres, Poller, a_pod_has_another_lease, "GavelTwoLeaders", critical=True),

    "lock-lost": Row(SinglePostgres, LockCommand, outage_stops_the_holder, "GavelLocksLost", "lost"),
    "locks-fail": Row(SingleRedis, Locks, locks_are_refused, "GavelLocksFailing", "requests for locks fail",
                      options=("--http-locks",)),
    "job-fails": Row(SingleRedis, Jobs, applications_become(FailingJobs), "GavelJobFailed", "report has failed"),
    "job-hangs": Row(SingleRedis, Jobs, a_run_hangs, "GavelJobOverdue", "report runs far beyond"),
    "job-not-called": Row(SingleRedis, Jobs, applications_die, "GavelJobOverdue", "report is overdue"),
    "store-full": Row(SingleRedis, Poller, on_a_full_redis(nothing), "GavelWarning", "OOM"),  # the leader goes on
    "store-evicts": Row(RedisWithReplica, Poller, redis_evicts_all_keys, "GavelWarning", "maxmemory-policy"),
    # No sidecar is left that has seen polling, so this looks like a release that uses only jobs.
    "broken-release": Row(SingleRedis, Poller, a_broken_release_is_rolled_out, "GavelLeaderUnready", "ask"),
    "one-sidecar-dead": Row(SingleRedis, Poller, leading_sidecar_dies, "GavelNoStandby", "no standby"),

    "rare-asker": Row(SingleRedis, RareAsker, nothing, "GavelWarning", "--ask-timeout"),
    "jobs-with-timeout": Row(SingleRedis, Jobs, nothing, "GavelLeaderUnready", "--ask-timeout",
                             options=(*ASK_TIMEOUT, "--http-jobs")),
    "locks-with-timeout": Row(SingleRedis, Locks, nothing, "GavelLeaderUnready", "--ask-timeout",
                              options=(*ASK_TIMEOUT, "--http-locks")),
}


def wait_none(find: Callable[[], object]) -> None:
    try:
        wait_until(lambda: not find(), PATIENCE_S, poll=SCRAPE_S)
    except TooSlow:
        raise TooSlow(f"this has not ended: {find()}") from None


class Table:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        def monitoring(name: str, rules_from: str, scrape_from: str) -> Monitoring:
            return stack.enter_context(closing(Monitoring(folder / name, rules_from, scrape_from)))
        self.shipped = monitoring("shipped", ROOT, ROOT)
        self.with_new_rules = [self.shipped]
        self.all = [self.shipped]
        if os.path.exists(OLD.gavel):
            self.with_new_rules.append(monitoring("old-scrape-file", ROOT, OLD.source))
            self.all = [*self.with_new_rules, monitoring("old-files", OLD.source, OLD.source)]
        self.runs: dict[str, Future[None]] = {}
        self._folder = folder
        self._starting = threading.Semaphore(3)  # or the servers would starve the sidecars that already run

    def run(self, name: str) -> None:
        row, folder = ROWS[name], self._folder / name
        folder.mkdir()
        with ExitStack() as stack:
            with self._starting:
                deployment = Deployment(folder, stack, self.shipped, row.store(str(folder), stack), row.application,
                                        row.options or row.application.options)
                deployment.add_pod()
                deployment.add_pod()
            deployment.wait_working()
            time.sleep(7 * scaled(10))  # a sidecar must see for up to 6 ttl that its application polls
            if row.fault:
                self._check_broken(row, row.fault, deployment)
            else:
                self._check_healthy(row, deployment)
            self._check_rules_work()

    def _check_rules_work(self) -> None:
        for monitoring in self.with_new_rules:
            assert monitoring.rule_errors() == {}, monitoring.log_path

    def _check_healthy(self, row: Row, deployment: Deployment) -> None:
        job = deployment.name
        for _ in range(2):
            deployment.roll_out()
            deployment.wait_working()
        if row.application not in (Jobs, Locks):  # last, so that the pods that have seen it give the verdicts
            deployment.store.switch_over()
        time.sleep(scaled(60))
        deployment.wait_working()
        if complaints := deployment.complaints():
            assert {finding["code"] for finding in complaints} <= TIMING_CODES, complaints
            raise TooSlow(f"the host was too busy: {complaints}")
        for monitoring in self.with_new_rules:
            wait_none(lambda: monitoring.active(job, 'alertstate="pending"'))  # so nothing would fire later
            fired = monitoring.ever_fired(job)
            assert fired <= TIMING_ALERTS
            in_time(not fired, f"the host was too busy: {fired}")
            assert monitoring.colors(job) == (set() if row.application is Locks else {"green"})
        assert not self.shipped.query(f'up{{job="{job}"}}'), "that would hide the application's own `up`"
        self._check_nothing_critical(job)

    def _check_broken(self, row: Row, fault: Fault, deployment: Deployment) -> None:
        job, began = deployment.name, time.monotonic()
        with contextmanager(fault)(deployment):
            limit_s = WAKE_WITHIN_S if row.critical else PATIENCE_S
            wait_until(lambda: row.alert in self.shipped.active(job, FIRING), limit_s, row.alert, poll=SCRAPE_S / 2)
            print(f"\n{job}: {row.alert} after {time.monotonic() - began:.0f} s")
            self._check_texts(row, deployment)
            self._check_rules_work()
            if row.critical:
                assert row.alert in self.shipped.active(job, CRITICAL)
            if fault is sidecars_die:
                assert self.shipped.colors(job) == set()
            elif row.critical:
                assert "red" in self.shipped.colors(job)
            for monitoring in self.all:
                if row.alert in monitoring.rules:
                    wait_until(lambda: row.alert in monitoring.ever_fired(job), PATIENCE_S, monitoring.log_path, poll=2)
            time.sleep(2 * SCRAPE_S)  # so that the fault can't fall between two points of a graph
            if not row.critical:
                self._check_nothing_critical(job)
        deployment.wait_working()
        if fault is not nothing:
            wait_none(lambda: self.shipped.active(job) & {row.alert})
        wait_none(lambda: self.shipped.active(job, CRITICAL))

    def _check_texts(self, row: Row, deployment: Deployment) -> None:
        texts = self.shipped.annotations(deployment.name, row.alert)
        assert not re.search(r"127\.0\.0\.1|error expanding", str(texts))
        command = texts["command"]
        output = deployment.kubectl(command)
        print(texts["summary"], f"$ {command}", *output.splitlines()[:2], sep="\n")
        if "gavelctl jobs" in command:
            assert "pod-" in output
            output = deployment.kubectl(command.replace("gavelctl jobs", "gavelctl status"))
        assert row.cause in output.splitlines()[0]
        if row.alert == "GavelTwoLeaders":
            statuses = [deployment.kubectl(re.sub(r"pod-\d+", leader, command))
                        for leader in re.findall(r"pod-\d+", texts["description"])]
            assert len(set(re.findall(r"(?m)^lock space.*", "".join(statuses)))) == 2

    def _check_nothing_critical(self, job: str) -> None:
        for monitoring in self.all:
            wait_none(lambda: monitoring.active(job, CRITICAL))
            assert monitoring.ever_fired(job, CRITICAL) == set(), monitoring.log_path


@pytest.fixture(scope="module")
def table(request: pytest.FixtureRequest) -> Iterator[Table]:
    selected = {item.name for item in request.session.items}
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, ExitStack() as stack:
        os.chmod(folder, 0o755)  # for PostgreSQL
        template()  # made once, before the threads need it
        started = Table(Path(folder), stack)
        pool = stack.enter_context(ThreadPoolExecutor(len(ROWS)))
        for name in ROWS:
            if selected & {f"test_row[{name}]", test_old_and_new_dashboards_have_data.__name__}:
                started.runs[name] = pool.submit(started.run, name)
        yield started


@pytest.mark.parametrize("name", ROWS)
def test_row(table: Table, name: str) -> None:
    table.runs[name].result()


def test_old_and_new_dashboards_have_data(table: Table) -> None:
    """If this is skipped, the rows have run without the previous release's files too."""
    require(OLD)
    wait(table.runs.values())
    for monitoring in table.all:
        assert monitoring.empty_panels(list(ROWS)) == set(), monitoring.log_path
