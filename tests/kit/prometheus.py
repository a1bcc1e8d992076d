"""A real Prometheus."""

import json
import re
import urllib.parse
from collections.abc import Sequence
from pathlib import Path

from kit import json_http
from kit.clock import wait_until
from kit.daemon import Daemon
from kit.json_http import Json
from kit.ports import free_port
from kit.readme import ROOT
from kit.sidecar import Sidecar

PATIENCE_S = 60


def write_hasty_alerts(folder: Path, wait: str) -> None:
    """The shipped alerts.yaml, in which each alert that waits does so for this time."""
    rules = Path(ROOT, "deploy/monitoring/alerts.yaml").read_text()
    (folder / "alerts.yaml").write_text(re.sub(r"(?m)^( +for:) \w+$", rf"\1 {wait}", rules))


class PrometheusServer(Daemon):
    def __init__(self, config: Path, targets: int, program: str = "prometheus") -> None:
        """Returns when it has scraped so many targets. Its data and log are beside `config`."""
        self.port = free_port()
        super().__init__([program, f"--config.file={config}", f"--storage.tsdb.path={config.parent}/prometheus",
                          f"--web.listen-address=127.0.0.1:{self.port}"], f"{config.parent}/prometheus.log")
        self.wait_ready(lambda: self._is_ready() and len(self.query("up == 1")) == targets, PATIENCE_S, poll=0.2)

    def _get(self, path: str) -> tuple[int, Json]:
        return json_http.request(json_http.connect(self.port, None, PATIENCE_S), "GET", path, None, {})

    def _is_ready(self) -> bool:
        try:
            return self._get("/-/ready")[0] == 200
        except json_http.UNREACHABLE:
            return False

    def samples(self, expression: str) -> list[Json]:
        status, reply = self._get("/api/v1/query?query=" + urllib.parse.quote(expression))
        assert status == 200, reply
        return list(reply["data"]["result"])

    def query(self, expression: str) -> list[Json]:
        """The labels of each series in the result."""
        return [series["metric"] for series in self.samples(expression)]

    def wait_for(self, expression: str) -> list[Json]:
        return list(wait_until(lambda: self.query(expression), PATIENCE_S, expression, poll=0.2))

    def wait_firing(self, alert: str) -> list[Json]:
        return self.wait_for(f'ALERTS{{alertname="{alert}",alertstate="firing"}}')

    def wait_resolved(self, alert: str) -> None:
        self.wait_for(f'absent(ALERTS{{alertname="{alert}"}})')

    def has_fired(self, alert: str) -> bool:
        return bool(self.query(f'count_over_time(ALERTS{{alertname="{alert}",alertstate="firing"}}[1h])'))


class Prometheus(PrometheusServer):
    """It has the shipped alerts, and scrapes five times a second. No alert waits over a second."""

    def __init__(self, folder: str, pods: Sequence[Sidecar]) -> None:
        write_hasty_alerts(Path(folder), "1s")
        targets = [{"targets": [f"127.0.0.1:{pod.health_port}"], "labels": {"instance": pod.identity}} for pod in pods]
        config = Path(folder, "prometheus.json")
        config.write_text(json.dumps({
            "global": {"scrape_interval": "200ms", "evaluation_interval": "500ms"},
            "rule_files": ["alerts.yaml"],
            "scrape_configs": [{"job_name": "app", "static_configs": targets}]}))
        super().__init__(config, len(pods))
