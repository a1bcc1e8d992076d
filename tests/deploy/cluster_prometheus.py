"""A real Prometheus that discovers pods with deploy/monitoring/prometheus.yml."""

import os
from collections.abc import Sequence
from pathlib import Path

import yaml

from kit.daemon import TOOLS
from kit.prometheus import PrometheusServer
from kit.readme import text_of

PROGRAM = f"{TOOLS}/newest-prometheus/prometheus"  # Debian's can't discover pods


class ClusterPrometheus(PrometheusServer):
    """It scrapes every 2 s. `folder` must have an alerts.yaml. No `namespaces` means all."""

    def __init__(self, folder: Path, kubeconfig: str, targets: int, namespaces: Sequence[str] = ()) -> None:
        config = yaml.safe_load(text_of("deploy/monitoring/prometheus.yml").replace("interval: 15s", "interval: 2s"))
        config["scrape_configs"][0]["kubernetes_sd_configs"][0].update(
            kubeconfig_file=kubeconfig, namespaces={"names": list(namespaces)})
        (folder / "prometheus.yml").write_text(yaml.safe_dump(config))
        super().__init__(folder / "prometheus.yml", targets, PROGRAM)

    @staticmethod
    def skip_reason() -> str | None:
        if os.path.exists(PROGRAM):
            return None
        return "conda-forge's Prometheus is missing: sh tests/run.sh --long installs it"
