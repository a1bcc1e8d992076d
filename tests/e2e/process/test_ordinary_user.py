"""An ordinary user starts a sidecar with the defaults, and asks it with gavelctl, C and the shell."""

import contextlib
import os
import pathlib
import shutil
import subprocess

import pytest

from kit.clock import wait_until
from kit.netns import can_mount_privately
from kit.sidecar import BIN, clean_env, run

pytestmark = pytest.mark.skipif(not can_mount_privately(), reason="needs root, and / as a mount point")

CLIENTS = pathlib.Path(__file__).parents[3] / "sidecar" / "clients"
ANN, BOB, NAMELESS, STAFF = 4101, 4102, 4103, 4200
FALLBACK = f"/tmp/gavel-{ANN}"
SIDECAR = ("gavel", "run", "--store", "local:/tmp/locks", "--election", "a", "--mode", "efficiency",
           "--http", "off", "--health", "off")
ASK_C = """#include "gavel.h"
#include <stdio.h>
int main(void) {
    char why[400];
    struct gavel *gavel = gavel_create(NULL, "");
    bool leads = gavel_is_leader(gavel);
    gavel_problem(gavel, why, sizeof why);
    fputs(why, stderr);
    return !leads;
}
"""
ASKERS = (("gavelctl", "check"), ("ask-c",), ("sh", "-c", ". /run/clients/gavel.sh; gavel_is_leader"))
MOUNTS = """umask 022; mount --bind "$1/run" /run; mount --bind "$2" /run/bin; mount --bind "$3" /run/clients
    mount --bind "$1/passwd" /etc/passwd; mount --bind "$1/group" /etc/group; mount -t tmpfs tmpfs /dev/shm
    mount --bind "$1/tmp" /tmp; shift 3; cd /; exec "$@" """


@pytest.fixture(scope="module")
def clients(tmp_path_factory):
    """The C client is built from the files that the manual says to copy."""
    path = tmp_path_factory.mktemp("clients")
    for name in ("c/gavel.c", "c/gavel.h", "c/protocol.c", "c/protocol.h", "sh/gavel.sh"):
        shutil.copy(CLIENTS / name, path)
    (path / "ask.c").write_text(ASK_C)
    subprocess.run(["cc", "-pthread", "-o", "ask-c", "ask.c", "gavel.c", "protocol.c"], cwd=path, check=True)
    path.chmod(0o755)
    return path


class Host:
    """Runs programs with a /run, a /tmp, users and groups of their own."""

    def __init__(self, root, clients):
        self.root, self.clients = pathlib.Path(root), clients
        for path in ("/run", "/run/bin", "/run/clients", "/run/user"):
            self.mkdir(path, 0, 0o755)
        self.mkdir("/tmp", 0, 0o1777)
        for user in (ANN, BOB):
            self.mkdir(f"/run/user/{user}", user, 0o700)
        (self.root / "passwd").write_text(f"ann:x:{ANN}:{STAFF}::/:/bin/sh\nbob:x:{BOB}:{BOB}::/:/bin/sh\n")
        (self.root / "group").write_text(f"crowd:x:{STAFF}0:{'somebody,' * 100}\nstaff:x:{STAFF}:\n")

    def path(self, path):
        return self.root / path.lstrip("/")

    def mkdir(self, path, owner, mode):
        self.path(path).mkdir()
        os.chown(self.path(path), owner, STAFF)
        self.path(path).chmod(mode)

    def command(self, user, words, env, groups=None):
        return ["unshare", "-m", "sh", "-ec", MOUNTS, "sh", str(self.root), BIN, str(self.clients),
                "setpriv", f"--reuid={user}", f"--regid={STAFF if user == ANN else user}",
                f"--groups={groups}" if groups else "--clear-groups",
                "env", "-u", "TMPDIR", "PATH=/run/bin:/run/clients:/usr/bin:/bin", *env, *words]

    def run(self, user, words, env=(), groups=None):
        return run(*self.command(user, words, env, groups))

    @contextlib.contextmanager
    def sidecar(self, *options, env=()):
        with subprocess.Popen(self.command(ANN, SIDECAR + options, env), env=clean_env()) as process:
            try:
                waiting = ("gavelctl", "wait", "--timeout", "5s")
                wait_until(lambda: self.run(ANN, waiting, env).returncode == 0, 60, "it leads")
                yield
            finally:
                process.terminate()
                process.wait(30)

    def assert_all_lead(self, user, env=(), groups=None):
        for asker in ASKERS:
            wait_until(lambda x=asker: self.run(user, x, env, groups).returncode == 0, 30, f"{asker} says yes")

    def assert_all_say(self, user, text, env=(), askers=ASKERS):
        for asker in askers:
            done = self.run(user, asker, env)
            assert done.returncode != 0 and text in done.stderr, (asker, done.stderr)


@pytest.fixture
def host(folder, clients):
    return Host(folder, clients)


@pytest.mark.parametrize("variable, directory", [
    (f"XDG_RUNTIME_DIR=/run/user/{ANN}", f"/run/user/{ANN}/gavel"),
    ("UNRELATED=", FALLBACK),
    ("XDG_RUNTIME_DIR=/run/user/gone", FALLBACK),
    (f"XDG_RUNTIME_DIR=/run/user/{BOB}", FALLBACK),
    (f"TMPDIR=/run/user/{ANN}", f"/run/user/{ANN}/gavel-{ANN}"),
], ids=["login", "cron", "logged-out", "su", "tmpdir"])
def test_clients_find_the_sidecar(host, variable, directory):
    host.mkdir("/run/gavel", 0, 0o755)  # left by a service
    with host.sidecar(env=[variable]):
        assert host.path(directory + "/gavel.sock").is_socket()
        assert host.path(directory).stat().st_mode & 0o777 == (0o755 if directory.endswith("/gavel") else 0o700)
        host.assert_all_lead(ANN, [variable])


@pytest.mark.parametrize("options", [(), ("--socket", "off"), ("--page-dir", "off")], ids=["both", "pages", "socket"])
def test_a_shared_folder_that_is_not_writable_is_named(host: Host, options: tuple[str, ...]) -> None:
    def warnings() -> int:
        done = host.run(ANN, ("gavel", "config", "--store", "local:/tmp/locks", "--election", "a", *options))
        assert done.returncode == 0, done.stderr
        return sum(f"user {ANN} cannot write to /run/gavel" in line and FALLBACK in line
                   for line in done.stderr.splitlines())
    assert warnings() == 0
    host.mkdir("/run/gavel", 0, 0o755)  # as Docker creates the folder of a bind mount
    assert warnings() == 1
    os.chown(host.path("/run/gavel"), ANN, STAFF)
    assert warnings() == 0


@pytest.mark.parametrize("flaw", ["owner", "mode", "link"])
def test_a_fallback_that_is_not_private_is_refused(host, flaw):
    directory = host.path(FALLBACK)
    with host.sidecar():
        if flaw == "owner":
            directory.chmod(0o755)
            os.chown(directory, BOB, BOB)
        elif flaw == "mode":
            directory.chmod(0o770)
        else:
            directory.rename(host.path("/tmp/moved"))
            directory.symlink_to("moved")
        host.assert_all_say(ANN, FALLBACK + " is ignored")
        done = host.run(ANN, SIDECAR)
        assert done.returncode == 78 and done.stderr.count(FALLBACK) == 1 and "set TMPDIR" in done.stderr


def test_permission_denied_names_the_group(host):
    host.mkdir("/run/gavel", ANN, 0o755)
    supervising = (("gavelctl", "exec", "--timeout", "100ms", "--", "true"),
                   ("gavelctl", "lock", "x", "--timeout", "100ms", "--", "true"),
                   ("gavelctl", "job", "x", "--once-per", "1d", "--timeout", "100ms", "--", "true"))
    with host.sidecar():
        host.assert_all_say(BOB, "`usermod -aG staff bob`", askers=ASKERS + supervising)
        host.assert_all_lead(BOB, groups=STAFF)
        host.path("/run/gavel/gavel.sock").chmod(0o600)
        host.assert_all_say(BOB, "the group staff and the mode 0600; run as its owner, or change --socket-mode")
        os.chown(host.path("/run/gavel"), ANN, 4300)
        host.path("/run/gavel").chmod(0o750)
        host.assert_all_say(NAMELESS, "the folder /run/gavel has the group 4300 and the mode 0750; run this program")
