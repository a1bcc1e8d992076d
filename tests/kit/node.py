"""Runs a container runtime with its own mounts, processes and cgroups. It cannot change the kernel's settings."""

import contextlib
import itertools
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from kit.clock import wait_until
from kit.daemon import Daemon

_numbers = itertools.count()


def node_skip_reason(what: str) -> str | None:
    if os.geteuid() != 0:
        return f"{what} needs root"
    if not os.path.isdir("/sys/fs/cgroup/memory"):
        return f"{what} needs cgroup v1"
    if subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True).returncode != 0:
        return f"{what} needs a network namespace"
    return None


def _remove_cgroup(top: str) -> bool:
    """Fails while processes are still exiting."""
    with contextlib.suppress(OSError):
        for path, _, _ in os.walk(top, topdown=False):
            os.rmdir(path)
    return not os.path.exists(top)


class Node(Daemon):
    """Its /var/lib and /var/log are the folders lib and log in `home`. `unshare` has more options for that program."""

    def __init__(self, home: Path, programs: list[list[str]], cpu_shares: int = 1024,
                 unshare: Sequence[str] = ()) -> None:
        for name in ("lib", "log"):
            (home / name).mkdir(exist_ok=True)
        self._cgroups: dict[str, str] = {}
        self._make_cgroups(cpu_shares)
        (home / "node.json").write_text(json.dumps({"cgroups": self._cgroups, "programs": programs}))
        # When the first process of a PID namespace ends, the kernel kills the others.
        super().__init__(["setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--pid", "--ipc", "--uts", *unshare,
                          "--mount-proc", "--kill-child", sys.executable, "-I",
                          str(Path(__file__).with_name("node_main.py")), str(home)],
                         str(home / "node.log"), env={"PATH": os.environ["PATH"]})

    def _make_cgroups(self, cpu_shares: int) -> None:
        number = next(_numbers)
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            parent = Path("/sys/fs/cgroup", controllers.removeprefix("name=") or "unified", path.lstrip("/"))
            if not parent.is_dir():
                continue
            own = parent / f"gavel-node-{os.getpid()}-{number}"
            own.mkdir()
            self._cgroups[controllers] = str(own)
            if controllers == "cpuset":  # a new one has no processors and no memory
                for name in ("cpuset.cpus", "cpuset.mems"):
                    (own / name).write_text((parent / name).read_text())
            if "cpu" in controllers.split(","):
                (own / "cpu.shares").write_text(str(cpu_shares))

    def close(self) -> None:
        super().close()
        for path in self._cgroups.values():
            wait_until(lambda: _remove_cgroup(path), 60, f"{path} is empty")
