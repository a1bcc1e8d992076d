"""Pretended hosts, on which the tests run the examples of the manual.

Only --long uses the default settings. Otherwise leases are shorter, and nobody waits for an older holder.
"""

import contextlib
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.daemon import Daemon
from kit.readme import Block, assert_prints
from kit.sidecar import BIN, LONG, clean_env
from kit.violation import TooSlow

STORE = "redis://redis.example.com"
SETTINGS = {} if LONG else {"GAVEL_TTL": "4s", "GAVEL_MODE": "efficiency"}
PATIENCE = 90
# The reader's programs. Each notes its events in one file, as "EVENT HOST [DETAIL]".
WORKER = """trap 'note stop "$1"; exit' TERM
note start "${1:-$GAVEL_TOKEN}"
sleep 1000 & wait"""
PROGRAMS = {
    "note": 'echo "$1 $HOST $2" >>events', "hostname": "echo 127.0.0.1", "worker": WORKER, "consume": WORKER,
    "server": "note serve", "migrate": "[ ! -e broken ] || exit 7; note start; sleep 0.3; note stop",
    "call": 'note start "$(date +%s.%N)"; while [ -e slow ]; do sleep 0.1; done; note stop'}


def family(pid: int) -> list[int]:
    found = [pid]
    with contextlib.suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            found += family(int(child))
    return found


class Shell(Daemon):
    def send(self, number: int) -> None:
        for pid in family(self.process.pid) if self.running else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def status(self) -> int:
        return self.process.wait(PATIENCE)

    def close(self) -> None:
        """As if the host had crashed: no process gets to react to the end of another."""
        self.send(signal.SIGSTOP)
        self.send(signal.SIGKILL)
        self.process.wait()


class Hosts:
    def __init__(self, folder: str, store: str, closing: Closing) -> None:
        self.folder, self._store, self._closing = Path(folder), store, closing
        self._shells = 0
        (self.folder / "events").touch()
        for name, text in PROGRAMS.items():
            self.add_program(name, text)

    def add_program(self, name: str, script: str) -> None:
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def start(self, host: str, text: str, **env: str) -> Shell:
        self._shells += 1
        home = self.folder / host
        home.mkdir(exist_ok=True)
        env = {"HOST": host, "GAVEL_IDENTITY": host, "RUNTIME_DIRECTORY": str(home), "TMPDIR": str(home),
               "GAVEL_HTTP": "off", "GAVEL_HEALTH": "off", "PATH": f"{self.folder}:{BIN}:{os.environ['PATH']}",
               **SETTINGS, **env}
        return self._closing(Shell(["bash", "-ec", text.replace(STORE, self._store)],
                                   f"{self.folder}/{self._shells}.log", cwd=self.folder, env=clean_env(env)))

    def run(self, text: str) -> str:
        """What an operator sees on another machine, without the progress on stderr."""
        shell = self.start("laptop", f"exec >output\n{text}")
        assert shell.status() == 0, shell.log()
        return (self.folder / "output").read_text()

    def wait_prints(self, block: Block) -> None:
        """Members and history are up to date only a moment after an event."""
        deadline = boottime_ns() + PATIENCE * S
        while True:
            try:
                return assert_prints(block.output, self.run(block.text))
            except AssertionError:
                if boottime_ns() > deadline:
                    raise
            time.sleep(0.3)

    def events(self, *names: str) -> list[list[str]]:
        lines = [line.split() for line in (self.folder / "events").read_text().splitlines()]
        return [line for line in lines if not names or line[0] in names]

    def story(self) -> list[str]:
        return [" ".join(line[:2]) for line in self.events()]

    def wait(self, condition: Callable[[], object]) -> None:
        try:
            wait_until(condition, PATIENCE, poll=0.1)
        except TooSlow:
            logs = "".join(path.read_text()[-1500:] for path in self.folder.glob("*.log"))
            raise TooSlow(f"{self.events()}\n{logs}") from None

    def wait_for(self, event: str) -> None:
        self.wait(lambda: self.story()[-1:] == [event])
