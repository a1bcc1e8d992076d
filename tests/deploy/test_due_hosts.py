"""The guide's crontab line and its systemd timer, each on three hosts with the unit gavel@.service. due_scenes.py has
the faults, and says what is changed in the recipes. The timer's accuracy shrinks with its schedule, from 60 s to 6 s.
Commands before and after each call note it for the test.

A host dies as in a power cut: its network link goes down, and then all its processes are killed.

The faults in STOPS are orderly: a host shuts down, or its sidecar is restarted. They also hit hosts on which pm2 runs
the sidecar and the guide's loop over HTTP, with the manual's configuration but the default --drain.
"""

import re
import shutil
import time
from abc import abstractmethod
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing
from datetime import datetime
from pathlib import Path

import pytest

from deploy.due_scenes import FAULTS, WORK, Event, Faults, Run, Scene, Scheduler, cases_of, play, replace_once
from deploy.host import Host, skip_reason
from deploy.machine import output
from kit.cluster import NODE
from kit.daemon import find_program
from kit.readme import block_with, guides, prose_of, text_of
from kit.side_by_side import side_by_side
from kit.sidecar import GAVEL, GAVELCTL
from kit.violation import in_time

pytestmark = [pytest.mark.long, pytest.mark.skipif(skip_reason() is not None, reason=str(skip_reason()))]

# note-call ID [STATUS]
NOTE_CALL = """#!/bin/sh
echo "$(uname -n) $1 $(date +%s.%N) $2" >>/shared/calls
"""
USERS = {"passwd": "root:x:0:0::/:/bin/sh\ngavel:x:900:900::/:/bin/false\napp:x:1000:1000::/:/bin/sh\n",
         "group": "root:x:0:\ngavel:x:900:{members}\napp:x:1000:\n"}
DRAIN_S = 10  # the default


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
                self.start_sidecar(host)
                self.hosts[name] = host
            self._stack = stack.pop_all()

    @abstractmethod
    def files(self) -> dict[str, str]:
        ...

    def start_sidecar(self, host: Host) -> None:
        host.run("systemctl", "start", "gavel@billing")

    def restart_sidecar(self, host: Host) -> None:
        host.run("systemctl", "restart", "gavel@billing")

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
        calendar, *settings, start = re.findall(r"`(\w+=.*?)`", sentences)
        order = [setting for setting in settings if setting.startswith("After=")]
        settings = [setting for setting in settings if setting not in order]
        service = [*settings, start + crontab_line(self.scene)[1], "User=app", "ExecStartPre=note-call $INVOCATION_ID",
                   "ExecStopPost=note-call $INVOCATION_ID $EXIT_STATUS"]
        return {"systemd/system/backup.timer": f"[Timer]\n{replace_once(calendar, '/10', '/1')}\nAccuracySec=6s\n",
                "systemd/system/backup.service": "\n".join(["[Unit]", *order, "[Service]", *service, ""])}


class Pm2(Hosts):
    """The unit stops pm2 as the one from `pm2 startup` does. pm2 then sends SIGINT to both programs."""

    job = "settle"
    unit = service = "pm2.service"
    environment = ["HOME=/root", "PM2_HOME=/var/log/pm2", "PM2_DISABLE_VERSION_CHECK=1"]
    stop = "ExecStop=pm2 kill"

    def files(self) -> dict[str, str]:
        self.scene.write_program()
        config = block_with("kill_timeout", *guides("install#pm2-or-supervisord"))
        for old, new in {"--drain 5m": f"--drain {DRAIN_S}s", "main.ts": "/shared/main.py", "node": "python3"}.items():
            config = replace_once(config, old, new)
        service = [
            "[Service]", "Type=forking", "PIDFile=/var/log/pm2/pm2.pid", "TimeoutStartSec=5min",
            f"Environment={' '.join(self.environment)}",
            "ExecStartPre=install -D /dev/null /var/log/pm2/touch",  # or pm2 reports its first start to its makers
            "ExecStart=pm2 start /etc/billing.config.js", self.stop, ""]
        return {"systemd/system/pm2.service": "\n".join(service), "billing.config.js": config,
                "gavel/url": self.scene.store.url_with_password, "hosts": "127.0.0.1 localhost\n"}

    def start_sidecar(self, host: Host) -> None:
        """pm2 starts it."""

    def restart_sidecar(self, host: Host) -> None:
        host.run("env", *self.environment, "pm2", "restart", "gavel")


class Pm2ByHand(Pm2):
    """All processes get SIGTERM at once, and then pm2 adds its SIGINT."""

    stop = ""


def shutdown(scene: Scene, hosts: Hosts, first: Event) -> list[Run]:
    """The run ends near the end of the drain."""
    host = hosts.hosts.pop(first.caller)
    began = time.monotonic()
    host.begin_shutdown()
    time.sleep(DRAIN_S - 3)
    scene.end_first_run(0)
    scene.wait(lambda: not host.is_up, "the host is off")
    print(f"\n{scene.name}: the shutdown took {time.monotonic() - began:.1f} s")
    return [Run(scene.due, "start succeed", "succeeded")]


def logged_at(host: Host, event: str) -> float:
    """The sidecar must have logged this event once. So it fails if the supervisor has killed the sidecar."""
    log = "".join(path.read_text() for path in host.logs.rglob("gavel*.log"))
    (at,) = re.findall(rf'"time":"([^"]+)","level":"info","event":"{event}"', log)
    return datetime.fromisoformat(at).timestamp()


def restart(scene: Scene, hosts: Hosts, first: Event) -> list[Run]:
    """The run goes on until another host has found it alive."""
    host = hosts.hosts[first.caller]
    hosts.restart_sidecar(host)
    restarted = time.time()
    took_s = logged_at(host, "stopped") - logged_at(host, "draining")
    print(f"\n{scene.name}: the sidecar took {took_s:.2f} s to stop")
    in_time(took_s < DRAIN_S + 1, took_s)
    scene.wait(lambda: [call for call in hosts.calls() if call.began > restarted and call.caller != first.caller],
               "another host's call ends")
    scene.end_first_run(0)
    return [Run(scene.due, "start succeed", "succeeded")]


SCHEDULERS = {"cron": Cron, "timer": Timer, "pm2": Pm2, "pm2_by_hand": Pm2ByHand}
STOPS: Faults = {"shutdown": shutdown, "restart": restart}
PM2 = find_program("pm2")
WITH_PM2 = [pytest.param(case, marks=pytest.mark.skipif(not PM2, reason="pm2 is not in PATH"))
            for case in cases_of("pm2", faults=STOPS) + cases_of("pm2_by_hand", faults={"shutdown": shutdown})]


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
    if PM2:
        modules = next(path for path in Path(PM2).resolve().parents if path.name == "node_modules")
        shutil.copytree(modules, more_usr / "lib/pm2/node_modules", symlinks=True)
        (more_usr / "bin/pm2").symlink_to("../lib/pm2/node_modules/pm2/bin/pm2")
    output("chmod", "-R", "755", more_usr)
    output("ip", "address", "add", NODE, "dev", "lo")
    yield from side_by_side(request, lambda case: play(
        case, folder, lambda name, scene: SCHEDULERS[name](scene, more_usr), FAULTS | STOPS))


@pytest.mark.parametrize("case", cases_of("cron", "timer", faults=FAULTS | STOPS) + WITH_PM2)
def test_each_due_time_succeeds_once(case: str, played: dict[str, Future[str]]) -> None:
    print(f"\n{played[case].result()}")
