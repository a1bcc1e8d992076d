"""Runs two pods of the component two-containers with `podman kube play`, on one Redis.

podman has no native sidecars, hence that component. The manifest is adapted: image names, the store's
address, and features that podman 4.3 lacks. These are the field metadata.namespace, probes from outside,
volumes and Secrets per pod, and a restart policy that leaves a deleted pod's containers stopped. Instead
of using fsGroup, the shared folder and the application get that group. podman mounts a Secret without
decoding its base64, so Redis accepts both forms of the password.
"""

import copy
import datetime
import http.client
import json
import os
import re

import pytest
import yaml

from deploy import containers, strict
from deploy.containers import BRIDGE, inspect, podman, process_of
from e2e.conftest import *  # noqa: F401,F403 pylint: disable=wildcard-import,unused-wildcard-import
from kit.clock import wait_until
from kit.redis_server import Redis

SKIP_REASON = containers.skip_reason() or strict.skip_reason()
pytestmark = [pytest.mark.skipif(SKIP_REASON is not None, reason=str(SKIP_REASON)),
              pytest.mark.usefixtures("own_network")]
PASSWORD, ENCODED = "secret", "c2VjcmV0"


def adapt(spec, name, store):
    gavel_image, app_image = containers.images()
    spec = copy.deepcopy(spec)
    spec["restartPolicy"] = "Never"
    folder = f"run-{name}"
    for volume in spec["volumes"]:
        volume["name"] = folder if volume["name"] == "gavel" else volume["name"]
        if "secret" in volume:
            volume["secret"]["secretName"] = f"store-{name}"
    for container in spec["containers"]:
        for mount in container["volumeMounts"]:
            mount["name"] = folder if mount["name"] == "gavel" else mount["name"]
        if container["name"] == "gavel":
            container["image"] = gavel_image
            for entry in container["env"]:
                if entry["name"] == "GAVEL_NAMESPACE":
                    entry.pop("valueFrom")
                    entry["value"] = "default"
                if entry["name"] == "GAVEL_STORE":
                    entry["value"] = store
            for key in ("ports", "livenessProbe", "readinessProbe", "startupProbe"):
                container.pop(key)
        else:
            container["image"] = app_image
            container["env"] = [{"name": "EVERY_S", "value": "0.05"}]
            container["securityContext"]["runAsGroup"] = spec["securityContext"]["fsGroup"]
    return spec


class Pod:
    def __init__(self, folder, name, template, store):
        self.name = name
        self.folder = f"run-{name}"
        # Like an emptyDir in memory with an fsGroup.
        podman("volume", "create", "--opt", "type=tmpfs", "--opt", "device=tmpfs", "--opt",
               "o=uid=0,gid=65532,mode=2777", self.folder)
        objects = [
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"store-{name}"},
             "data": {"password": ENCODED}},
            {"apiVersion": "v1", "kind": "Pod",
             "metadata": {"name": name, "labels": template["metadata"]["labels"]},
             "spec": adapt(template["spec"], name, store)}]
        path = os.path.join(folder, name + ".yaml")
        with open(path, "w", encoding="utf-8") as f:
            yaml.safe_dump_all(objects, f)
        podman("kube", "play", "--network", "podman", path)
        self.gone = False

    def check(self):
        """Whether the pod leads, and its token."""
        done = podman("exec", f"{self.name}-gavel", "/usr/bin/gavel", "check", check=False)
        words = done.stdout.decode().split()
        return (True, int(words[1])) if done.returncode == 0 else (False, 0)

    def leads(self):
        return not self.gone and self.check()[0]

    def address(self):
        infra = inspect("pod", self.name)["InfraContainerID"]
        networks = inspect("container", infra)["NetworkSettings"]["Networks"]
        return next(iter(networks.values()))["IPAddress"]

    def get(self, path, port=4041):
        connection = http.client.HTTPConnection(self.address(), port, timeout=5)
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        finally:
            connection.close()

    def event_time(self, event, **fields):
        """When the sidecar last logged this event with these fields, in seconds."""
        done = podman("logs", f"{self.name}-gavel")
        events = [json.loads(line) for line in (done.stdout + done.stderr).splitlines()]
        (*_, last) = [e for e in events if e["event"] == event
                      and all(e.get(k) == v for k, v in fields.items())]
        return datetime.datetime.fromisoformat(last["time"].replace("Z", "+00:00")).timestamp()

    def app_log(self):
        done = podman("logs", f"{self.name}-app", check=False)
        return (done.stdout + done.stderr).decode()

    def tokens(self):
        return [int(t) for t in re.findall(r"would write token (\d+)", self.app_log())]

    def delete(self):
        """Like the kubelet, sends SIGTERM to each container once and keeps the network until both have
        ended. `podman pod stop` would remove it earlier, and `podman stop` may signal twice."""
        both = [f"{self.name}-app", f"{self.name}-gavel"]
        podman("kill", "--signal", "TERM", *both)
        podman("wait", *both)
        self.gone = True

    def close(self):
        podman("pod", "rm", "-f", "-t", "0", self.name, check=False)
        podman("volume", "rm", "-f", self.folder, f"store-{self.name}", check=False)
        podman("secret", "rm", f"store-{self.name}", check=False)


def assert_confined(pod):
    for container, user in (("gavel", 65532), ("app", 10001)):
        with open(f"/proc/{process_of(f'{pod.name}-{container}')}/status", encoding="utf-8") as f:
            status = f.read()
        assert re.search(rf"^Uid:\s{user}\s", status, re.M)
        assert re.search(r"^CapEff:\s0+$", status, re.M)
        assert re.search(r"^NoNewPrivs:\s1$", status, re.M)
        assert inspect("container", f"{pod.name}-{container}")["HostConfig"]["ReadonlyRootfs"]


@pytest.fixture
def template(tmp_path_factory):
    objects = strict.combine(tmp_path_factory.mktemp("overlay"), "redis", "two-containers")
    return objects["Deployment"]["spec"]["template"]


@pytest.fixture
def store(folder, closing):
    redis = closing(Redis(folder + "/redis", ["--bind", "0.0.0.0", "--protected-mode", "no"]))
    redis.cli("ACL", "SETUSER", "default", "on", ">" + PASSWORD, ">" + ENCODED)
    return f"redis://{BRIDGE}:{redis.port}"


def test_handover_between_pods_and_a_rolling_update(folder, closing, template, store):
    unique = os.getpid()
    pods = [closing(Pod(folder, f"app-{unique}-{i}", template, store)) for i in "ab"]
    leader = wait_until(lambda: next((p for p in pods if p.leads()), None), 60, "one leads")
    other = next(p for p in pods if p is not leader)

    # Application and sidecar run as different users, but share the socket and the page.
    users = {c: inspect("container", f"{leader.name}-{c}")["Config"]["User"]
             for c in ("gavel", "app")}
    assert users["gavel"].startswith("65532") and users["app"].startswith("10001")
    assert_confined(leader)
    wait_until(lambda: len(leader.tokens()) > 3, 30, "the leader's application writes")
    assert not set(leader.tokens()) & set(other.tokens())

    # The health listener is reachable from outside the pod, the application's HTTP listener is not.
    for pod in pods:
        assert pod.get("/livez") == 200 and pod.get("/readyz") == 200
        assert pod.get("/leader") in (200, 503)
        with pytest.raises(OSError):
            pod.get("/v1/leader", port=4040)

    # When the leader's pod is deleted, its sidecar drains and releases the lock, and the other pod leads.
    if not leader.leads():  # its lease may have expired on a busy machine
        leader, other = other, leader
    first = max(leader.tokens())
    leader.delete()
    wait_until(other.leads, 60, "the other pod leads")
    second = other.check()[1]
    gap_s = other.event_time("state", to="leader") - leader.event_time("draining")
    print(f"pod: handed over {gap_s:.1f} s after SIGTERM (--valid-for 2s)")
    assert second > first
    wait_until(lambda: second in other.tokens(), 30, "the other application writes")
    # The applications never used the same token, and the first one used only older ones.
    assert not set(leader.tokens()) & set(other.tokens())
    assert max(leader.tokens()) < second
    # The lock was released; its lease did not just expire.
    assert leader.event_time("state", **{"from": "resigning", "to": "follower", "reason": "draining"}) > 0

    # As in a rolling update, a third pod starts before the second one is deleted.
    third = closing(Pod(folder, f"app-{unique}-c", template, store))
    wait_until(lambda: third.get("/readyz") == 200, 60, "the third pod is ready")
    other.delete()
    wait_until(third.leads, 60, "the third pod leads")
    assert third.check()[1] > second
