"""The threads of an application that take named locks: through the Python client, on a bare connection, and with
gavelctl. Each has one call at a time. history.py passes their events to lock_checker.py.

One lock is around a guarded counter, two have several slots, and others have ever new names. Some calls have a time
limit, don't wait, or are withdrawn, and some writes come after the release. On the bare connection a holder counts
until its deadline, even after a lost line.
"""

import contextlib
import dataclasses
import logging
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from chaos import busy_checker
from clients.languages import CLIENTS
from kit.clock import S, boottime_ns
from kit.locker import Locker
from kit.resp import Resp, RespError

sys.path.insert(0, os.path.join(CLIENTS, "python"))
import gavel  # noqa: E402

COUNTER, POOL = "counter", "pool"
SEATS = "seats"    # two pods hold it and the third waits. If a lease ends, its holder stays to the last moment
SLOTS = {POOL: 3, SEATS: 2}
LONG_SHARE = 0.05  # of the holds. They take most of the time, so that faults meet them
LONG_LEASES = 2
LATE_SHARE = 0.1   # of the writes to the counter
LOOK_S = 0.02      # how often a holder looks at its lease
RETRY_S = 0.05
CONFIRMED_S = 0.9  # a release that took longer may have timed out


@dataclasses.dataclass(frozen=True)
class Call:
    name: str
    wait_s: float | None = None

    @property
    def slots(self) -> int:
        return SLOTS.get(self.name, 1)


def changing_name(rng: random.Random) -> str:
    """The pods meet at a few names, and never return to those of an earlier second."""
    return f"commande n° {boottime_ns() // S}/{rng.randrange(3)}"


def any_call(rng: random.Random) -> Call:
    return Call(rng.choice((COUNTER, POOL, changing_name(rng))), rng.choice((0, 0, 0.005, 0.1, 1)))


class Shift:
    """Tells the workers when to work, and the harness when they have all stopped."""

    def __init__(self, emit: Callable[..., None], lease_s: float) -> None:
        self.emit, self.lease_s = emit, lease_s
        self._working = 0
        self._changed = threading.Condition()

    def set(self, lease_s: float) -> None:
        """0: make no more calls."""
        with self._changed:
            self.lease_s = lease_s
            self._changed.notify_all()
            self._report_rest()

    def _report_rest(self) -> None:
        if not self.lease_s and not self._working:
            self.emit("resting", boottime_ns())

    @contextlib.contextmanager
    def call(self) -> Iterator[None]:
        with self._changed:
            self._changed.wait_for(lambda: self.lease_s)
            self._working += 1
        yield
        with self._changed:
            self._working -= 1
            self._report_rest()


class Worker:
    pause_s = 0.0  # between calls, on average

    def __init__(self, name: str, choose: Callable[[random.Random], Call], shift: Shift, spec: dict[str, Any]) -> None:
        self.name, self.choose, self.shift, self.spec = name, choose, shift, spec
        self.rng = random.Random(f"{spec['seed']}/{name}")
        self.resource = Resp(path=spec["resource"], timeout=60)
        self.asked = self.worked = 0
        self._refused = False
        self._late: tuple[int, int] | None = None  # a write that is held back until after the release

    def __call__(self) -> None:
        with self.shift.call():
            call = self.choose(self.rng)
            self.asked = boottime_ns()
            self.shift.emit("calling", self.name, call.name, call.slots, call.wait_s, self.asked)
            outcome = self.take(call)
            self.shift.emit("called", self.name, boottime_ns(), outcome)
            if self._refused:
                time.sleep(RETRY_S)
                self._refused = False
            if self._late:
                time.sleep(self.rng.uniform(0, LOOK_S))
                self._write(*self._late)
                self._late = None
        if call.wait_s is not None:
            time.sleep(self.rng.uniform(0, 2 * self.pause_s))

    def take(self, call: Call) -> str:
        """Returns an outcome of busy_checker.py."""
        raise NotImplementedError

    def not_granted(self, code: str, text: str) -> str:
        self.shift.emit("not_granted", code, boottime_ns(), text)
        self._refused = True
        return busy_checker.BUSY if code == "busy" else busy_checker.TROUBLE

    def released(self) -> str:
        """For those that wait until the store has their release."""
        return busy_checker.RELEASED if boottime_ns() - self.worked < CONFIRMED_S * S else busy_checker.LEFT

    def held(self, call: Call, slot: int, token: int, begin: int, until: int) -> None:
        self.shift.emit("held", self.name, call.name, call.slots, slot, token, self.asked, begin, until)

    def work(self, call: Call, token: int, still_held: Callable[[], bool]) -> None:
        """It writes to the counter even if it has lost the lock. Only the guard prevents a lost update."""
        value = self._guarded("read_counter", token, "") if call.name == COUNTER else None
        long = self.rng.random() < LONG_SHARE
        end = boottime_ns() + self.rng.uniform(0, LONG_LEASES * self.shift.lease_s if long else LOOK_S) * S
        while still_held() and boottime_ns() < end and self.shift.lease_s:
            time.sleep(max(0, min(LOOK_S, (end - boottime_ns()) / S)))
        if value is not None and self.rng.random() < LATE_SHARE:
            self._late = token, int(value) + 1
        elif value is not None:
            self._write(token, int(value) + 1)
        still_held()
        self.worked = boottime_ns()

    def _write(self, token: int, value: int) -> None:
        self._guarded("write_counter", token, f"{value} {self.spec['replica']}")

    def _guarded(self, script: str, token: int, argument: str) -> Any:
        send = boottime_ns()
        try:
            return self.resource.call("EVAL", self.spec[script], 3, "counter's fence", "counter", "counted", token,
                                      argument)
        except RespError as e:
            if not str(e).startswith("STALE "):
                raise
            self.shift.emit("refused", self.name, send, boottime_ns())
            return None


class ClientWorker(Worker):
    """It holds a lock until the last time that the client has said so."""
    pause_s = 0.1
    client: gavel.Gavel  # the workers share it, and so its connection

    def take(self, call: Call) -> str:
        try:
            with self.client.lock(call.name, call.wait_s, call.slots) as lock:
                self._hold(call, lock)
        except gavel.LockLost:
            return busy_checker.TROUBLE
        except gavel.LockError as e:
            return self.not_granted(e.code, str(e))
        return self.released()

    def _hold(self, call: Call, lock: gavel.Lock) -> None:
        begin = until = boottime_ns()

        def still_held() -> bool:
            nonlocal until
            now = boottime_ns()
            until = until if lock.cancelled() else now
            return until == now

        still_held()
        self.held(call, lock.slot, lock.token, begin, until)
        self.work(call, lock.token, still_held)
        self.shift.emit("released", self.name, until)


class BareWorker(Worker):
    """It relies on the whole of each deadline, as a holder would that is too slow to read of a loss. It also
    withdraws calls while their grant may be on its way."""
    pause_s = 0.05
    locker: Locker | None = None

    def take(self, call: Call) -> str:
        outcome = busy_checker.LEFT
        try:
            self.locker = self.locker or Locker(self.spec["socket"])
            number = self.locker.ask(call.name, call.wait_s, call.slots)
            if call.wait_s is not None and self.rng.random() < 0.3:
                time.sleep(self.rng.choice((0, 0.0005, 0.002, 0.02)))
            else:
                outcome = self._await(call, self.locker, number)
            if self.locker.has(number, "lost"):
                outcome = busy_checker.TROUBLE
            if self.rng.random() < 0.1:
                self._hang_up()
            else:
                self.locker.unlock(number)
        except OSError as e:
            self._hang_up()
            return self.not_granted("no-sidecar", str(e))
        return outcome

    def _hang_up(self) -> None:
        if self.locker:
            self.locker.close()
        self.locker = None

    def _await(self, call: Call, locker: Locker, number: int) -> str:
        try:
            verb, *words = locker.told(number, timeout=threading.TIMEOUT_MAX).split()
        except AssertionError as e:
            raise ConnectionError(locker.error) from e
        if verb != "locked":
            return self.not_granted(words[0] if words else verb, " ".join(words))
        token, slot, _, deadline = map(int, words[:4])

        def still_held() -> bool:
            nonlocal deadline
            if boottime_ns() < deadline < locker.deadline_ns:
                deadline = locker.deadline_ns
                self.shift.emit("extended", self.name, deadline)
            return boottime_ns() < deadline

        self.held(call, slot, token, boottime_ns(), deadline)
        enough = deadline + self.shift.lease_s * S / 2
        while call.name == SEATS and still_held() and deadline < enough and self.shift.lease_s:
            time.sleep(LOOK_S)
        self.work(call, token, still_held)
        self.shift.emit("released", self.name, min(deadline, boottime_ns()))
        return busy_checker.LEFT if boottime_ns() < deadline else busy_checker.TROUBLE


class CommandWorker(Worker):
    """The command echoes lines. It has held the lock until the last echo, unless gavelctl says that it was lost."""
    pause_s = 0.4
    BUSY, LOST, FAILED = 75, 124, 125

    def take(self, call: Call) -> str:
        wait = ["-w", f"{round(call.wait_s * 1000)}ms"] if call.wait_s else ["-n"]
        with subprocess.Popen(
                [self.spec["gavelctl"], "lock", "--socket", self.spec["socket"], "--timeout", "2s", *wait,
                 "-E", str(self.BUSY), "--slots", str(call.slots), call.name, "-c",
                 'echo "$GAVEL_TOKEN $GAVEL_SLOT"; exec cat'],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
            grant = process.stdout.readline().split()
            begin = boottime_ns()
            until = self._hold(call, process, *map(int, grant), begin) if grant else begin
            errors = process.communicate()[1].decode()
        assert process.returncode in (0, self.BUSY, self.LOST, self.FAILED), f"{process.returncode}: {errors}"
        if not grant:
            return self.not_granted("busy" if process.returncode == self.BUSY else "gavelctl-failed", errors)
        self.shift.emit("released", self.name, until if process.returncode == 0 else begin)
        return self.released() if process.returncode == 0 else busy_checker.TROUBLE

    def _hold(self, call: Call, process: Any, token: int, slot: int, begin: int) -> int:
        until = begin

        def still_held() -> bool:
            nonlocal until
            now = boottime_ns()
            with contextlib.suppress(BrokenPipeError):
                process.stdin.write(b"\n")
                until = now if process.stdout.read(1) else until
            return until == now

        self.held(call, slot, token, begin, begin)
        self.work(call, token, still_held)
        return until


# These wait without a limit and ask again at once, so an unfair lock would stay in one pod.
PATIENT = {"client 1": (ClientWorker, lambda _: Call(COUNTER)), "client 2": (ClientWorker, lambda _: Call(POOL)),
           "socket 1": (BareWorker, lambda _: Call(COUNTER)), "socket 2": (BareWorker, lambda _: Call(POOL)),
           "socket 3": (BareWorker, lambda _: Call(SEATS))}
HASTY = {"client 3": (ClientWorker, any_call), "gavelctl": (CommandWorker, any_call),
         "socket 4": (BareWorker, lambda rng: Call(changing_name(rng), rng.choice((0, 0.1, 1))))}


def workers(shift: Shift, spec: dict[str, Any]) -> list[Worker]:
    logging.disable()  # the client reports each absence of the sidecar
    ClientWorker.client = gavel.Gavel(spec["socket"])
    return [kind(name, choose, shift, spec) for name, (kind, choose) in {**PATIENT, **HASTY}.items()]
