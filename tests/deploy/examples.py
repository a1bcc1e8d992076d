"""The manual's examples of a pod whose application polls, as the objects that a reader gets from them."""

import base64
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import yaml

from deploy import own_chart, strict
from deploy.helm_release import CHART
from deploy.injection import PAGES, sidecar_patch
from kit.json_http import Json
from kit.readme import block_with

IMAGE = "registry.example/billing:1.2"
# The reader's own container, where the example has none.
APPLICATION: Json = {
    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
    "securityContext": {"runAsNonRoot": True, "runAsUser": 10001, "allowPrivilegeEscalation": False,
                        "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}}
SECRET_COMMANDS = {"redis": "billing-gavel --from-file", "postgres": "--from-literal=pg-schema"}


def for_store(text: str, store: str) -> str:
    """The manual tells readers with Redis to leave out a line."""
    return text if store == "postgres" else re.sub(r".*# only for PostgreSQL\n", "", text)


def _sh(script: str, folder: Path, url: str = "") -> list[Json]:
    env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(folder), "STORE": url}
    return list(yaml.safe_load_all(subprocess.check_output(["sh", "-euc", script], cwd=folder, env=env)))


def secret(folder: Path, store: str, url: str) -> dict[str, str]:
    """The keys and values of the Secret that the first step creates."""
    (created,) = _sh(block_with(SECRET_COMMANDS[store], *PAGES).strip() + " --dry-run=client -o yaml", folder, url)
    return {key: base64.b64decode(value).decode() for key, value in created["data"].items()}


def mounted_url(pod: Json) -> dict[str, str]:
    """The name and key of the Secret behind the sidecar's GAVEL_STORE_FILE."""
    (sidecar,) = pod["initContainers"]
    variables = {variable["name"]: variable for variable in sidecar["env"]}
    assert "GAVEL_STORE" not in variables, "the kubelet never updates a variable"
    folder, key = os.path.split(variables["GAVEL_STORE_FILE"]["value"])
    (mount,) = [mount for mount in sidecar["volumeMounts"] if mount["mountPath"] == folder]
    assert "subPath" not in mount, "the kubelet never updates a subPath"
    (volume,) = [volume for volume in pod["volumes"] if volume["name"] == mount["name"]]
    return {"name": volume["secret"]["secretName"], "key": key}


def _deployment(addition: Json) -> list[Json]:
    labels = {"app": "billing"}
    containers = [{"name": "billing", "image": IMAGE, **APPLICATION}]
    template = {"metadata": {"labels": labels, **addition.get("metadata", {})},
                "spec": {"containers": containers, **addition.get("spec", {})}}
    return [{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "billing"},
             "spec": {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}}]


def _patch(folder: Path, store: str) -> list[Json]:
    return _deployment(sidecar_patch())


def _annotations(folder: Path, store: str) -> list[Json]:
    patch = for_store(block_with("gavel/election", *PAGES), store).split("'")[1]
    return _deployment(yaml.safe_load(patch)["spec"]["template"])


def _chart(folder: Path, store: str) -> list[Json]:
    values = for_store(block_with("storePorts: [5432", "deploy/docs/guides/helm.md#use-gavels-chart"), store)
    text = own_chart.helm(folder, "template", "billing", CHART, "--values", "-", text=values)
    return [found for found in yaml.safe_load_all(text) if found]


def _library(folder: Path, store: str) -> list[Json]:
    values = yaml.safe_load(for_store(block_with("gavel-sidecar:", own_chart.PAGE), store))["gavel-sidecar"]
    repository, tag = IMAGE.split(":")
    own = {**APPLICATION, "image": {"repository": repository, "tag": tag}, "replicaCount": 3,
           "livenessProbe": None, "readinessProbe": None}
    (folder / "own.json").write_text(json.dumps(own))
    objects = own_chart.render(own_chart.create(folder), values, "--skip-tests", "--values", str(folder / "own.json"))
    return list(objects.values())


def _kustomize(folder: Path, store: str) -> list[Json]:
    assert store == "postgres"
    shutil.copytree(strict.KUSTOMIZE, folder / "deploy/kubernetes")
    return _sh(block_with("kubectl kustomize", "deploy/kubernetes/README.md#with-kustomize"), folder)


# Each takes an empty folder and the kind of store.
EXAMPLES: dict[str, Callable[[Path, str], list[Json]]] = {
    "patch": _patch, "annotations": _annotations, "chart": _chart, "library": _library, "kustomize": _kustomize}
