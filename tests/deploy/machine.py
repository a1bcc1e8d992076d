"""A bare Debian for tests of the installation, made by debootstrap and booted by systemd-nspawn.

The booted machine has a network of its own. Only download() uses this host's network.
"""

import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from kit.clock import wait_until

CACHE = Path(os.environ.get("GAVEL_CACHE", "/var/tmp/gavel-test-cache"))
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8",
               "DEBIAN_FRONTEND": "noninteractive"}
NSPAWN_ENVIRONMENT = {**ENVIRONMENT, "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"}


def skip_reason() -> str | None:
    """Why no machine can be booted here, or None if one can."""
    if os.geteuid() != 0:
        return "booting a machine needs root"
    for program in ("debootstrap", "systemd-nspawn"):
        if not shutil.which(program):
            return f"{program} is not installed"
    mount_points = [line.split()[1] for line in Path("/proc/mounts").read_text().splitlines()]
    return None if "/" in mount_points else "no containers in a chroot"


def output(*command: str | Path, cwd: str | Path | None = None, env: dict[str, str] | None = None) -> str:
    """Runs a command that must succeed."""
    done = subprocess.run(command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          timeout=1800)
    assert done.returncode == 0, f"{command}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


@contextmanager
def exclusive() -> Iterator[None]:
    """Hold this while a Machine exists. All working copies share the base systems, and maybe a control group."""
    CACHE.mkdir(mode=0o700, exist_ok=True)
    assert CACHE.stat().st_uid == os.geteuid(), f"{CACHE} belongs to another user"
    with open(CACHE / "debian.lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def base_system(release: str) -> Path:
    """The minimal system with systemd. It is made once."""
    base, partial = CACHE / f"debian-{release}", CACHE / f"debian-{release}.part"
    if not base.exists():
        shutil.rmtree(partial, ignore_errors=True)
        output("unshare", "--mount", "debootstrap", "--variant=minbase", "--include=systemd,systemd-sysv,dbus",
               release, partial)
        partial.rename(base)
    return base


class Machine:
    def __init__(self, release: str, root: Path) -> None:
        self.root = root
        self.process: subprocess.Popen[bytes] | None = None
        self.init = ""  # process id of its systemd
        output("cp", "-a", base_system(release), root)
        shutil.copy("/etc/resolv.conf", root / "etc")
        shutil.copy("/etc/hosts", root / "etc")
        (root / "etc/apt/apt.conf.d/50host").write_text(output("apt-config", "dump", "--no-empty", "Acquire"))

    def download(self, *packages: str) -> None:
        """Fills apt's cache with these packages and their dependencies."""
        for command in (["update"], ["install", "--download-only", "--no-install-recommends", *packages]):
            output("chroot", self.root, "apt-get", "-qq", *command, env=ENVIRONMENT)

    def _nspawn(self) -> list[str]:
        unit = [] if Path("/run/systemd/system").exists() else ["--keep-unit"]  # only systemd can make a new one
        return ["systemd-nspawn", "--directory", str(self.root), "--register=no", *unit, "--link-journal=no"]

    def run_unbooted(self, *command: str) -> str:
        """Runs a command as root, on this host's network."""
        return output(*self._nspawn(), "--as-pid2", "--console=pipe", *command, env=NSPAWN_ENVIRONMENT)

    def boot(self) -> None:
        log = self.root / "boot.log"
        with open(log, "wb") as console:
            self.process = process = subprocess.Popen(
                [*self._nspawn(), "--boot", "--private-network", "--console=read-only"], env=NSPAWN_ENVIRONMENT,
                stdin=subprocess.DEVNULL, stdout=console, stderr=console)

        def has_booted() -> bool:
            """Asks systemd. The console won't tell on a busy host, because it falls silent when getty starts."""
            assert process.poll() is None, log.read_text()
            if "basic.target" not in log.read_text():
                return False
            (self.init,) = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
            return self.sh("systemctl is-active multi-user.target || :") == "active"
        wait_until(has_booted, 120, poll=0.2)

    def sh(self, script: str, user: str = "root") -> str:
        """Runs a script in the user's home folder, and returns all its output."""
        return output("nsenter", "--target", self.init, "--all", "runuser", "-u", user, "--", "sh", "-euc",
                      f"exec 2>&1; cd\n{script}", env=ENVIRONMENT).strip()

    def path(self, inside: str) -> str:
        """How this host reaches a file of the running machine, even one in a tmpfs."""
        return f"/proc/{self.init}/root{inside}"

    def close(self) -> None:
        if self.process is not None:
            self.process.terminate()  # systemd-nspawn shuts the machine down
            self.process.wait(120)
        shutil.rmtree(self.root)
