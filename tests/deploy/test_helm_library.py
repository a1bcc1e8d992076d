"""The library chart in a user's own chart. test_helm.py covers the templates that it shares with the chart gavel."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from deploy import own_chart
from deploy.own_chart import LIBRARY, PAGE, Refused, helm, render
from deploy.test_helm import CHART, HELM, pod_of, settings_of
from kit.json_http import Json
from kit.kubernetes import LABEL_RULE, POD_RULE, lease_rules
from kit.readme import block_with

REDIS = {"store": {"url": "redis://redis"}}
pytestmark = pytest.mark.skipif(HELM is None, reason="helm is not in PATH")


@pytest.fixture(scope="module")
def chart(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return own_chart.create(tmp_path_factory.mktemp("own"))


def test_it_takes_at_most_six_lines(chart: Path, tmp_path: Path) -> None:
    def lines(chart: Path) -> set[str]:
        return {line for path in chart.glob("templates/*.*") for line in path.read_text().splitlines()}
    helm(tmp_path, "create", tmp_path / "billing")
    assert len(lines(chart) - lines(tmp_path / "billing")) <= 6
    helm(tmp_path, "lint", "--strict", chart)


def test_the_manuals_values_beside_the_charts_own_volume(chart: Path) -> None:
    values = yaml.safe_load(block_with("gavel-sidecar:", PAGE))["gavel-sidecar"]
    objects = render(chart, {**values, "followPod": True}, "--set", "volumes[0].name=store")
    assert [volume["name"] for volume in pod_of(objects)["volumes"]] == ["gavel", "gavel-store", "store"]
    assert {"GAVEL_ELECTION": "billing", "GAVEL_ASK_TIMEOUT": "10s"}.items() <= settings_of(objects).items()
    assert objects["RoleBinding"]["subjects"][0]["name"] == objects["ServiceAccount"]["metadata"]["name"]


@pytest.mark.parametrize("values, rules", [
    ({}, [*lease_rules("billing"), POD_RULE]),
    ({**REDIS, "followPort": None, "args": None}, []),
    ({**REDIS, "leaderLabel": "role=leader"}, [POD_RULE, LABEL_RULE]),
    ({**REDIS, "leaderLabel": "role=leader", "followPod": False}, [LABEL_RULE]),
])
def test_the_role_has_only_what_the_sidecar_uses(chart: Path, values: Json, rules: list[Json]) -> None:
    objects = render(chart, values)
    assert objects.get("Role", {"rules": []})["rules"] == rules
    assert ("GAVEL_FOLLOW_POD" in settings_of(objects)) == (POD_RULE in rules)
    assert "GAVEL_FOLLOW_PORT" not in settings_of(objects)


@pytest.mark.parametrize("flag, message", [
    ("--set=gavel-sidecar.askTimout=10s", "askTimout"),
    ("--set=gavel-sidecar.askTimeout=10", 'gavel-sidecar.askTimeout "10" is not a time'),
    ("--set=gavel-sidecar.args={--follow-pod}", "set gavel-sidecar.followPod"),
    ("--set=gavel-sidecar.enabled=false", "gavel-sidecar.enabled is false"),
    ("--kube-version=1.27.3", "include the sidecar under containers"),
])
def test_errors_name_the_librarys_keys(chart: Path, flag: str, message: str) -> None:
    with pytest.raises(Refused, match=message):
        render(chart, {}, flag)


def test_the_notes_warn_of_an_unwatched_application(chart: Path) -> None:
    assert "Set gavel-sidecar.askTimeout" in helm(chart.parent, "install", "billing", chart, "--dry-run=client",
                                                  "--set", "gavel-sidecar.store.url=redis://redis")


def test_subcharts_and_aliases_get_elections_of_their_own(chart: Path, tmp_path: Path) -> None:
    shop = tmp_path / "shop"
    for part in (chart, LIBRARY):
        shutil.copytree(part, shop / "charts" / part.name)
    (shop / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "gavel-sidecar", "version": "*", "alias": alias} for alias in ("mail", "report")]}))
    (shop / "templates").mkdir()
    for alias in ("mail", "report"):
        (shop / f"templates/{alias}.yaml").write_text(
            'items: {{ include "gavel-sidecar.container" .Subcharts.%s | nindent 2 }}' % alias
            + '{{ include "gavel-sidecar.role" (list .Subcharts.%s "shop") }}' % alias)
    with pytest.raises(Refused, match="mail.election is empty"):
        helm(tmp_path, "template", "mail-report", shop, "--set", "report.election=daily")
    text = helm(tmp_path, "template", "mail-report", shop, "--set", "report.election=daily,mail.election=send")
    assert [name for name in ("mail-report-billing", "send", "daily") if f'value: "{name}"' not in text] == []
    assert len({o["metadata"]["name"] for o in yaml.safe_load_all(text) if o and o.get("kind") == "Role"}) == 3


def test_both_charts_take_the_same_values() -> None:
    ours, library = (json.loads(Path(path, "values.schema.json").read_text())["properties"]
                     for path in (CHART, LIBRARY))
    assert set(ours["gavel"]["properties"]) == set(library) - set(ours)
    assert set(ours["store"]["properties"]) == {*library["store"]["properties"], "proxy"}
