"""The loops that readers copy, and two replicas that run one of them.

A loop's work prints `write with TOKEN`. It fails while there is no folder `ready` in the current directory.
"""

import re
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from e2e.support.crew import PATIENCE_S
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.daemon import Daemon
from kit.readme import ROOT, block_with, guides, text_of
from kit.sidecar import GAVELCTL, Sidecar, clean_env

OUTAGE_S = 14
RESUMES_WITHIN_S = 5
# Replaces print(). With WARM_UP_S, the work also fails for that long under each new token. With CRASHES, it ends
# the process.
WORK = """
import os, sys, time
first_used = {}
def print(text, token, **_):
    if os.getenv("CRASHES"):
        os._exit(1)
    os.listdir("ready")
    now = time.monotonic()
    if now - first_used.setdefault(token, now) < float(os.getenv("WARM_UP_S", "0")):
        raise OSError("still warming up")
    os.write(1, f"{text} {token}\\n".encode())
"""
# What gunicorn does with its configuration, in one worker.
GUNICORN = """
import types
sys.modules["app"] = types.SimpleNamespace(send_reminders=lambda token: print("write with", token))
worker = types.SimpleNamespace()
post_worker_init(worker)
worker.gavel_thread.join()
"""


class Loop(NamedTuple):
    command: list[str]
    attaches: bool
    sends_failing: bool


def replace_once(text: str, old: str, new: str) -> str:
    assert text.count(old) == 1, f"{old} in:\n{text}"
    return text.replace(old, new)


def python(code: str) -> list[str]:
    code = code.replace('"localhost:4040"', 'os.environ["GAVEL_HTTP"]')
    assert "4040" not in code, code
    return [sys.executable, "-Bc", WORK + code]


def printed_loops() -> dict[str, Loop]:
    client = block_with("gavel.run(work)", *guides("clients"))
    reporting = text_of("deploy/example/report_failures.py")
    gunicorn = text_of("deploy/example/gunicorn_client.py") + GUNICORN
    return {"readme": Loop(python(block_with("while True:", "README.md")), attaches=False, sends_failing=True),
            "client": Loop(python(client), attaches=True, sends_failing=False),
            "client-reporting": Loop(python(reporting), attaches=True, sends_failing=True),
            "gunicorn": Loop(python(gunicorn), attaches=True, sends_failing=False)}


class Pair:
    """Replicas with the default times. The first one that is added leads. `folder` also names the election."""

    def __init__(self, folder: Path, store: str, closing: Closing, command: list[str]) -> None:
        self._folder, self._store, self._closing, self._command = folder, store, closing, command
        self._applications: list[Daemon] = []
        self._pods: list[Sidecar] = []
        (folder / "ready").mkdir(parents=True)

    def add(self, options: Sequence[str], has_application: bool = True, **env: str) -> Sidecar:
        name = "ab"[len(self._pods)]
        pod: Sidecar = self._closing(Sidecar(self._folder, self._store, name, [self._folder.name], options))
        self._pods.append(pod)
        if has_application:
            env = clean_env({"GAVEL_HTTP": f"localhost:{pod.http_port}", "GAVEL_SOCKET": pod.socket_path,
                             "GAVELCTL": GAVELCTL,
                             "PYTHONPATH": f"{ROOT}/sidecar/clients/python", **env})
            self._applications.append(self._closing(
                Daemon(self._command, f"{self._folder}/{name}.log", cwd=self._folder, env=env)))
        if name == "a":
            wait_until(pod.leads, PATIENCE_S, "the first replica leads", poll=0.2)
        return pod

    def restart_ended_applications(self) -> None:
        for application in self._applications:
            application.start()

    def tokens(self) -> list[str]:
        """One for each write so far."""
        return [token for application in self._applications
                for token in re.findall(r"^write with (\d+)$", application.log(), re.MULTILINE)]

    def seconds_until_work(self, timeout_s: float = PATIENCE_S, writes: int = 1) -> float:
        began_ns, before = boottime_ns(), len(self.tokens())
        wait_until(lambda: len(self.tokens()) >= before + writes, timeout_s, f"{self._folder.name} works", poll=0.1)
        return (boottime_ns() - began_ns) / S

    def settle(self) -> None:
        """A leader gives way only to a standby whose application has been asking for some time."""
        self.seconds_until_work(writes=15)

    def outage(self, seconds: float) -> float:
        """The work fails on both replicas. Returns how long it then takes to resume."""
        self.settle()
        (self._folder / "ready").rename(self._folder / "away")
        time.sleep(3)  # a write may be under way, and a busy host may hold it up
        writes = len(self.tokens())
        time.sleep(seconds - 3)
        assert len(self.tokens()) == writes, "the outage did not stop the work"
        (self._folder / "away").rename(self._folder / "ready")
        return self.seconds_until_work()
