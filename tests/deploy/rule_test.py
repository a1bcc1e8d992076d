"""Lets promtool play series to one of the shipped alerts."""

import json
from pathlib import Path

import pytest
import yaml

from deploy.test_monitoring import MONITORING, promtool, text_of

FIRING = 'ALERTS{alertstate="firing"}'
# The seconds between scrapes, and between evaluations. The last pair is Prometheus' default.
INTERVALS = pytest.mark.parametrize("scrape_s, evaluation_s", [(15, 15), (30, 15), (60, 15), (60, 60)])

Expectation = tuple[str, int, list[str]]  # a query, the second at which it runs, and all elections that it must find


def check_rule(folder: Path, alert: str, evaluation_s: int, inputs: dict[str, list[dict[str, str]]],
               expected: list[Expectation], sample_s: int = 1) -> None:
    """Each of the named inputs is played on its own, and must meet all expectations."""
    (rule,) = (rule for rule in yaml.safe_load(text_of(MONITORING, "alerts.yaml"))["groups"][0]["rules"]
               if rule["alert"] == alert)
    del rule["annotations"]  # they take time, and alerts_test.yaml checks them
    (folder / "rules.json").write_text(json.dumps({"groups": [{"name": "gavel", "rules": [rule]}]}))
    checks = [{"expr": f"group by (election) ({query})", "eval_time": f"{second}s",
               "exp_samples": [{"labels": f'{{election="{name}"}}', "value": 1} for name in names]}
              for query, second, names in expected]
    tests = [{"name": name, "interval": f"{sample_s}s", "promql_expr_test": checks, "input_series": series}
             for name, series in inputs.items()]
    (folder / "test.json").write_text(
        json.dumps({"rule_files": ["rules.json"], "evaluation_interval": f"{evaluation_s}s", "tests": tests}))
    assert "SUCCESS" in promtool("test", "rules", str(folder / "test.json"))
