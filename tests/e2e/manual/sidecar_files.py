"""The four files that readers copy from deploy/example, and a program for each.

A program's arguments are the kinds of work that it does side by side (`poll`, `job`, and `lock`, which it takes once),
or `make-up DUE`. Each kind of work keeps reading its order from a file of that name:

    finish   return            work    go on until the deadline, and then return as if all were well
    fail     throw or panic    hang    go on, and ignore the deadline
    exit     call exit(3)      misuse  take a lock with an invalid name

It prints `MILLISECONDS EVENT KIND [TOKEN [DUE]]`. The work's events are begin, end and cancelled. The call for the lock
ends with returned, busy or failed.
"""

import re
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from clients.languages import JAVA, JAVAC, REQUESTED, build, go_env
from e2e.support.crew import PATIENCE_S
from kit.clock import wait_until
from kit.daemon import Daemon
from kit.readme import ROOT
from kit.sidecar import clean_env

EXAMPLE = Path(ROOT, "deploy/example")
PROGRAMS = Path(__file__).with_name("programs")
FILES = {"python": EXAMPLE / "sidecar.py", "node": EXAMPLE / "sidecar.ts", "go": EXAMPLE / "go/sidecar/sidecar.go",
         "java": EXAMPLE / "Sidecar.java"}
LANGUAGES = [language for language in FILES if language in REQUESTED]
KINDS = ("poll", "job", "lock")
# The name and the due time break a URL unless they are encoded.
NAME = "a/b+c%d"
SETTINGS = {"NAME": NAME, "DUE": "2026-01-08 02:00+01:00", "WORK_S": "300", "MAX_TIME_S": "600", "WAIT_S": "300"}
DUE = "2026-01-08T01:00:00.000Z"


def build_program(language: str, folder: Path) -> list[str]:
    """Puts the file beside its program, as a reader does. Returns the command."""
    (folder / "sidecar").mkdir(parents=True)
    shutil.copy(FILES[language], folder / "sidecar" if language == "go" else folder)
    main = shutil.copy(next(PROGRAMS.glob(f"[Mm]ain{FILES[language].suffix}")), folder)
    if language == "go":
        (folder / "go.mod").write_text("module billing\n\ngo 1.19\n")
        build(language, ["go", "build"], cwd=folder, env=go_env())
        return [f"{folder}/billing"]
    if language == "java":
        build(language, [*JAVAC, "-Xlint:all", "-Werror", "Main.java", "Sidecar.java"], cwd=folder)
        return [*JAVA, "-cp", str(folder), "Main"]
    return [sys.executable, "-BS", main] if language == "python" else ["node", main]


class Event(NamedTuple):
    time: float  # in seconds, like time.time()
    token: int
    due: str


class Program(Daemon):
    def __init__(self, command: Sequence[str], folder: Path, port: int, orders: Mapping[str, str],
                 settings: Mapping[str, str]) -> None:
        self._folder = Path(tempfile.mkdtemp(dir=folder))
        self.order(**{**dict.fromkeys(KINDS, "finish"), **orders})
        super().__init__(list(command), f"{self._folder}/log", cwd=self._folder,
                         env=clean_env({"GAVEL_HTTP": f"localhost:{port}", **SETTINGS, **settings}))

    def order(self, **orders: str) -> None:
        for kind, order in orders.items():
            (self._folder / "next").write_text(order)
            (self._folder / "next").rename(self._folder / kind)

    def events(self, event: str, kind: str) -> list[Event]:
        return [Event(float(time) / 1000, int(token or 0), due) for time, token, due in
                re.findall(rf"(\d[\d.E]+) {event} {kind} ?(\d*) ?(\S*)\n", self.log())]

    def wait_for(self, event: str, kind: str, since: float = 0, timeout_s: float = PATIENCE_S) -> Event:
        found: list[Event] = wait_until(lambda: [one for one in self.events(event, kind) if one.time > since],
                                        timeout_s, f"{event} {kind}", poll=0.1)
        return found[0]

    def status(self) -> int:
        """Waits for its end. Java's status after SIGTERM counts as 0."""
        wait_until(lambda: not self.running, PATIENCE_S, "the program ends", poll=0.1)
        return 0 if self.process.returncode == 143 else self.process.returncode
