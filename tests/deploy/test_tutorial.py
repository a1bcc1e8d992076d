"""Follows the tutorial for Kubernetes under a real kubelet. test_machines.py follows the one for hosts.

The node can't pull images, so they are made of this machine's programs. It has no DNS either, so the URL of Redis gets
the address of its Service.
"""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from contextlib import closing
from pathlib import Path

import pytest

from deploy import strict
from deploy.helm_release import PATIENCE_S, load_gavel
from kit.cluster import Cluster, skip_reason
from kit.daemon import find_program
from kit.readme import END_OF_BLOCK, ROOT, as_one_script, assert_prints, blocks_in, text_of

REDIS_ADDRESS = "$(kubectl get service redis -o jsonpath={.spec.clusterIP})"
REASON = strict.skip_reason() or skip_reason()
pytestmark = [pytest.mark.long, pytest.mark.skipif(REASON is not None, reason=str(REASON))]


def copy_with_libraries(path: str, name: str, root: Path) -> None:
    libraries = re.findall(r"(/\S+) \(", subprocess.check_output(["ldd", path], text=True))
    libraries.append("/etc/ld.so.cache")  # without it, the loader looks only in its default folders
    for file, place in ((path, f"/usr/bin/{name}"), *zip(libraries, libraries)):
        target = root / place.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, target)


def load_images(cluster: Cluster, folder: Path) -> None:
    load_gavel(cluster, folder)
    copy_with_libraries(str(find_program("redis-server")), "redis-server", folder / "redis")
    cluster.load("docker.io/library/redis:8", folder / "redis",
                 {"Entrypoint": ["/usr/bin/redis-server", "--protected-mode", "no"]})
    copy_with_libraries(sys.executable, "python3", folder / "python")
    library = sysconfig.get_path("stdlib")
    shutil.copytree(library, folder / "python" / library.lstrip("/"), ignore=shutil.ignore_patterns("config-*", "test"))
    cluster.load("docker.io/library/python:3-slim", folder / "python", {"Env": ["PATH=/usr/bin"]})


def for_any_pods(output: str) -> str:
    """The pods have random names, and either may lead or answer."""
    lines = re.sub(r"billing-\w+-\w+( \(self\))? *", "POD ", output).splitlines()
    return "\n".join(sorted(lines) if output.startswith("IDENTITY") else lines)


@pytest.mark.usefixtures("own_network")
def test_from_the_store_to_a_takeover(tmp_path: Path) -> None:
    blocks = blocks_in(text_of("deploy/docs/start/kubernetes.md"))
    script = as_one_script(blocks).replace("redis://redis:", f"redis://{REDIS_ADDRESS}:")
    with closing(Cluster(str(tmp_path))) as cluster:
        load_images(cluster, tmp_path / "images")
        env = {"PATH": f"{strict.TOOLS}:{os.environ['PATH']}", "HOME": str(tmp_path), "KUBECONFIG": cluster.kubeconfig}
        done = subprocess.run(["bash", "-c", script], cwd=ROOT, env=env, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=2 * PATIENCE_S)
    assert done.returncode == 0, done.stdout
    checks = [(block.output, part) for block, part in zip(blocks, done.stdout.split(END_OF_BLOCK)) if block.output]
    assert checks
    for shown, printed in checks:
        assert_prints(for_any_pods(shown), for_any_pods(printed))
