"""A host with systemd that boots in a second, so a test can have dozens. Unlike a deploy.machine.Machine, it installs
nothing. It sees this machine's /usr read-only, has an almost empty /etc, and knows only the units that it is given.

The caller must be in a new network namespace. It is kit.cluster.NODE there, and the hosts have the addresses of pods.
"""

import ipaddress
import os
import shutil
from pathlib import Path

from deploy.machine import ENVIRONMENT, NSPAWN_ENVIRONMENT, output
from kit.cluster import NODE, PODS
from kit.node import Node, node_skip_reason

_addresses = iter(list(ipaddress.ip_network(PODS).hosts()))
BASE_FILES = {
    "systemd/system/default.target": "[Unit]\n",
    "systemd/system/sysinit.target": "[Unit]\n",  # every service requires it
    "systemd/system/service.d/log.conf": "[Service]\nStandardOutput=append:/var/log/%N.log\n"}
SHUTDOWN_UNITS = ("poweroff.target", "systemd-poweroff.service", "shutdown.target", "umount.target", "final.target")


def skip_reason() -> str | None:
    return node_skip_reason("a host") or (None if shutil.which("systemd-nspawn") else "systemd-nspawn is not installed")


class Host:
    """Its name is that of `folder`. The output of its services is in `logs`."""

    def __init__(self, folder: Path, more_usr: Path, shared: Path, files: dict[str, str]) -> None:
        """`more_usr` lies on top of /usr, and `shared` is /shared. `files` go into /etc."""
        self.address = str(next(_addresses))
        root = folder / "root"
        self.logs = root / "var/log"
        for name in "etc", "usr", "var/log":
            (root / name).mkdir(parents=True)
        for name in "bin", "sbin", "lib", "lib64":
            (root / name).symlink_to(f"usr/{name}")
        (root / "var/run").symlink_to("/run")
        for name in "os-release", "ld.so.cache":
            shutil.copy(f"/etc/{name}", root / "etc")
        for name, text in {"machine-id": f"{os.urandom(16).hex()}\n", **BASE_FILES, **files}.items():
            (root / "etc" / name).parent.mkdir(parents=True, exist_ok=True)
            (root / "etc" / name).write_text(text)
        for name in SHUTDOWN_UNITS:
            shutil.copy(f"/lib/systemd/system/{name}", root / "etc/systemd/system")
        self._node = Node(folder, [[
            "env", *(f"{name}={value}" for name, value in NSPAWN_ENVIRONMENT.items()),
            "systemd-nspawn", "--directory", str(root), "--machine", folder.name, "--register=no", "--keep-unit",
            "--link-journal=no", "--timezone=off", "--resolv-conf=off", "--console=read-only", "--boot",
            "--setenv=SYSTEMD_UNIT_PATH=/etc/systemd/system", "--setenv=SYSTEMD_GENERATOR_PATH=/nonexistent",
            f"--overlay-ro=/usr:{more_usr}:/usr", f"--bind={shared}:/shared"]], unshare=["--net"])
        self._init = ""  # process id of its systemd
        self._node.wait_ready(self._has_booted, 180, poll=0.5)

    def _has_booted(self) -> bool:
        """Below `unshare` come the node's first process, systemd-nspawn and systemd."""
        self._init = str(self._node.process.pid)
        try:
            for _ in range(3):
                (self._init,) = Path(f"/proc/{self._init}/task/{self._init}/children").read_text().split()
        except (OSError, ValueError):
            return False
        return os.path.exists(f"/proc/{self._init}/root/run/systemd/private")

    def connect(self) -> None:
        link = f"host{self.address.rpartition('.')[2]}"
        for command in (f"link add {link} up type veth peer name eth0 netns {self._init}",
                        f"address add {NODE} peer {self.address} dev {link}"):
            output("ip", *command.split())
        for command in "link set lo up", "link set eth0 up", f"address add {self.address} peer {NODE} dev eth0":
            output("nsenter", "--target", self._init, "--net", "ip", *command.split())

    def run(self, *command: str) -> str:
        return output("nsenter", "--target", self._init, "--all", *command, env=ENVIRONMENT)

    def begin_shutdown(self) -> None:
        self.run("systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "poweroff.target")

    @property
    def is_up(self) -> bool:
        return bool(self._node.running)

    def close(self) -> None:
        """All its processes die at once."""
        self._node.close()
