"""Three pods that run report_service.py, and the ways in which pod-a can be unfit for the job. Its scheduler is early,
so it would get every run. The sidecars have the default times, and their store has a replica."""

import os
import signal
from contextlib import suppress
from pathlib import Path

from chaos.billing_failures import replicated_redis
from chaos.history import Application, History
from e2e.support.crew import ctl_ok
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.pg_wire import PgWire
from kit.postgres_server import Postgres, standby_of
from kit.sidecar import GAVEL, LONG, Sidecar
from kit.violation import Violation, in_time

SCHEMA = "CREATE TABLE run (position serial, due bigint, replica text, token bigint, pid int, finished bool)"
PERIOD_S = 6
EARLY_S = 1 if LONG else 0.5
RUNS = 24 if LONG else 8
RUNS_AGAIN_WITHIN_S = 90
HEARTBEAT_TTL_S = 60


class Reports:
    def __init__(self, folder: str, closing: Closing, store: str, way: str) -> None:
        self.folder = folder
        self.database = closing(Postgres(f"{folder}/database"))
        self.session = closing(PgWire(self.database.port, "app", "app"))
        self.session.ask(SCHEMA)
        if store == "postgres":
            closing(standby_of(self.database, f"{folder}/standby"))
        url = self.database.url if store == "postgres" else replicated_redis(folder, closing)[0].url
        self.sidecars = [closing(Sidecar(folder, url, name, ["billing"], ["--http-jobs", "--drain", "none"]))
                         for name in ("pod-a", "pod-b", "pod-c")]
        spec = {"module": "chaos.report_service", "folder": folder, "database": self.database.port, "way": way,
                "gavel": os.path.abspath(GAVEL), "period_s": PERIOD_S}
        self.apps = []
        for pod, early_s in zip(self.sidecars, (EARLY_S, 0, 0)):
            env = {"GAVEL_HTTP": f"localhost:{pod.http_port}", "GAVEL_SOCKET": pod.socket_path}
            own = {**spec, "replica": pod.identity, "early_s": early_s}
            self.apps.append(closing(Application(History(), pod.identity, 0, own, env=env)))
        # The first run of a job is late, and may meet the next due time.
        self._wait_for("position > 1 AND replica = 'pod-a' AND finished")

    def _count(self, condition: str = "true") -> int:
        return int(self.session.ask(f"SELECT count(*) FROM run WHERE {condition}"))

    def _wait_for(self, condition: str, within_s: float = RUNS_AGAIN_WITHIN_S) -> None:
        wait_until(lambda: self._count(condition), within_s, f"a run with {condition}", poll=0.2)

    def _share_of_next_runs(self) -> float:
        """Of pod-a. One run may have been under way."""
        first = self._count() + 2
        last = first + RUNS - 1
        self._wait_for(f"position = {last}", 2 * RUNS * PERIOD_S)
        runs = f"position BETWEEN {first} AND {last}"
        due_times = int(self.session.ask(f"SELECT max(due) - min(due) + 1 FROM run WHERE {runs}"))
        own = self._count(f"{runs} AND replica = 'pod-a'")
        print(f"pod-a has had {own} of {RUNS} runs, in {due_times} due times")
        in_time(due_times == RUNS, "each due time has had its run")
        return own / RUNS

    def broken(self) -> None:
        Path(self.folder, "pod-a.fails").touch()
        in_time(self._share_of_next_runs() == 1, "the first caller gets the run, even after a failure")
        self.apps[0].kill()
        self._wait_for(f"position > {self._count()} AND finished")

    def terminating(self) -> None:
        ctl_ok(self.sidecars[0], "resign", "--leaving")
        in_time(self._share_of_next_runs() == 0, "the others run the job")
        for app in self.apps[1:]:
            app.kill()
        self._wait_for(f"position > {self._count()} AND replica = 'pod-a' AND finished")

    def killed(self) -> None:
        Path(self.folder, "pod-a.hangs").touch()
        self._wait_for("pid > 0")
        runs = self._count()
        until_ns = boottime_ns() + (2 * PERIOD_S + (HEARTBEAT_TTL_S if LONG else 0)) * S
        wait_until(lambda: self._count() > runs or boottime_ns() > until_ns, 2 * HEARTBEAT_TTL_S, poll=0.5)
        assert self._count() == runs, "a run has started beside one that is alive"
        self.apps[0].process.kill()
        with suppress(ProcessLookupError):
            os.kill(int(self.session.ask("SELECT max(pid) FROM run")), signal.SIGKILL)
        killed_ns = boottime_ns()
        self._wait_for(f"position > {runs} AND finished")
        print(f"a report is stored again after {(boottime_ns() - killed_ns) / S:.1f} s")

    def check(self) -> None:
        if twice := self.database.sql("SELECT due FROM run GROUP BY due HAVING count(*) > 1").split():
            raise Violation(f"these due times have run twice: {twice}")
