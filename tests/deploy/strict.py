"""Checks Kubernetes manifests without a cluster. kubectl renders them with kustomize, and the TypeScript
compiler compares each object with the API's types, so that an unknown key or a wrong type is an error."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import yaml

from kit.json_http import Json
from kit.readme import ROOT

TOOLS = os.path.join(ROOT, "build", "tools", "kubernetes")
KUBECTL = os.path.join(TOOLS, "kubectl")
TSC = os.path.join(ROOT, "build", "tools", "tsc")
KUSTOMIZE = os.path.join(ROOT, "deploy", "kubernetes")
TYPES = {  # (apiVersion, kind): (module, interface)
    ("apps/v1", "Deployment"): ("kubernetes-models/apps/v1/Deployment", "IDeployment"),
    ("v1", "Pod"): ("kubernetes-models/v1/Pod", "IPod"),
    ("v1", "Service"): ("kubernetes-models/v1/Service", "IService"),
    ("v1", "ServiceAccount"): ("kubernetes-models/v1/ServiceAccount", "IServiceAccount"),
    ("rbac.authorization.k8s.io/v1", "Role"): ("kubernetes-models/rbac.authorization.k8s.io/v1/Role", "IRole"),
    ("rbac.authorization.k8s.io/v1", "RoleBinding"):
        ("kubernetes-models/rbac.authorization.k8s.io/v1/RoleBinding", "IRoleBinding"),
    ("networking.k8s.io/v1", "NetworkPolicy"):
        ("kubernetes-models/networking.k8s.io/v1/NetworkPolicy", "INetworkPolicy"),
    ("monitoring.coreos.com/v1", "PodMonitor"):
        ("@kubernetes-models/prometheus-operator/monitoring.coreos.com/v1/PodMonitor",
         "IPodMonitor"),
    ("monitoring.coreos.com/v1", "PrometheusRule"):
        ("@kubernetes-models/prometheus-operator/monitoring.coreos.com/v1/PrometheusRule", "IPrometheusRule"),
}


def skip_reason():
    """Why manifests cannot be checked here, or None if they can."""
    if not os.path.exists(KUBECTL):
        try:
            with open(os.path.join(ROOT, "build", "tools", "no-kubernetes"), encoding="utf-8") as f:
                return "no kubectl and Kubernetes API types: " + f.read().strip()
        except FileNotFoundError:
            return "no kubectl and Kubernetes API types; run sh tests/deploy/prepare.sh"
    return None if os.path.exists(TSC) else "tsc is not in build/tools"


def render(overlay):
    """The objects of an overlay or of the base."""
    done = subprocess.run([KUBECTL, "kustomize", os.path.join(KUSTOMIZE, overlay)], text=True,
                          capture_output=True, timeout=60)
    assert done.returncode == 0 and not done.stderr, done.stderr
    return [o for o in yaml.safe_load_all(done.stdout) if o]


def combine(folder: Path, overlay: str, *components: str) -> dict[str, Json]:
    """The objects of an overlay with components, by kind."""
    shutil.copytree(KUSTOMIZE, folder / "gavel")
    (folder / "kustomization.yaml").write_text(json.dumps({
        "resources": [f"gavel/overlays/{overlay}"], "components": [f"gavel/components/{c}" for c in components]}))
    return {o["kind"]: o for o in render(str(folder))}


def problems(objects, folder):
    """The compiler's error lines for these objects."""
    lines = []
    for i, o in enumerate(objects):
        module, interface = TYPES[(o["apiVersion"], o["kind"])]
        lines.append(f'import {{ {interface} as T{i} }} from "{module}";')
        lines.append(f"export const object{i}: T{i} = {json.dumps(o, indent=1)};")
    with open(os.path.join(folder, "objects.ts"), "w", encoding="utf-8") as f:
        f.write("\n".join(lines))
    if not os.path.exists(os.path.join(folder, "node_modules")):
        os.symlink(os.path.join(TOOLS, "node_modules"), os.path.join(folder, "node_modules"))
    with open(os.path.join(folder, "tsconfig.json"), "w", encoding="utf-8") as f:
        json.dump({"files": ["objects.ts"], "compilerOptions": {
            "noEmit": True, "strict": True, "skipLibCheck": True, "types": [], "module": "preserve"}}, f)
    done = subprocess.run([TSC, "-p", folder], capture_output=True, text=True, timeout=120, cwd=folder)
    found = [line for line in done.stdout.splitlines() if "error TS" in line]
    assert bool(found) == (done.returncode != 0), done.stdout + done.stderr
    return found
