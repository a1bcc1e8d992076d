"""Plays the schedules for a job with retries and no due time, on a clock that jumps from call to call.
deploy/test_job_retries.py runs the CronJob."""

import configparser
import re
import shutil
import sys
import time
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from kit.clockshim import ClockShim
from kit.readme import WITHOUT_DUE, block_with, text_of, with_example
from kit.sidecar import GAVEL, Sidecar, run

CronTrigger = pytest.importorskip("apscheduler.triggers.cron").CronTrigger

MIDNIGHT = datetime(2030, 1, 1, tzinfo=timezone.utc)
END = MIDNIGHT + timedelta(days=1, hours=2, minutes=15)
GAVELCTL = "/usr/bin/gavelctl"  # it is static, so the clock's shim works only on gavel, which has the same commands
# Fails twice.
BACKUP = """#!/bin/sh
date -u +%dT%R >>"$0.runs"
[ "$(wc -l <"$0.runs")" -gt 2 ]
"""
Schedule = tuple[list[datetime], list[str]]  # the times of the calls until END, and their command


def section(name: str) -> str:
    return f"{WITHOUT_DUE}#later-calls-from-{name}"


def times_of(trigger: Any) -> list[datetime]:
    times = [MIDNIGHT]
    while (due := trigger.get_next_fire_time(None, times[-1] + timedelta(seconds=1))) < END:
        times.append(due)
    return times[1:]


def cron(folder: str, pod: Sidecar) -> Schedule:
    ((fields, command),) = re.findall(r"(?m)^    ((?:\S+ ){5}) (/usr/bin/gavelctl .*)", text_of(section("cron")))
    return times_of(CronTrigger.from_crontab(fields, "UTC")), command.replace(GAVELCTL, GAVEL).split()


def systemd(folder: str, pod: Sidecar) -> Schedule:
    if not shutil.which("systemd-analyze"):
        pytest.skip("systemd is not installed")
    units = configparser.ConfigParser()
    for kind in "Timer", "Service":
        text = block_with(f"[{kind}]", section("systemd")).replace(GAVELCTL, GAVEL)
        Path(folder, f"backup.{kind.lower()}").write_text(text)
        units.read_string(text)
    verified = run("systemd-analyze", "verify", f"{folder}/backup.timer", f"{folder}/backup.service")
    assert verified.returncode == 0 and "backup" not in verified.stderr, verified.stderr
    shown = run("systemd-analyze", "calendar", "--iterations=200", f"--base-time=@{MIDNIGHT.timestamp():.0f}",
                units["Timer"]["OnCalendar"], env={"TZ": "UTC"}).stdout
    times = [datetime.fromisoformat(f"{found}+00:00") for found in re.findall(r"(\S+ \S+) UTC", shown)]
    return [due for due in times if due < END], units["Service"]["ExecStart"].split()


def application(folder: str, pod: Sidecar) -> Schedule:
    """Takes the task from the example's scheduler, and calls it in a new process each time."""
    code = with_example(block_with("apscheduler", section("your-application"))).replace("4040", str(pod.http_port))
    names: dict[str, Any] = {"backup": print}
    with mock.patch("apscheduler.schedulers.background.BackgroundScheduler") as scheduler:
        exec(code, names)
    (_, _), fields = scheduler().add_job.call_args
    (name, once_per, ttl, _), options = fields.pop("args"), fields.pop("kwargs")
    call = f"run_once({name!r}, {once_per!r}, {ttl!r}, lambda _: os.system('backup') and exit(1), **{options!r})"
    function = text_of("deploy/example/sidecar.py").replace("4040", str(pod.http_port))
    return times_of(CronTrigger(**fields, timezone="UTC")), [sys.executable, "-c", function + call]


@pytest.mark.parametrize("scheduler", [cron, systemd, application])
def test_a_failed_run_is_repeated_until_it_succeeds(scheduler: Callable[[str, Sidecar], Schedule],
                                                    start: Callable[..., Sidecar], folder: str) -> None:
    clock = ClockShim(folder)
    clock.step(MIDNIGHT.timestamp() - time.time())
    pod = start("pod-a", "--http-jobs", "--mode", "efficiency", env=clock.env)
    Path(folder, "backup").write_text(BACKUP)
    Path(folder, "backup").chmod(0o755)
    env = {**clock.env, "GAVEL_SOCKET": pod.socket_path, "PATH": f"{folder}:/usr/bin:/bin"}
    times, command = scheduler(folder, pod)
    statuses = []
    for due in times[:4] + times[-3:]:  # also the day's last call, and the next day's first two
        clock.step(due.timestamp() - time.time())
        statuses.append(run(*command, env=env).returncode)
    assert statuses == [1, 1, 0, 0, 0, 0, 0]
    assert Path(folder, "backup.runs").read_text().split() == ["01T02:00", "01T02:10", "01T02:20", "02T02:00"]
