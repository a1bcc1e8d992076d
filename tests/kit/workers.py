"""Applications that run as threads, and record when they may work."""

import contextlib
import random
import threading

from kit.clock import MS, boottime_ns
from kit.history import Answer
from kit.json_http import UNREACHABLE
from kit.locker import Locker
from kit.sidecar import Sidecar


class Repeater:
    """Calls step() again and again, with a sleep in between. If a step raises an exception, so does close()."""
    sleep_s = 1.0

    def __init__(self) -> None:
        self._error: Exception | None = None
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def step(self) -> None:
        raise NotImplementedError

    def _run(self) -> None:
        pause_s = random.random() * self.sleep_s
        try:
            while not self._closed.wait(pause_s):
                pause_s = self.sleep_s
                self.step()
        except Exception as error:
            self._error = error

    def close(self) -> None:
        self._closed.set()
        self._thread.join()
        if self._error:
            raise self._error


class Asker(Repeater):
    """Asks over HTTP, like the README's loop. With `work`, its first yes announces a piece of that length."""

    def __init__(self, sidecar: Sidecar, work: str = "") -> None:
        self.yeses: list[Answer] = []
        self.yes_ends = 0  # of the last answer
        self._sidecar, self._port, self._work = sidecar, sidecar.http_port, work
        super().__init__()

    def _ask(self) -> Answer | None:
        query = f"?work={self._work}" if self._work and not self.yeses else ""
        sent = boottime_ns()
        with contextlib.suppress(*UNREACHABLE):
            reply = self._sidecar.request("/v1/leader" + query, port=self._port)
            if reply.status == 200:
                body = reply.json()
                return Answer(self._sidecar.identity, sent, boottime_ns(), True, body["token"],
                              sent + body["valid_for_ms"] * MS)
        return None

    def step(self) -> None:
        yes = self._ask()
        if yes and yes.receive < yes.deadline:
            self.yeses.append(yes)
        self.yes_ends = yes.deadline if yes else 0

    def has_worked_since(self, since_ns: int) -> bool:
        return bool(self.yeses) and self.yeses[-1].send > since_ns

    def close(self) -> None:
        super().close()
        self.yes_ends = 0


class Holder(Repeater):
    """Holds a named lock for as long as it can, and then waits for it again."""
    sleep_s = 0.1

    def __init__(self, sidecar: Sidecar) -> None:
        self._spans: dict[int, tuple[int, int]] = {}  # by call
        self._locker = Locker(sidecar.socket_path)
        self._call = self._locker.ask("held")
        super().__init__()

    def step(self) -> None:
        locker, call, now = self._locker, self._call, boottime_ns()
        if locker.error is not None:
            return
        if locker.has(call, "lost") or locker.has(call, "failed"):
            locker.unlock(call)
            self._call = locker.ask("held")
        elif locker.has(call, "locked") and now < locker.deadline_ns:
            self._spans[call] = (locker.granted(call).at_ns, now)

    def spans(self) -> list[tuple[int, int]]:
        """For each grant, its start and the last time at which it was seen to be valid."""
        return list(self._spans.values())

    def has_worked_since(self, since_ns: int) -> bool:
        return any(end > since_ns for _, end in self.spans())

    def close(self) -> None:
        super().close()
        self._locker.close()
