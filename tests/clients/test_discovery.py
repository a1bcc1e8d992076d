"""The clients of an ordinary user: where they find the socket, and what they say if they may not connect.

They run as `nobody`, with a /run and a /tmp of their own, so they meet only the sockets that the test has made."""

from __future__ import annotations

import grp
import os
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from clients.fake_sidecar import FakeSidecar
from clients.languages import BIN, CLIENTS, COMMANDS, GAVELCTL, HERE, LANGUAGES, Program, build_go, build_java
from kit.netns import can_mount_privately

pytestmark = pytest.mark.skipif(not can_mount_privately(), reason="needs root, and / as a mount point")

NOBODY = 65534
STAFF = grp.getgrnam("staff").gr_gid
JOINED, NAMELESS = 54320, 54321  # groups; the clients are in the first
ROOT = os.path.dirname(os.path.dirname(HERE))
# The checkout may be in a home folder that `nobody` cannot enter.
MOUNT = """mount -r --bind "$1" "$0/source"; mount -r --bind "$2" "$0/build"; mount --rbind "$0" /run
    mount --bind /run/tmp /tmp; mount -t tmpfs tmpfs /dev/shm; cd /; shift 2; exec "$@" """
UNSET = {"RUNTIME_DIRECTORY": "", "XDG_RUNTIME_DIR": "", "TMPDIR": ""}


def inside(path: str) -> str:
    """Where the clients see a file of the checkout or the build."""
    for outside, mounted in ((BIN, "/run/build"), (ROOT, "/run/source")):
        if path.startswith(outside + "/"):
            return mounted + path[len(outside):]
    return path


class Host:
    """The file system as the clients see it. `run` is their /run, and `run/tmp` also their /tmp."""

    def __init__(self, folder: str, closing: Callable) -> None:
        self.run, self._closing = Path(folder), closing
        self.clients: dict[str, Program] = {}
        self._token = 100
        self.run.chmod(0o755)
        for name in ("source", "build", "tmp"):
            self.folder(name, mode=0o1777)

    def start(self, **env: str) -> None:
        prefix = ("unshare", "-m", "sh", "-ec", MOUNT, str(self.run), ROOT, BIN,
                  "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", f"--groups={JOINED}")
        env = {**UNSET, "HOME": "/tmp", "GAVEL_CLIENTS": inside(CLIENTS), "GAVELCTL": inside(GAVELCTL),
               "GAVEL_TIMEOUT": "30s", **env}
        self.clients = {x: self._closing(Program(x, "", "a", env, prefix, [inside(word) for word in COMMANDS[x]]))
                        for x in LANGUAGES}

    def folder(self, name: str, owner: int = 0, mode: int = 0o755) -> Path:
        (self.run / name).mkdir()
        return set_rights(self.run / name, owner, 0, mode)

    def listen(self, folder: Path) -> str:
        """Starts a sidecar that leads, and returns its token."""
        fake = self._closing(FakeSidecar(f"{folder}/gavel.sock"))
        token = self._token = self._token + 1
        fake.reply = lambda: fake.leader(token, valid_ms=600_000)
        os.chmod(fake.path, 0o666)
        return str(token)

    def assert_token(self, token: str, languages: Iterable[str] = LANGUAGES) -> None:
        for language in languages:
            client = self.clients[language]
            # On a loaded machine, a request may time out.
            while (answer := client.ask("token")) == "-" and client.ask("problem") == "no-reply":
                assert len(client.output) < 200, (language, client.output[-1])
            assert answer == token, (language, client.output[-2:])

    def problems(self, code: str) -> dict[str, str]:
        self.assert_token("-")
        for language, client in self.clients.items():
            assert client.ask("problem") == code, (language, client.output[-1])
        return {language: " ".join(client.output[-1][2:]) for language, client in self.clients.items()}


def set_rights(path: Path, owner: int, group: int, mode: int) -> Path:
    os.chown(path, owner, group)
    path.chmod(mode)
    return path


@pytest.fixture
def host(folder: str, closing: Callable) -> Host:
    for language, build in (("go", build_go), ("java", build_java)):
        if language in LANGUAGES:
            build()
    return Host(folder, closing)


def test_the_order_of_the_places(host: Host) -> None:
    """Each new socket takes precedence, in clients that are running already."""
    for name in ("mine", "user"):
        host.folder(name, NOBODY)
    places = [host.folder(name, NOBODY, 0o700) for name in (f"mine/gavel-{NOBODY}", "user/gavel", "unit")]
    host.start(TMPDIR="/run/mine", XDG_RUNTIME_DIR="/run/user", RUNTIME_DIRECTORY="/run/unit:/run/other")
    host.problems("no-socket")
    for place in places:
        host.assert_token(host.listen(place))
    host.folder("gavel")
    # gavelctl, and so the shell client, has always preferred $RUNTIME_DIRECTORY.
    for place in (host.folder("gavel/app"), host.run / "gavel"):
        host.assert_token(host.listen(place), [x for x in LANGUAGES if x != "sh"])


def test_the_folder_among_temporary_files_must_be_the_users_own(host: Host) -> None:
    own = host.folder(f"tmp/gavel-{NOBODY}", NOBODY, 0o700)
    token = host.listen(own)
    host.start(TMPDIR="run")  # not absolute, so /tmp counts
    host.assert_token(token)
    for owner, mode in ((NOBODY - 1, 0o755), (0, 0o755), (NOBODY, 0o720), (NOBODY, 0o702)):
        set_rights(own, owner, 0, mode)
        host.problems("no-socket")
    set_rights(own, NOBODY, 0, 0o755)
    host.assert_token(token)
    own.rename(host.run / "tmp/moved")
    own.symlink_to("moved")
    os.lchown(own, NOBODY, NOBODY)
    host.problems("no-socket")


def test_the_folder_of_a_session_must_be_the_users_own(host: Host) -> None:
    """After su, XDG_RUNTIME_DIR is another user's. gavelctl has always looked there, and still does."""
    libraries = [x for x in LANGUAGES if x != "sh"]
    host.folder("user")
    folder = host.folder("user/gavel", NOBODY)
    token = host.listen(folder)
    host.start(XDG_RUNTIME_DIR="/run/user")
    host.assert_token(token)
    for owner, mode in ((NOBODY - 1, 0o755), (NOBODY, 0o757)):
        set_rights(folder, owner, 0, mode)
        host.assert_token("-", libraries)
        host.assert_token(token, set(LANGUAGES) - set(libraries))


def test_a_denial_names_the_group_if_joining_it_helps(host: Host) -> None:
    folder = host.folder("gavel")
    token = host.listen(folder)
    socket = folder / "gavel.sock"
    host.start()
    for path, owner, group, mode, named in (
            (socket, 0, STAFF, 0o660, "staff"), (socket, 0, NAMELESS, 0o660, NAMELESS),
            (folder, 0, STAFF, 0o750, "staff"),
            (socket, 0, STAFF, 0o640, None), (folder, 0, STAFF, 0o740, None),
            (socket, 0, JOINED, 0o640, None), (socket, NOBODY, STAFF, 0o060, None)):
        set_rights(path, owner, group, mode)
        for language, text in host.problems("no-permission").items():
            assert "/run/gavel" in text, (language, text)
            assert f"usermod -aG {named} " in text if named else "usermod" not in text, (language, oct(mode), text)
        set_rights(path, 0, 0, 0o777)
        host.assert_token(token)  # the text of a problem changes only with its code
