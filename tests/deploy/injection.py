"""deploy/kubernetes/inject.yaml on a real API server."""

from collections.abc import Iterable

import yaml

from kit.clock import wait_until
from kit.json_http import Json
from kit.kubernetes import RealKubernetes
from kit.readme import block_with, guides, text_of

POLICY = "deploy/kubernetes/inject.yaml"
PAGES = guides("kubernetes", "monitor", "test-a-failure", "polling#notice-a-crash-sooner")
LEASE = {"gavel/election": "billing", "gavel/store": "kubernetes"}


def patch_of_the_page(words: str) -> Json:
    """The pod template in the `kubectl patch` command that contains these words."""
    return dict(yaml.safe_load(block_with(words, *PAGES).split("'")[1])["spec"]["template"])


def sidecar_patch() -> Json:
    """The pod template that the guide and the tutorial add to a Deployment."""
    return dict(yaml.safe_load(text_of("deploy/kubernetes/sidecar-patch.yaml"))["spec"]["template"])


def pod(annotations: dict[str, str] | None, **spec: object) -> Json:
    return {"metadata": {"name": "billing", "annotations": annotations},
            "spec": {"containers": [{"name": "app", "image": "app:1"}], **spec}}


def try_pod(server: RealKubernetes, manifest: Json) -> Json:
    """The pod as it would be stored, or the refusal."""
    return server.api("POST", "/api/v1/namespaces/default/pods?dryRun=All", manifest)[1]


def apply_objects(server: RealKubernetes, manifests: Iterable[Json]) -> None:
    for manifest in manifests:
        assert manifest["apiVersion"] == "admissionregistration.k8s.io/v1"
        if manifest["kind"].startswith("Mutating"):
            manifest["apiVersion"] += "beta1"  # the tests' server is older than 1.36
        collection = f"/apis/{manifest['apiVersion']}/{manifest['kind'].lower()}s".replace("policys", "policies")
        path = f"{collection}/{manifest['metadata']['name']}"
        if server.api("GET", path)[0] == 200:
            server.call("PATCH", path + "?fieldValidation=Strict", manifest)
        else:
            server.call("POST", collection + "?fieldValidation=Strict", manifest)


def install_policy(server: RealKubernetes, text: str = "") -> None:
    """`text` is that of another version's file."""
    apply_objects(server, yaml.safe_load_all(text or text_of(POLICY)))

    def in_effect() -> bool:
        good, bad = try_pod(server, pod(LEASE)), try_pod(server, pod({"gavel/election": "billing"}))
        assert good.get("code") in (None, 503) or "is not in effect" in good["message"], good["message"]
        return "initContainers" in good.get("spec", {}) and "message" in bad
    wait_until(in_effect, 60, "both policies are in effect", poll=0.3)
