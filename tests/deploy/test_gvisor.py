"""The sidecar in a gVisor sandbox. Its containers have boot ids of their own, or none, and share a tmpfs."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from e2e.conftest import *  # noqa: F401,F403 pylint: disable=wildcard-import,unused-wildcard-import
from kit import page
from kit.clock import wait_until
from kit.redis_server import redis_binary
from kit.sidecar import GAVEL, GAVELCTL

OPTIONS = ["--network=host", "--ignore-cgroups"]  # Redis runs outside


def skip_reason():
    if os.geteuid() != 0 or shutil.which("runsc") is None:
        return "needs root and runsc"
    done = subprocess.run(["runsc", "--network=none", "--ignore-cgroups", "do", "true"],
                          capture_output=True, text=True, timeout=60)
    return f"runsc cannot run here: {done.stderr[-200:]}" if done.returncode else None


SKIP_REASON = skip_reason()
pytestmark = [pytest.mark.skipif(SKIP_REASON is not None, reason=str(SKIP_REASON)),
              pytest.mark.usefixtures("own_network")]


class Sandbox:
    """Runs containers on this host's files, with one tmpfs at /mnt."""

    def __init__(self, folder):
        self.folder = folder
        self.runsc = ["runsc", "--root", folder + "/state", *OPTIONS]
        self.containers = []

    def start(self, command):
        name = f"c{len(self.containers)}"
        kind = {"container-type": "container", "sandbox-id": "c0"} if self.containers \
            else {"container-type": "sandbox"}
        volume = {"source": self.folder, "type": "tmpfs", "share": "pod", "options": "rw"}
        annotations = {f"io.kubernetes.cri.{k}": v for k, v in kind.items()} | \
            {f"dev.gvisor.spec.mount.pages.{k}": v for k, v in volume.items()}
        bundle = os.path.join(self.folder, name)
        os.mkdir(bundle)
        with open(bundle + "/config.json", "w", encoding="utf-8") as f:
            json.dump({
                "ociVersion": "1.0.0", "annotations": annotations,
                "root": {"path": "/", "readonly": True},
                "process": {"args": command, "cwd": "/", "env": ["PATH=/usr/bin:/bin"],
                            "user": {"uid": 0, "gid": 0}},
                "mounts": [{"destination": "/proc", "type": "proc", "source": "proc"},
                           {"destination": "/mnt", "type": "tmpfs", "source": self.folder}],
                "linux": {"namespaces": [{"type": "pid"}, {"type": "mount"}]}}, f)
        with open(bundle + "/log", "w", encoding="utf-8") as log:
            self.containers.append(subprocess.Popen([*self.runsc, "run", "--bundle", bundle, name],
                                                    stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        return self.containers[-1], bundle + "/log"

    def close(self):
        for i in reversed(range(len(self.containers))):
            subprocess.run([*self.runsc, "delete", "--force", f"c{i}"], capture_output=True, timeout=60)
            self.containers[i].wait(60)


def text_of(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


def test_an_application_reads_the_page_of_another_container(folder, redis, closing):
    sandbox = closing(Sandbox(folder))
    sidecar, log = sandbox.start([
        GAVEL, "run", "--store", redis.url, "--election", "a", "--identity", "pod-a", "--mode", "efficiency",
        "--http", "off", "--health", "off", "--socket", "/mnt/a.sock", "--page-dir", "/mnt"])
    wait_until(lambda: '"to":"leader"' in text_of(log) or sidecar.poll() is not None, 60, "a leader")
    assert sidecar.poll() is None, text_of(log)
    reader, answers = sandbox.start(["sh", "-c", f"echo check | {page.READER} /mnt/a.lease; "
                                     f"cp /mnt/a.lease /mnt/copy; echo check | {page.READER} /mnt/copy"])
    assert reader.wait(60) == 0, text_of(answers)
    own, copy = map(page.parse, text_of(answers).splitlines())
    assert own.leader and f'"token":{own.token}' in text_of(log)
    assert not copy.leader and copy.problem == page.OTHER_BOOT


def test_a_followed_port_counts_as_open(tmp_path: Path) -> None:
    """gVisor's own network stack does not list its sockets. The wait for the first lease lasts for several looks."""
    script = f"""
        (exec -a redis-server {redis_binary()} --save '' >&2) &
        {GAVEL} run --store redis://127.0.0.1 --election a --ttl 3s --follow-port 8080 --page-dir off &
        {GAVELCTL} wait --for leader --timeout 40s >&2 && {GAVELCTL} status >&2 && {GAVELCTL} members --json"""
    done = subprocess.run(["runsc", "--network=none", "--ignore-cgroups", "do", "bash", "-c", script], text=True,
                          env={"PATH": os.environ["PATH"], "GAVEL_SOCKET": f"{tmp_path}/socket"}, cwd="/",
                          capture_output=True, timeout=90)
    assert done.returncode == 0, done.stderr
    assert [member["condition"] for member in json.loads(done.stdout)["members"]] == ["ready"]
    assert done.stderr.count('"event":"follow-port"') == 1 and "use --ask-timeout" in done.stderr
    assert "--follow-port has no effect" in done.stderr
