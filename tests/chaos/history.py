"""Records the events of a run in a file and passes them to the checker. To check a file again:
python -m chaos.history FILE"""

import json
import os
import subprocess
import sys
import threading
import traceback
from typing import Any

from chaos.availability import Period
from chaos.busy_checker import Attempt
from chaos.checker import Checker, Run, Writes
from chaos.lock_checker import Hold
from kit.clock import boottime_ns

TESTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


class History:
    def __init__(self, path=None):
        self.checker = Checker()
        self.faults = []        # (kind, target, start, end)
        self.failures = []      # of the harness itself
        self.lock = threading.Lock()
        # (replica, generation, id) -> open run, and (replica, generation, interface) -> the key of that run
        self._runs = {}
        self._latest = {}       # replica -> the latest run of leader answers
        self._resigned = {}     # replica -> when its application last resigned
        self._resting = {}      # replica -> when its lock workers last came to rest
        self._file = open(path, "w", encoding="ascii") if path else None

    def record(self, *line):
        """Writes an event to the file and calls its handler, the method _NAME."""
        with self.lock:
            if self._file:
                self._file.write(json.dumps(line) + "\n")
            getattr(self, "_" + line[0])(*line[1:])

    def _app(self, replica, generation, event, *values):
        getattr(self, "_app_" + event)(replica, generation, *values)

    def _app_begin(self, replica, generation, kind, fields):
        fields = dict(fields)
        number = fields.pop("id")
        run = (Run if kind == "answer" else Writes)(replica=replica, generation=generation, **fields)
        (self.checker.runs if kind == "answer" else self.checker.writes).append(run)
        interface = fields.get("interface", "write")
        last = self._runs.get((replica, generation, interface))
        if last:
            del self._runs[last]
        self._runs[replica, generation, number] = run
        self._runs[replica, generation, interface] = (replica, generation, number)
        if fields.get("state") == "leader":
            self._latest[replica] = run

    def _app_more(self, replica, generation, number, *values):
        self._runs[replica, generation, number].update(*values)

    def _app_stopped(self, replica, generation, at):
        self.checker.stopped(replica, generation, at)

    def _app_resigned(self, replica, _, at):
        self._resigned[replica] = at

    def _app_contradiction(self, replica, generation, at, text):
        self.checker.contradiction(replica, at, text)

    def _app_calling(self, replica: str, _: int, *fields: Any) -> None:
        self.checker.locks.busy.calling(Attempt(replica, *fields))

    def _app_called(self, replica: str, _: int, *fields: Any) -> None:
        self.checker.locks.busy.called(replica, *fields)

    def _app_held(self, *fields: Any) -> None:
        self.checker.locks.held(Hold(*fields))

    def _app_extended(self, *fields: Any) -> None:
        self.checker.locks.extended(*fields)

    def _app_refused(self, *fields: Any) -> None:
        self.checker.locks.refused(*fields)

    def _app_released(self, *fields: Any) -> None:
        self.checker.locks.released(*fields)

    def _app_not_granted(self, replica: str, _: int, *fields: Any) -> None:
        self.checker.locks.not_granted(replica, *fields)

    def _app_resting(self, replica: str, _: int, at: int) -> None:
        self._resting[replica] = at

    def _counted(self, *fields: Any) -> None:
        self.checker.locks.counted(*fields)

    def _locks_calm(self, start: int, end: int) -> None:
        self.checker.locks.busy.calm(start, end)

    def _locks_rest(self) -> None:
        self.checker.locks.judge()

    def _stopped(self, replica, generation, at):
        self.checker.stopped(replica, generation, at)
        self.checker.locks.killed(replica, generation, at)

    def _started(self, replica, at):
        self.checker.started(replica, at)

    def _accepted(self, replica, token, at):
        self.checker.accepted_write(replica, token, at)

    def _two_masters(self, start, end):
        self.checker.excuse(start, end)

    def _healed(self, at, led_at, until):
        self.checker.healed(at, led_at, until)

    def _period(self, *fields):
        self.checker.periods.append(Period(*fields))

    def _undecided(self, *_):
        """Nobody led in time, but the host was too slow. Only recorded."""

    def _violation(self, kind, at, text):
        self.checker.direct(kind, at, text)

    def _fault(self, kind, target, start, end):
        self.faults.append((kind, target, start, end))

    def _setting(self, *_):
        """New settings. Only recorded."""

    def _run(self, *_):
        """The parameters of the run. Only recorded."""

    def leader(self, since=0):
        """The replica of the latest leader answer to a request sent after `since`, and when it arrived."""
        with self.lock:
            answers = [(r.last_receive, n) for n, r in self._latest.items() if r.last_send > since]
        if not answers:
            return None
        at, replica = max(answers)
        return replica, at

    def token(self) -> int:
        """The token of the newest grant."""
        with self.lock:
            return max(run.token for run in self._latest.values())

    def led_for_ns(self, since: int) -> int:
        """How long the newest grant has been seen to lead after `since`."""
        token = self.token()
        with self.lock:
            runs = [run for run in self.checker.runs if run.state == "leader" and run.token == token]
            return max(run.last_send for run in runs) - max(since, min(run.first_receive for run in runs))

    def answered(self, replica, generation, interface, since):
        """Whether a request sent after `since` was answered on this interface. Answers on the socket may be
        listed under either of its names, see OF_ATTACHMENT."""
        interfaces = (interface, "socket, attached") if interface == "socket" else (interface,)
        with self.lock:
            runs = [self._runs.get(self._runs.get((replica, generation, i))) for i in interfaces]
        return any(r and r.last_send > since and r.state not in ("none", "error") for r in runs)

    def resigned(self, replica, since):
        return self._resigned.get(replica, 0) >= since

    def rests(self, replica: str, since: int) -> bool:
        return self._resting.get(replica, 0) >= since

    def last_grants(self) -> dict[tuple[str, str], int]:
        with self.lock:
            return self.checker.locks.last_grants()

    def lock_numbers(self) -> dict[str, object]:
        with self.lock:
            return self.checker.locks.numbers([start for _, _, start, _ in self.faults])

    def violations(self):
        with self.lock:
            return self.checker.violations()

    def around(self, at, reach):
        with self.lock:
            lines = self.checker.around(at, reach)
        lines += [(start, f"{(start - at) / 1e6:+.3f} … {(end - at) / 1e6:+.3f} ms  FAULT {kind}: "
                          f"{target}") for kind, target, start, end in self.faults
                  if start < at + reach and end > at - reach]
        return [text for _, text in sorted(lines)]

    def close(self):
        if self._file:
            self._file.close()


class Application:
    """The process of an application, and a thread that records its output."""

    def __init__(self, history, replica, generation, spec, prefix=(), env=None):
        self.history, self.replica, self.generation = history, replica, generation
        module = spec.get("module", "chaos.application")
        self.process = subprocess.Popen(
            [*prefix, sys.executable, "-m", module, json.dumps(spec)], cwd=TESTS,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1,
            env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1", **(env or {})})
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self):
        try:
            for line in self.process.stdout:
                if line.endswith("\n"):  # incomplete if the process was killed
                    self.history.record("app", self.replica, self.generation, *json.loads(line))
        except Exception:
            self.history.failures.append(f"invalid output of {self.replica}'s application: "
                                         f"{traceback.format_exc()}")

    def send(self, command):
        self.process.stdin.write(command + "\n")

    def kill(self):
        """Kills the application and records that it has stopped working."""
        at = boottime_ns()
        self.process.kill()
        self.process.wait(20)
        self._thread.join(20)
        self.history.record("stopped", self.replica, self.generation, at)
        self.process.stdin.close()
        self.process.stdout.close()

    def close(self):
        if self.process.poll() is None:
            self.kill()


def read(path):
    history = History()
    with open(path, encoding="ascii") as f:
        for line in f:
            history.record(*json.loads(line))
    return history


if __name__ == "__main__":
    again = read(sys.argv[1])
    print(json.dumps(again.checker.numbers(), indent=1))
    for violation in again.violations():
        print(f"{violation.kind}: {violation.text}")
        print("\n".join("    " + text for text in again.around(violation.at, 2_000_000_000)))
