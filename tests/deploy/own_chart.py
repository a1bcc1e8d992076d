"""A chart from `helm create` that uses the library chart, with the lines that the manual shows."""

import json
import os
import re
import subprocess
from pathlib import Path

import yaml

from kit.daemon import find_program
from kit.json_http import Json
from kit.readme import ROOT, block_with

PAGE = "deploy/docs/guides/helm.md#add-the-sidecar-to-your-own-chart"
LIBRARY = Path(ROOT, "deploy/helm/gavel/charts/gavel-sidecar")


class Refused(AssertionError):
    """helm has failed. The text is its message."""


def helm(folder: Path, *arguments: str | Path, text: str = "", env: dict[str, str] | None = None) -> str:
    """Keeps helm's own files in `folder`. There is no cluster unless `env` names one."""
    done = subprocess.run([str(find_program("helm")), *arguments], input=text, text=True, capture_output=True,
                          env={"HOME": str(folder), "KUBECONFIG": os.devnull, **(env or {})}, timeout=180)
    if done.returncode != 0:
        raise Refused(done.stderr)
    return done.stdout


def _patch(path: Path, diff: str) -> None:
    text = path.read_text()
    for hunk in diff.split("...\n"):
        before = "".join(re.findall(r"(?m)^[ -](.*\n)", hunk))
        after = "".join(re.findall(r"(?m)^[ +](.*\n)", hunk))
        assert text.count(before) == 1, f"helm create no longer writes:\n{before}"
        text = text.replace(before, after)
    path.write_text(text)


def create(folder: Path, repository: str = f"file://{LIBRARY}", env: dict[str, str] | None = None,
           version: str | None = None) -> Path:
    """Without `version`, the chart depends on the library's version that the manual names."""
    chart = folder / "billing"
    helm(folder, "create", chart)
    _patch(chart / "templates/deployment.yaml", block_with("gavel-sidecar.container", PAGE))
    for name, words in (("Chart.yaml", "dependencies:"), ("templates/gavel.yaml", "gavel-sidecar.role"),
                        ("templates/NOTES.txt", "gavel-sidecar.warnings")):
        text = re.sub("file://.*", repository, block_with(words, PAGE))
        if version:
            text = re.sub("version: .*", f"version: {version}", text)
        with open(chart / name, "a") as file:
            file.write(text)
    helm(folder, "dependency", "update", chart, env=env)
    return chart


def render(chart: Path, values: Json, *flags: str) -> dict[str, Json]:
    """The objects of a release named billing, by kind. `values` are those of the library."""
    text = helm(chart.parent, "template", "billing", chart, "--values", "-", *flags,
                text=json.dumps({"gavel-sidecar": values}))
    return {o["kind"]: o for o in yaml.safe_load_all(text) if o}


def sidecar(folder: Path, values: Json) -> Json:
    """The library's container for these values."""
    return dict(render(create(folder), values)["Deployment"]["spec"]["template"]["spec"]["initContainers"][0])
