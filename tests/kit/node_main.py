"""The first process of a node's mount, PID, IPC and UTS namespaces. Tests use it through kit.node.

    node_main.py FOLDER

FOLDER/node.json has the cgroups to join and the programs to run. If one of those ends, so does the node.
"""

import ctypes
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

CLONE_NEWCGROUP = 0x02000000
# The kubelet would write these. It gets ordinary files that have its values already.
KUBELET_SETTINGS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
                    "kernel/keys/root_maxkeys": 1_000_000, "kernel/keys/root_maxbytes": 25_000_000}


def mount(*arguments: str | Path) -> None:
    subprocess.run(["mount", "--no-mtab", *arguments], check=True)


def confine_cgroups(cgroups: dict[str, str]) -> None:
    """Makes these cgroups the roots of all that the node can see. The keys are as in /proc/self/cgroup."""
    for path in cgroups.values():
        Path(path, "cgroup.procs").write_text("0")
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.unshare(CLONE_NEWCGROUP) == 0, os.strerror(ctypes.get_errno())
    mount("-t", "sysfs", "-o", "ro", "sysfs", "/sys")
    mount("-t", "tmpfs", "cgroups", "/sys/fs/cgroup")
    for controllers, path in cgroups.items():
        target = Path(*Path(path).parts[:5])
        target.mkdir()
        options = "none," + controllers if controllers.startswith("name=") else controllers
        mount(*(["-t", "cgroup", "-o", options] if controllers else ["-t", "cgroup2"]), "cgroup", target)


def protect_kernel_settings(folder: Path) -> None:
    """Only those of the network namespace stay writable."""
    for path in ("/proc/sys", "/proc/sys/net"):
        mount("--bind", path, path)
    mount("-o", "remount,bind,ro", "/proc/sys")
    for name, value in KUBELET_SETTINGS.items():
        stand_in = folder / name.replace("/", ".")
        stand_in.write_text(f"{value}\n")
        mount("--bind", stand_in, "/proc/sys/" + name)
    mount("--bind", os.devnull, "/dev/kmsg")


def main(folder: Path) -> None:
    assert os.getpid() == 1, "this would change the machine's own mounts"
    node = json.loads((folder / "node.json").read_text())
    confine_cgroups(node["cgroups"])
    protect_kernel_settings(folder)
    mount("-t", "tmpfs", "run", "/run")
    for name in ("lib", "log"):
        mount("--bind", folder / name, "/var/" + name)
    mount("--make-rshared", "/")  # containerd requires it; this mount namespace is private
    socket.sethostname("node")

    programs = {}
    for command in node["programs"]:
        name = os.path.basename(command[0])
        with open(folder / "log" / f"{name}.log", "w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        programs[process.pid] = (name, process)
    while (pid := os.wait()[0]) not in programs:
        pass  # an orphan
    name = programs[pid][0]
    sys.exit(f"{name} ended:\n{(folder / 'log' / f'{name}.log').read_text()[-1500:]}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
