"""A real Prometheus scrapes real sidecars. deploy/monitoring/alerts_test.yaml has the rules' times and rare cases."""

import json
import re
import shutil
from pathlib import Path

import pytest

from e2e.monitoring.alerts.monitoring import Monitoring, announce
from e2e.support.crew import PATIENCE_S, Crew, ctl_ok
from e2e.support.replicas import Closing
from kit.application import Application
from kit.clock import wait_until
from kit.json_http import Json
from kit.locker import Locker
from kit.prometheus import Prometheus
from kit.readme import ROOT, text_of
from kit.sidecar import Sidecar
from kit.stores import RedisStore

AT_ONCE = ("--mode", "efficiency")


def panel_query(title: str) -> str:
    panels = json.loads(Path(ROOT, "deploy/monitoring/dashboard.json").read_text())["panels"]
    expression = next(panel for panel in panels if panel["title"] == title)["targets"][0]["expr"]
    return re.sub(r"\$\w+", ".*", expression.replace("$__interval", "1m"))


def test_a_node_of_redlock_hangs_and_returns(folder: str, closing: Closing) -> None:
    crew = Crew("redlock", folder, closing)
    assert isinstance(crew.store, RedisStore)
    prometheus = closing(Prometheus(folder, [crew.add(name, *AT_ONCE) for name in ("pod-a", "pod-b")]))
    leader = crew.leader()
    prometheus.wait_for("count(gavel_store_nodes == 3 and gavel_store_nodes_down == 0) == 2")
    node = crew.store.servers[1]
    node.freeze()
    prometheus.wait_firing("GavelStoreNodesDown")
    prometheus.wait_for("count(gavel_store_nodes_down == 1) == 2")
    text = rf"1 of the store's 3 nodes is down \(127.0.0.1:{node.port}[/0]*\), so one more failure would end leadership"
    wait_until(lambda: re.search(text, ctl_ok(leader, "status", "--json")), PATIENCE_S, text, poll=0.2)
    node.thaw()
    prometheus.wait_for("count(gavel_store_nodes_down == 0) == 2")
    prometheus.wait_resolved("GavelStoreNodesDown")


def test_the_leader_s_application_stops_polling(folder: str, closing: Closing) -> None:
    crew = Crew("redis", folder, closing, ttl_s=1)
    leader = crew.add("pod-a", "--priority", "1")
    leader.wait_leader(PATIENCE_S)
    standby = crew.add("pod-b")
    prometheus = closing(Prometheus(folder, [leader, standby]))

    def alerts_while_polling(*pods: Sidecar) -> list[Json]:
        for pod in pods:
            pod.request("/v1/leader")
        return prometheus.query('ALERTS{alertname="GavelLeaderNotAsked",alertstate="firing"}')
    alerts = wait_until(lambda: alerts_while_polling(standby), PATIENCE_S, "the alert fires", poll=0.3)
    assert [(alert["election"], alert["severity"]) for alert in alerts] == [("a", "warning")]
    wait_until(lambda: not alerts_while_polling(leader, standby), PATIENCE_S, "the alert ends", poll=0.3)


def test_the_first_event_of_each_kind_counts(folder: str, closing: Closing) -> None:
    crew = Crew("redis", folder, closing, ttl_s=4)
    application = closing(Application(crew.add("pod-a", *AT_ONCE)))
    application.wait_leader()
    follower = crew.add("pod-b", *AT_ONCE)
    prometheus = closing(Prometheus(folder, crew.running()))
    assert not prometheus.has_fired("GavelApplicationFails")

    application.kill9()
    assert [alert["reason"] for alert in prometheus.wait_firing("GavelApplicationFails")] == ["app-gone"]
    takeovers = panel_query("State changes").replace("_total{", '_total{instance="pod-b",to="leader",')
    prometheus.wait_for(f"{takeovers} >= 1")

    prometheus.freeze()  # so that it never sees the counter at 0
    locker = closing(Locker(follower.socket_path))
    grant = locker.lock("x")
    ctl_ok(follower, "locks", "--break", "x")
    locker.told(grant.call, "lost")
    prometheus.thaw()
    prometheus.wait_firing("GavelLocksLost")


def test_the_manual_s_rule_gives_a_canary_the_job_of_the_stable_pods(folder: str, closing: Closing) -> None:
    (rule,) = re.findall(r"- \{.*-primary.*", text_of("deploy/kubernetes/README.md#canaries"))
    rule = rule.replace("Label", "_label")
    config = Path(shutil.copytree(f"{ROOT}/deploy/monitoring", f"{folder}/deploy/monitoring"), "prometheus.yml")
    config.write_text(re.sub(r'( +)- .*"gavel:\$1"', lambda line: f"{line[1]}{rule}\n{line[0]}", config.read_text()))
    prometheus = closing(Monitoring(Path(folder, "server"), ROOT, folder))
    crew = Crew("redis", folder, closing)
    for name in "billing-primary", "billing", "other-primary":
        announce(Path(folder), name, [crew.add(name)])
    prometheus.wait_for("count(gavel_leader) == 3")
    assert sorted(pod["job"] for pod in prometheus.query("gavel_leader")) == ["billing", "billing", "other-primary"]


@pytest.mark.long
def test_flapping_needs_repeated_faults(folder: str, closing: Closing) -> None:
    """The rule looks at the token every 15 s, so this takes three minutes."""
    crew = Crew("redis", folder, closing, ttl_s=10)
    prometheus = closing(Prometheus(folder, [crew.add(name) for name in ("pod-a", "pod-b", "pod-c", "pod-d")]))
    leader = crew.leader()
    for changes in range(6):
        prometheus.wait_for(f"changes((max(gavel_fencing_token) > 0)[15m:15s]) >= {changes}")
        token = leader.check().token
        ctl_ok(leader, "resign")
        leader = crew.leader(token)
    prometheus.wait_for("changes((max(gavel_fencing_token) > 0)[15m:15s] offset 3s) > 4")
    for faults in range(3):
        if faults < 2:
            assert not prometheus.has_fired("GavelFlapping")
        token = leader.check().token
        leader.kill9()
        leader.wait()
        leader = crew.leader(token)
        prometheus.wait_for(f"max_over_time(max(gavel_fencing_token)[1m:15s] offset 3s) > {token}")
    prometheus.wait_firing("GavelFlapping")
