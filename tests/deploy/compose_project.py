"""A Compose project on a private engine. Its containers' logs show who works."""

import re
import time
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from kit.clock import wait_until
from kit.docker import Engine
from kit.violation import Violation, in_time

RESUME_S = 60
# A write that the database has refused counts too, because the replica was at work.
WORK = re.compile(r"([\w-]+) +\| (\S+Z) .*(?:write with|(?:wrote|charged invoice|was refused:) .* token) (\d+)")


class Work(NamedTuple):
    time: float
    container: str  # without the project's name
    token: int

    @property
    def replica(self) -> str:
        return self.container.split("-")[1]


class Project:
    def __init__(self, engine: Engine, file: Path) -> None:
        self.engine, self.file = engine, file
        self.frozen_tokens: list[int] = []

    def compose(self, arguments: str) -> str:
        return self.engine.sh(f"docker compose -f {self.file} {arguments}")

    def crash(self, service: str) -> None:
        self.engine.crash(self.compose(f"ps -q {service}"))

    def work(self, since: float = 0) -> list[Work]:
        """Fails if two replicas have ever worked at once."""
        log = self.compose("logs --no-color --timestamps")
        work = sorted(Work(datetime.fromisoformat(stamp).timestamp(), container, int(token))
                      for container, stamp, token in WORK.findall(log))
        for token in self.frozen_tokens:  # a leader that froze between its check and its write ends that one write late
            for last in [piece for piece in work if piece.token == token][-1:]:
                work.remove(last)
        for one, following in zip(work, work[1:]):
            if following.token < one.token or following.token == one.token and following.container != one.container:
                raise Violation(f"two worked at once: {one}, then {following}")
        return [piece for piece in work if piece.time > since]

    def worker(self, above: int = 0) -> Work:
        """Waits for three new pieces of work with a greater token, and returns the first."""
        now = time.time()

        def steady() -> Work | None:
            work = [piece for piece in self.work(now) if piece.token > above]
            latest = [piece for piece in work if piece.token == work[-1].token]
            return latest[0] if len(latest) >= 3 else None
        found: Work = wait_until(steady, RESUME_S + 10, "a replica works", poll=1)
        return found

    def resumes(self, event: str, since: float, above: int = 0) -> Work:
        work = self.worker(above)
        print(f"\n{self.file.parent.name}, {event}: {work.container} works after {work.time - since:.0f} s", end="")
        in_time(work.time - since < RESUME_S, event)
        return work

    def wait_until_all_run(self) -> None:
        wait_until(lambda: set(self.compose("ps --all --format {{.State}}").split()) == {"running"}, RESUME_S,
                   "all containers run", poll=1)

    def close(self) -> None:
        (self.engine.home / f"log/{self.file.parent.name}.log").write_text(self.compose("logs --no-color --timestamps"))
        try:
            self.work()
        finally:
            self.compose("down --volumes --timeout 0")
