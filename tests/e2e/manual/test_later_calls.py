"""Plays the guide's schedules for a job with a due time, and those of kit/jobs_without_due.md, on a clock that jumps
from call to call. The tests in deploy/ run the CronJobs."""

import configparser
import re
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from e2e.manual.loops import replace_once
from kit.clockshim import ClockShim
from kit.readme import WITHOUT_DUE, block_with, guides, text_of, with_example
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


def crontab_in(page: str) -> Schedule:
    ((fields, command),) = re.findall(r"(?m)^    ((?:\S+ ){5}) (/usr/bin/gavelctl .*)", text_of(page))
    return times_of(CronTrigger.from_crontab(fields, "UTC")), command.replace(GAVELCTL, GAVEL).split()


class Host:
    """A sidecar and the program `backup`, on a clock that starts at MIDNIGHT."""

    def __init__(self, start: Callable[..., Sidecar], folder: str, backup: str) -> None:
        self._clock = ClockShim(folder)
        self.set_clock(MIDNIGHT)
        self.pod = start("pod-a", "--http-jobs", "--mode", "efficiency", env=self._clock.env)
        self._backup = Path(folder, "backup")
        self._backup.write_text(backup)
        self._backup.chmod(0o755)
        self.env = {**self._clock.env, "GAVEL_SOCKET": self.pod.socket_path, "PATH": f"{folder}:/usr/bin:/bin",
                    "TZ": "UTC"}

    def set_clock(self, now: datetime) -> None:
        self._clock.step(now.timestamp() - time.time())

    def runs(self) -> list[str]:
        return self._backup.with_suffix(".runs").read_text().splitlines()


# --- With a due time ------------------------------------------------------------------------------

# Fails from 2:00 until noon on the first day.
NIGHTLY = """#!/bin/sh
echo "$(date -u +%dT%R) for $GAVEL_DUE" >>"$0.runs"
[ "$(date -u +%d%H)" -lt 0102 ] || [ "$(date -u +%d%H)" -ge 0112 ]
"""
CALLS = [MIDNIGHT + timedelta(hours=hours, minutes=minutes)
         for hours, minutes in ((1, 40), (1, 50), (2, 0), (2, 10), (23, 50), (25, 50), (26, 0), (26, 10))]


def crontab_line(host: Host, calls: Iterator[None]) -> None:
    times, command = crontab_in(*guides("scheduled-jobs#a-job-that-must-happen"))
    assert set(CALLS) <= set(times)
    results = [run(*command, env=host.env) for _ in calls]
    assert [done.returncode for done in results] == [0, 0, 1, 1, 0, 0, 0, 0]
    assert not any(done.stdout + done.stderr for done in results if done.returncode == 0), "cron would send a mail"


def http_loop(host: Host, calls: Iterator[None]) -> None:
    """Each round of its loop moves the clock to the next call."""
    def settle(token: int, due: str, deadline: float) -> None:
        run("backup", env={**host.env, "GAVEL_DUE": due}).check_returncode()

    code = with_example(block_with("keep_calling", *guides("scheduled-jobs#a-job-that-must-happen")))
    code = replace_once(code, "until_sigterm(nightly.keep_calling)", "nightly.keep_calling(stop)")
    stop = mock.Mock(is_set=lambda: next(calls, True))
    exec(code.replace("4040", str(host.pod.http_port)), {"settle": settle, "stop": stop})


@pytest.mark.parametrize("caller", [crontab_line, http_loop])
def test_a_late_call_repeats_a_failed_night_and_leaves_the_next(caller: Callable[[Host, Iterator[None]], None],
                                                                start: Callable[..., Sidecar], folder: str) -> None:
    host = Host(start, folder, NIGHTLY)
    caller(host, map(host.set_clock, CALLS))
    assert host.runs() == ["01T01:40 for 2029-12-31T02:00:00.000Z",
                           "01T02:00 for 2030-01-01T02:00:00.000Z",
                           "01T02:10 for 2030-01-01T02:00:00.000Z",
                           "01T23:50 for 2030-01-01T02:00:00.000Z",
                           "02T02:00 for 2030-01-02T02:00:00.000Z"]


def test_a_lost_night_is_made_up_by_hand(start: Callable[..., Sidecar], folder: str) -> None:
    host = Host(start, folder, NIGHTLY)
    _, scheduled = crontab_in(*guides("scheduled-jobs#a-job-that-must-happen"))
    (by_hand,) = re.findall(r"(?m)^    gavelctl (.*)", text_of(*guides("scheduled-jobs#make-up-a-lost-night")))
    for hours, command in (26, scheduled), (33, [GAVEL, *by_hand.split()]), (34, scheduled), (50, scheduled):
        host.set_clock(MIDNIGHT + timedelta(hours=hours))
        assert run(*command, env=host.env).returncode == 0
    assert host.runs() == ["02T02:00 for 2030-01-02T02:00:00.000Z",
                           "02T09:00 for 2027-01-07T02:00:00.000Z",
                           "03T02:00 for 2030-01-03T02:00:00.000Z"]


# --- With retries, and no due time ----------------------------------------------------------------


def cron(folder: str, pod: Sidecar) -> Schedule:
    return crontab_in(section("cron"))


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
    host = Host(start, folder, BACKUP)
    times, command = scheduler(folder, host.pod)
    statuses = []
    for due in times[:4] + times[-3:]:  # also the day's last call, and the next day's first two
        host.set_clock(due)
        statuses.append(run(*command, env=host.env).returncode)
    assert statuses == [1, 1, 0, 0, 0, 0, 0]
    assert host.runs() == ["01T02:00", "01T02:10", "01T02:20", "02T02:00"]
