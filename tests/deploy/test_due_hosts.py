"""The guide's crontab line and its systemd timer, each on three hosts with the unit gavel@.service. due_scenes.py has
the faults, and says what is changed in the recipes. The timer's accuracy shrinks with its schedule, from 60 s to 6 s.
Commands before and after each call note it for the test.

A host dies as in a power cut: its network link goes down, and then all its processes are killed.
"""

import re
from abc import abstractmethod
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from deploy.due_scenes import WORK, Scene, Scheduler, cases_of, play, replace_once
from deploy.host import Host, skip_reason
from deploy.machine import output
from kit.cluster import NODE
from kit.daemon import find_program
from kit.readme import guides, prose_of, text_of
from kit.side_by_side import side_by_side
from kit.sidecar import GAVEL, GAVELCTL

pytestmark = [pytest.mark.long, pytest.mark.skipif(skip_reason() is not None, reason=str(skip_reason()))]

# note-call ID [STATUS]
NOTE_CALL = """#!/bin/sh
echo "$(uname -n) $1 $(date +%s.%N) $2" >>/shared/calls
"""
USERS = {"passwd": "root:x:0:0::/:/bin/sh\ngavel:x:900:900::/:/bin/false\napp:x:1000:1000::/:/bin/sh\n",
         "group": "root:x:0:\ngavel:x:900:{members}\napp:x:1000:\n"}


def crontab_line(scene: Scene) -> tuple[str, str]:
    """The schedule and the command."""
    ((schedule, command),) = re.findall(r"(?m)^    ((?:\S+ ){5}) (/usr/bin/gavelctl .*)",
                                        text_of(*guides("scheduled-jobs#a-job-that-must-happen")))
    return schedule, scene.adapt(command)


class Hosts(Scheduler):
    job = "backup"
    unit: str     # the one that schedules
    service: str  # the one in which the calls run
    members = ""  # of the group gavel

    def __init__(self, scene: Scene, more_usr: Path) -> None:
        super().__init__(scene)
        files = {**USERS, "group": USERS["group"].format(members=self.members), **self.files(),
                 "systemd/system/gavel@.service": text_of("deploy/systemd/gavel@.service"),
                 "gavel/billing.env": f"GAVEL_STORE={scene.store.url_with_password}\nGAVEL_ELECTION=billing\n"}
        self.hosts: dict[str, Host] = {}
        with ExitStack() as stack:
            for name in "host-a", "host-b", "host-c":
                host = stack.enter_context(closing(Host(scene.folder / name, more_usr, scene.shared, files)))
                host.connect()
                host.run("systemctl", "start", "gavel@billing")
                self.hosts[name] = host
            self._stack = stack.pop_all()

    @abstractmethod
    def files(self) -> dict[str, str]:
        ...

    def start(self) -> None:
        for host in self.hosts.values():
            host.run("systemctl", "start", self.unit)

    def suspend(self) -> None:
        for host in self.hosts.values():
            host.run("systemctl", "stop", self.unit)

    def kill(self, caller: str) -> None:
        self.hosts[caller].run("systemctl", "kill", "--signal=KILL", self.service)

    def address_of(self, caller: str) -> str:
        return self.hosts[caller].address

    def halt(self, caller: str) -> None:
        self.hosts.pop(caller).close()

    def have_all_called(self, callers: set[str]) -> bool:
        return callers == set(self.hosts)

    def check(self) -> None:
        for host in self.hosts.values():
            assert host.run("systemctl", "show", "--value", "--property=NRestarts", "gavel@billing") == "0\n"

    def close(self) -> None:
        self._stack.close()


class Cron(Hosts):
    """The line is in /etc/crontab, for a user in the group gavel. A kill hits cron too, and systemd restarts it."""

    unit = service = "cron.service"
    members = "app"

    def files(self) -> dict[str, str]:
        schedule, command = crontab_line(self.scene)
        noted = f"note-call $$; {command} >>/shared/output 2>&1; note-call $$ $?"
        return {"crontab": f"{replace_once(schedule, '*/10', '*')} app {noted}\n",
                "pam.d/cron": "".join(f"{kind} required pam_permit.so\n" for kind in ("auth", "account", "session")),
                "systemd/system/cron.service": "[Service]\nExecStartPre=mkdir -p /var/spool/cron/crontabs\n"
                                               "ExecStart=/usr/sbin/cron -f\nKillMode=process\nRestart=on-failure\n"}


class Timer(Hosts):
    unit, service = "backup.timer", "backup.service"

    def files(self) -> dict[str, str]:
        guide = prose_of(*guides("scheduled-jobs#from-cron"))
        (sentences,) = re.findall(r"For a systemd timer, (.*?`ExecStart=`)", guide)
        calendar, *settings, start = re.findall(r"`(.*?)`", sentences)
        service = [*settings, start + crontab_line(self.scene)[1], "User=app", "ExecStartPre=note-call $INVOCATION_ID",
                   "ExecStopPost=note-call $INVOCATION_ID $EXIT_STATUS"]
        return {"systemd/system/backup.timer": f"[Timer]\n{replace_once(calendar, '/10', '/1')}\nAccuracySec=6s\n",
                "systemd/system/backup.service": "\n".join(["[Service]", *service, ""])}


SCHEDULERS = {"cron": Cron, "timer": Timer}


@pytest.fixture(scope="module")
def played(own_network: None, request: pytest.FixtureRequest,
           tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[str]]]:
    folder, more_usr = tmp_path_factory.mktemp("scenes"), tmp_path_factory.mktemp("usr")
    cron = find_program("cron")
    assert cron, "cron is not in PATH"
    output("install", "-D", "--target-directory", more_usr / "bin", GAVEL, GAVELCTL)
    output("install", "-D", cron, more_usr / "sbin/cron")
    for name, script in {"backup": WORK, "note-call": NOTE_CALL}.items():
        (more_usr / "bin" / name).write_text(script)
    output("chmod", "-R", "755", more_usr)
    output("ip", "address", "add", NODE, "dev", "lo")
    yield from side_by_side(
        request, lambda case: play(case, folder, lambda name, scene: SCHEDULERS[name](scene, more_usr)))


@pytest.mark.parametrize("case", cases_of(*SCHEDULERS))
def test_each_due_time_succeeds_once(case: str, played: dict[str, Future[str]]) -> None:
    print(f"\n{played[case].result()}")
