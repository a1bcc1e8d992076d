"""A Prometheus with the files of deploy/monitoring. It finds its pods in files, in place of Kubernetes."""

import json
import math
import re
from pathlib import Path

import yaml

from e2e.monitoring.alerts.times import SCRAPE_S, scaled_rule
from kit.json_http import Json
from kit.prometheus import PrometheusServer
from kit.sidecar import Sidecar

NAMESPACE = "shop"


def announce(folder: Path, application: str, pods: list[Sidecar]) -> None:
    def target(pod: Sidecar) -> Json:
        meta = {"namespace": NAMESPACE, "pod_name": pod.identity, "pod_label_app": application, "pod_ip": "127.0.0.1",
                "pod_container_name": "gavel", "pod_container_port_name": "gavel",
                "pod_container_port_number": str(pod.health_port)}
        return {"targets": ["127.0.0.1"], "labels": {f"__meta_kubernetes_{key}": value for key, value in meta.items()}}
    draft = folder / f"{application}.draft"
    draft.write_text(json.dumps([target(pod) for pod in pods]))
    draft.rename(folder / f"{application}.json")


def color_of(panel: Json, value: float) -> str:
    steps = panel["fieldConfig"]["defaults"].get("thresholds", {"steps": [{"color": "green", "value": None}]})["steps"]
    return str([step["color"] for step in steps if step["value"] is None or step["value"] <= value][-1])


class Monitoring(PrometheusServer):
    def __init__(self, folder: Path, rules_from: str, scrape_from: str) -> None:
        """The last two are source trees. The dashboard comes with the rules. Pods are announced in folder.parent."""
        folder.mkdir()
        rules = yaml.safe_load(Path(rules_from, "deploy/monitoring/alerts.yaml").read_text())
        self.rules = {rule["alert"]: rule for rule in rules["groups"][0]["rules"]}
        for rule in self.rules.values():
            rule.update({key: scaled_rule(rule[key]) for key in ("expr", "for") if key in rule})
        (folder / "alerts.yaml").write_text(yaml.safe_dump(rules))
        self._panels = json.loads(Path(rules_from, "deploy/monitoring/dashboard.json").read_text())["panels"]

        text = Path(scrape_from, "deploy/monitoring/prometheus.yml").read_text()
        config = yaml.safe_load(text.replace("interval: 15s", f"interval: {SCRAPE_S}s"))
        (scrape,) = config["scrape_configs"]
        del scrape["kubernetes_sd_configs"]
        scrape["file_sd_configs"] = [{"files": [f"{folder.parent}/*.json"]}]
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        super().__init__(folder / "prometheus.yml", 0)

    def active(self, job: str, labels: str = "") -> set[str]:
        """The alerts that are pending or firing."""
        return {series["alertname"] for series in self.query(f'ALERTS{{job=~"(gavel:)?{job}",{labels}}}')}

    def ever_fired(self, job: str, labels: str = "") -> set[str]:
        found = self.query(f'count_over_time(ALERTS{{job=~"(gavel:)?{job}",alertstate="firing",{labels}}}[1d])')
        return {series["alertname"] for series in found}

    def rule_errors(self) -> dict[str, str]:
        """Those of the last evaluation. A rule that fails is as quiet as one that finds nothing."""
        (group,) = self._get("/api/v1/rules")[1]["data"]["groups"]
        return {rule["name"]: rule["lastError"] for rule in group["rules"] if rule.get("lastError")}

    def annotations(self, job: str, name: str) -> Json:
        alerts = self._get("/api/v1/alerts")[1]["data"]["alerts"]
        return next(alert["annotations"] for alert in alerts
                    if alert["labels"].get("job") == job and alert["labels"]["alertname"] == name)

    def _panel_values(self, panel: Json, job: str, ever: bool = False) -> list[float]:
        values = []
        for target in panel["targets"]:
            query = re.sub(r"\$__\w+", "1m", target["expr"].replace("$job", job))
            query = re.sub(r"\$\w+", ".*", query)
            if ever or not target.get("instant"):
                query = f"last_over_time(({query})[1h:{SCRAPE_S}s])"
            values += [float(series["value"][1]) for series in self.samples(query)]
        return [value for value in values if not math.isnan(value)]

    def colors(self, job: str) -> set[str]:
        """Those of the dashboard's single values, as Grafana would compute them. The alerts are left out."""
        return {color_of(panel, value) for panel in self._panels
                if panel["type"] == "stat" and panel["options"].get("colorMode") != "none"
                and panel["title"] != "Firing alerts"
                for value in self._panel_values(panel, job)}

    def empty_panels(self, jobs: list[str]) -> set[str]:
        return {panel["title"] for panel in self._panels
                if not any(self._panel_values(panel, job, ever=True) for job in jobs)}
