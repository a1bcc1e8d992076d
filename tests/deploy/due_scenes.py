"""The faults that a job with --due must get through, whichever scheduler calls it.

Time forces these changes to the guide's recipes:

- A schedule of every ten minutes becomes one of every minute.
- 02:00 becomes a time of day that suits the scene.
- For the late resume, the period is four minutes instead of a day.
"""

import itertools
import json
import os
import re
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

from deploy.node_store import NodeStore
from kit.clock import wait_until
from kit.readme import block_with, guides, text_of
from kit.sidecar import GAVEL, run

PATIENCE_S = 360
DAY_S = 86400
# These faults need a first run before a due time passes. Each has its period, and the seconds until that due time.
SCHEDULES = {"late-resume": (240, 180), "lost-night": (DAY_S, 240)}
RUNS_KEPT = 5
OUTAGE_S = 100  # longer than a run's lease

# The first run lasts until the test sends its exit status, even after a stop signal. The others succeed at once,
# unless the file `broken-DUE` exists.
WORK = """#!/usr/bin/dash
trap '' TERM INT
read -r host </proc/sys/kernel/hostname
note() { echo "$1 $host $GAVEL_TOKEN ${GAVEL_DUE:-none} $(date +%s.%N)" >>/shared/events; }
[ -s /shared/events ] || is_first=1
note start
[ -z "$is_first" ] || read -r status </shared/status
[ ! -e "/shared/broken-$GAVEL_DUE" ] || status=1
[ "${status:-0}" = 0 ] || { note fail; exit "$status"; }
note succeed
"""

# Comes before the guide's loop. It has the work, and notes the calls.
APPLICATION = """
import socket, subprocess, time, uuid
import sidecar

def settle(token, due, deadline):
    subprocess.run(["/usr/bin/dash", "/shared/work"], env={"GAVEL_TOKEN": str(token), "GAVEL_DUE": due}, check=True)

def note(call, *status):
    with open("/shared/calls", "a") as calls:
        print(socket.gethostname(), call, time.time(), *status, file=calls)

def noted(*arguments, run_once=sidecar.run_once, **options):
    call, status = uuid.uuid4(), 1
    note(call)
    try:
        ran = run_once(*arguments, **options)
        status = 0
        return ran
    finally:
        note(call, status)

sidecar.run_once = noted
"""


class Event(NamedTuple):
    what: str
    caller: str
    token: int
    due: str
    at: float


class Call(NamedTuple):
    """One that has ended."""
    caller: str
    began: float
    status: str  # systemd gives the name of a signal


def replace_once(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, f"the guide's recipe should have {old!r} once:\n{text}"
    return text.replace(old, new)


def format_due(due: int) -> str:
    return time.strftime("%FT%T.000Z", time.gmtime(due))


def unplug(address: str) -> None:
    """Pulls the cable of a pod or host, so that not even its kernel can answer the store."""
    (route,) = json.loads(subprocess.check_output(["ip", "-json", "route", "get", address]))
    subprocess.run(["ip", "link", "set", route["dev"], "down"], check=True)


class Scene:
    """A store, the job's due times, and the folder that the callers have as /shared."""

    def __init__(self, name: str, folder: Path, store: NodeStore, period_s: int, due: int) -> None:
        """`due` is any one of the due times, at a whole minute."""
        self.name, self.folder, self.store, self.period_s, self.due = name, folder, store, period_s, due
        self.time_of_day = time.strftime("%H:%M", time.gmtime(due))
        self.shared = folder / "shared"
        self.shared.mkdir(parents=True)
        os.mkfifo(self.shared / "status")
        for file in "events", "calls", "output":
            (self.shared / file).touch()
        for path in self.shared.iterdir():
            path.chmod(0o666)

    def adapt(self, recipe: str) -> str:
        period = "1d" if self.period_s == DAY_S else f"{self.period_s}s"
        return replace_once(replace_once(recipe, "1d", period), "02:00", self.time_of_day)

    def write_program(self) -> None:
        """The guide's loop over HTTP becomes /shared/main.py."""
        loop = self.adapt(block_with("keep_calling", *guides("scheduled-jobs#a-job-that-must-happen")))
        files = {"main.py": APPLICATION + loop, "sidecar.py": text_of("deploy/example/sidecar.py"), "work": WORK}
        for name, text in files.items():
            (self.shared / name).write_text(text)

    def notes(self, file: str) -> list[list[str]]:
        return [line.split() for line in re.findall(".*\n", (self.shared / file).read_text())]

    def events(self, what: str = "") -> list[Event]:
        return [Event(word, caller, int(token), due, float(at)) for word, caller, token, due, at in self.notes("events")
                if what in ("", word)]

    def wait(self, condition: Callable[[], Any], what: str) -> Any:
        return wait_until(condition, PATIENCE_S, f"{self.name}: {what}; see {self.folder}", poll=1)

    def end_first_run(self, status: int) -> None:
        def send() -> bool:
            try:
                fifo = os.open(self.shared / "status", os.O_WRONLY | os.O_NONBLOCK)
            except OSError:  # it has no reader yet
                return False
            os.write(fifo, f"{status}\n".encode())
            os.close(fifo)
            return True
        self.wait(send, "the first run reads its status")
        self.wait(lambda: self.events()[1:], "the first run ends")


class Scheduler(ABC):
    """Deploys one of the guide's recipes, with WORK as its work. A caller is the name of a pod or host."""

    job: str
    namespace = "default"

    def __init__(self, scene: Scene) -> None:
        self.scene = scene

    @abstractmethod
    def start(self) -> None:
        """Also after suspend()."""

    @abstractmethod
    def suspend(self) -> None:
        """Returns when no more calls can begin."""

    @abstractmethod
    def kill(self, caller: str) -> None:
        """Sends SIGKILL to the call and its work."""

    @abstractmethod
    def address_of(self, caller: str) -> str:
        ...

    @abstractmethod
    def halt(self, caller: str) -> None:
        """Stops all that runs on the caller's node, for good."""

    @abstractmethod
    def have_all_called(self, callers: set[str]) -> bool:
        """Whether these are all the live callers."""

    @abstractmethod
    def check(self) -> None:
        """The scheduler's own checks, at the end of a scene."""

    @abstractmethod
    def close(self) -> None:
        ...

    def calls(self) -> list[Call]:
        """/shared/calls has a line `CALLER ID TIME` when a call begins, and `CALLER ID TIME STATUS` when it ends."""
        began, ended = {}, []
        for caller, call, at, *status in self.scene.notes("calls"):
            if status:
                ended.append(Call(caller, began[caller, call], status[0]))
            else:
                began[caller, call] = float(at)
        return ended


class Run(NamedTuple):
    """What is expected of a run."""
    due: int
    events: str  # which its work has noted
    state: str   # in gavel's history


def killed(scene: Scene, scheduler: Scheduler, first: Event) -> list[Run]:
    scheduler.kill(first.caller)
    return [Run(scene.due, "start", "interrupted"), Run(scene.due, "start succeed", "succeeded")]


def dead_node(scene: Scene, scheduler: Scheduler, first: Event) -> list[Run]:
    address = scheduler.address_of(first.caller)
    unplug(address)
    scheduler.halt(first.caller)
    connections = ["ss", "-Htn", "state", "established", "dst", address, "sport", f"{scene.store.server.port}"]
    assert subprocess.check_output(connections), "the dead node has closed its connections"
    return [Run(scene.due, "start", "interrupted"), Run(scene.due, "start succeed", "succeeded")]


def failure_in_outage(scene: Scene, scheduler: Scheduler, first: Event) -> list[Run]:
    """The work fails in it, as if it used the same server. The store is away until a later call has given up."""
    with scene.store.outage():
        since = time.time()
        scene.end_first_run(1)
        calls = scene.wait(lambda: [call for call in scheduler.calls() if call.began > since], "a call gives up")
        assert all(call.status != "0" for call in calls) and len(scene.events("start")) == 1, calls
    return [Run(scene.due, "start fail", "failed|interrupted"), Run(scene.due, "start succeed", "succeeded")]


def success_in_outage(scene: Scene, scheduler: Scheduler, first: Event) -> list[Run]:
    """The work succeeds in it, so it must not be repeated."""
    with scene.store.outage():
        scene.end_first_run(0)
        time.sleep(OUTAGE_S)
    return [Run(scene.due, "start succeed", "succeeded")]


def late_resume(scene: Scene, scheduler: Scheduler, first: Event) -> list[Run]:
    """The scheduler misses a due time, and calls again three quarters of a period after it."""
    scene.end_first_run(0)
    scene.wait(lambda: any(call.caller == first.caller for call in scheduler.calls()), "the first call ends")
    scheduler.suspend()
    since = time.time()
    missed = next(due for due in itertools.count(scene.due, scene.period_s) if due > since)
    time.sleep(missed + scene.period_s * 3 / 4 - 5 - since)  # cron calls only at whole minutes
    before = scene.events("start")
    scheduler.start()
    late = scene.wait(lambda: scene.events("start")[len(before):], "the late run starts")[0]
    print(f"\n{scene.name}: the late run started {(late.at - missed) / scene.period_s:.0%} of a period late")
    # On a slow machine, the first run may be for a later due time than planned, or be followed by another.
    earlier = [due for due in range(scene.due - scene.period_s, missed, scene.period_s)
               if format_due(due) in {event.due for event in before}]
    return [Run(due, "start succeed", "succeeded") for due in (*earlier, missed, missed + scene.period_s)]


Faults = dict[str, Callable[[Scene, Any, Event], list[Run]]]  # some need a certain kind of scheduler
FAULTS: Faults = {"killed": killed, "dead-node": dead_node, "failure-in-outage": failure_in_outage,
                  "success-in-outage": success_in_outage, "late-resume": late_resume}


def cases_of(*schedulers: str, faults: Faults = FAULTS) -> list[str]:
    return [f"{name}-{fault}-{store}" for name in schedulers for fault in faults for store in ("redis", "postgres")]


def wait_for_later_calls(scene: Scene, scheduler: Scheduler, since: float) -> None:
    """Until each caller has made another call that has ended well."""
    def all_have_called() -> bool:
        return scheduler.have_all_called({call.caller for call in scheduler.calls()
                                          if call.began > since and call.status == "0"})
    scene.wait(all_have_called, "all call again after the success")


def check_runs(scene: Scene, scheduler: Scheduler, expected: list[Run]) -> None:
    noted = [(event.what, event.due) for event in scene.events()]
    wanted = [(what, format_due(each.due)) for each in expected for what in each.events.split()]
    assert noted == wanted, f"the work noted {noted} instead of {wanted}"
    tokens = [event.token for event in scene.events("start")]
    assert tokens == sorted(set(tokens)), tokens
    shown = run(GAVEL, "jobs", "--runs", scheduler.job, "--json", "--store", scene.store.server.url,
                "--namespace", scheduler.namespace, "--election", "billing")
    history = json.loads(shown.stdout)["runs"][::-1]
    assert [entry["token"] for entry in history] == tokens[-RUNS_KEPT:], history
    assert all(re.fullmatch(each.state, entry["state"]) for each, entry in zip(expected[-RUNS_KEPT:], history)), history


def play(case: str, folder: Path, deploy: Callable[[str, Scene], Scheduler], faults: Faults = FAULTS) -> str:
    """`deploy` gets the first word of the case. Returns a summary, whose time counts from the end of the fault."""
    name, *words, kind = case.split("-")
    fault = "-".join(words)
    with closing(NodeStore(kind)) as store:
        period_s, due_in_s = SCHEDULES.get(fault, (DAY_S, -3600))
        scene = Scene(case, folder / case, store, period_s, int(time.time()) // 60 * 60 + due_in_s)
        with closing(deploy(name, scene)) as scheduler:
            scheduler.start()
            first = scene.wait(scene.events, "the first run starts")[0]
            expected = faults[fault](scene, scheduler, first)
            since = time.time()
            count = sum(each.state == "succeeded" for each in expected)
            success = scene.wait(lambda: scene.events("succeed")[count - 1:], "the last success")[0]
            wait_for_later_calls(scene, scheduler, max(success.at, since))
            check_runs(scene, scheduler, expected)
            scheduler.check()
            return f"{case}: {len(scheduler.calls())} calls, last success at {success.at - since:+.0f} s"
