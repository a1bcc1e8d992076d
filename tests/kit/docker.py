"""A private Docker engine from Debian's packages, on a node with its own network. It cannot pull images.

Commands run on that node too, so they see its published ports, and never the machine's engine.
"""

import os
import shlex
import subprocess
from pathlib import Path

from kit.clock import wait_until
from kit.node import Node
from kit.readme import ROOT

HOST = "10.1.0.1"  # the node's address, as containers see it
CURRENT, OLD = "trixie", "bookworm"  # Docker 26.1 and 20.10. The client is always the current one.
PACKAGES = {CURRENT: ["docker.io", "docker-cli", "docker-buildx", "docker-compose"], OLD: ["docker.io"]}
PROGRAMS = ("sbin/dockerd", "sbin/docker-proxy", "bin/docker-init", "bin/containerd", "bin/containerd-shim-runc-v2")
SOCKET = "unix:///run/private-docker.sock"


def _unpacked(release: str) -> Path:
    """The /usr of that release's packages. Installing them would replace the machine's own engine."""
    folder = Path(ROOT, "build/tools", f"docker-{release}")
    if not (folder / "toolchain.cmake").exists():  # sysroot.sh writes this last
        architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
        subprocess.run(["sh", f"{ROOT}/deploy/sysroot.sh", architecture, folder, release, *PACKAGES[release]],
                       check=True)
    return folder / "usr"


class Engine(Node):
    """All its images and containers are in `home`."""

    def __init__(self, home: Path, release: str = CURRENT, remap_users: bool = False) -> None:
        self.home = home
        links = {f"bin/{Path(name).name}": _unpacked(release) / name for name in PROGRAMS}
        links["bin/docker"] = _unpacked(CURRENT) / "bin/docker"
        links[".docker/cli-plugins"] = _unpacked(CURRENT) / "libexec/docker/cli-plugins"
        for name, target in links.items():
            (home / name).parent.mkdir(exist_ok=True)
            (home / name).unlink(missing_ok=True)
            (home / name).symlink_to(target)
        options = ["--host", SOCKET, *(["--userns-remap", "daemon"] if remap_users else [])]
        super().__init__(home, [["sh", str(Path(__file__).with_name("docker_main.sh")), str(home), HOST, *options]],
                         unshare=["--net"])
        self.namespaces = f"/proc/{self.process.pid}/ns"
        self.wait_ready(self._answers, 120, poll=0.5)

    def prefix(self, folder: Path | str = ROOT) -> list[str]:
        """Goes before a command, to run it on the node."""
        return ["nsenter", f"--target={self.process.pid}", "--net", "--mount",
                f"--pid={self.namespaces}/pid_for_children",
                "env", "-i", f"--chdir={folder}", f"PATH={self.home}/bin:{os.environ['PATH']}", f"HOME={self.home}",
                f"DOCKER_HOST={SOCKET}"]

    def sh(self, script: str, folder: Path | str = ROOT, check: bool = True, timeout: float = 300) -> str:
        """Returns all that the script has printed."""
        done = subprocess.run([*self.prefix(folder), "sh", "-ec", script], stdin=subprocess.DEVNULL, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout)
        assert done.returncode == 0 or not check, f"{script}\n{done.stdout[-3000:]}"
        return done.stdout.replace("\x1b[2K", "").strip()  # Compose clears lines even without a terminal

    def _answers(self) -> bool:
        return "Server:" in self.sh("docker version", check=False)

    def restart(self) -> None:
        """Like `systemctl restart docker`. The engine stops and starts its containers, in no particular order."""
        pid = int(self.sh("cat /run/docker.pid"))
        self.sh(f"kill {pid}")
        process = Path(f"/proc/{self.process.pid}/root/proc/{pid}")
        wait_until(lambda: not process.exists(), 120, "dockerd ends", poll=0.2)
        self.wait_ready(self._answers, 120, poll=0.5)

    def crash(self, container: str) -> None:
        """`docker kill` would also turn off the container's restart policy."""
        pid = int(self.sh("docker inspect -f {{.State.Pid}} " + shlex.quote(container)))
        assert pid, f"{container} is not running"
        self.sh(f"kill -KILL {pid}")
