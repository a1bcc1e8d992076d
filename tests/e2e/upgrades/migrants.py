"""An application that works all the time while it migrates, and a journal that shows any overlap."""

import contextlib
import dataclasses
import http.client
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from kit.clock import MS, S, boottime_ns, wait_until
from kit.locker import Locker
from kit.pg_wire import PgWire
from kit.resp import Resp
from kit.sidecar import GAVELCTL, Sidecar, clean_env

PIECE_S = 0.05
FOREVER_NS = 2**63


@dataclasses.dataclass
class Piece:
    """A piece of work. It ends with its permission at the latest, so a slow test can't cause an overlap."""
    kind: str  # leader, lock or job
    replica: str
    token: int  # 0: none
    start_ns: int
    end_ns: int


class Journal:
    def __init__(self) -> None:
        self.pieces: list[Piece] = []

    def wait_for(self, kind: str, replicas: list["Replica"], count: int = 5) -> None:
        """Waits until these replicas have begun `count` more pieces."""
        known = len(self.pieces)
        names = [replica.name for replica in replicas]
        wait_until(lambda: sum(p.kind == kind and p.replica in names for p in self.pieces[known:]) >= count,
                   60, f"{kind} work by {names}", poll=PIECE_S)

    def faults(self) -> set[str]:
        found = set()
        earlier: list[Piece] = []
        for piece in sorted(self.pieces, key=lambda p: p.start_ns):
            others = [p for p in earlier if p.kind == piece.kind and p.replica != piece.replica]
            if any(p.end_ns > piece.start_ns for p in others):
                found.add(f"{piece.kind} overlap")
            if any(p.token >= piece.token > 0 for p in others):
                found.add(f"{piece.kind} token")
            earlier.append(piece)
        return found


class RedisLibrary:
    """Its key outlasts any test, so it needs no renewal."""

    def __init__(self, port: int) -> None:
        self.connection = Resp(port, timeout=30)

    def take(self) -> bool:
        return bool(self.connection.call("SET", "billing-lock", "held", "NX", "PX", 3_600_000))

    def release(self) -> None:
        self.connection.call("DEL", "billing-lock")


class AdvisoryLibrary:
    def __init__(self, port: int) -> None:
        self.connection = PgWire(port, "app", "app")

    def take(self) -> bool:
        return bool(self.connection.ask("SELECT pg_try_advisory_lock(42)") == "t")

    def release(self) -> None:
        self.connection.ask("SELECT pg_advisory_unlock(42)")


class Replica:
    """Does these kinds of work while both its sidecar and its library allow that, as far as it has them. With `draw`,
    a leader sends numbers from that function instead of gavel's tokens."""

    def __init__(self, journal: Journal, name: str, sidecar: Sidecar | None, kinds: Sequence[str],
                 library: RedisLibrary | AdvisoryLibrary | None = None, draw: Callable[[], int] | None = None) -> None:
        assert library is None or len(kinds) == 1  # it has only one lock
        self.name = name
        self.prolongs_job = False  # a run doesn't end while this is set
        self.in_long_job = False
        self._journal, self._sidecar, self._library, self._draw = journal, sidecar, library, draw
        self._has_library_lock = self._sidecar_stopped = False
        self._drawn: dict[int, int] = {}  # by gavel's token
        self._stopping = threading.Event()
        self._threads = ThreadPoolExecutor(3)
        self._loops: list[Future[None]] = []
        for kind in kinds:
            self._repeat({"leader": self._lead, "lock": self._lock, "job": self._job}[kind])

    @property
    def sidecar(self) -> Sidecar:
        assert self._sidecar
        return self._sidecar

    def stop_sidecar(self) -> None:
        """The application keeps running."""
        self._sidecar_stopped = True
        self.sidecar.stop()

    def _repeat(self, attempt: Callable[[], bool]) -> None:
        def loop() -> None:
            while not self._stopping.is_set():
                if not attempt():
                    time.sleep(PIECE_S)
        self._loops.append(self._threads.submit(loop))

    def _work(self, kind: str, token: int, until_ns: int) -> None:
        piece = Piece(kind, self.name, token, boottime_ns(), until_ns)
        if piece.start_ns >= until_ns:
            return
        self._journal.pieces.append(piece)
        time.sleep(PIECE_S)
        if kind == "job":
            while self.prolongs_job and not self._stopping.wait(PIECE_S):
                self.in_long_job = True
        piece.end_ns = min(until_ns, boottime_ns())

    def _ask(self) -> tuple[int, int] | None:
        """The token, and the end of its validity."""
        if self._sidecar is None:
            return 0, FOREVER_NS
        if self._sidecar.process.poll() is not None:
            return None  # another sidecar may have its port by now
        sent_ns = boottime_ns()
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer = self._sidecar.request("/v1/leader").json()
            if answer["leader"]:
                return answer["token"], sent_ns + answer["valid_for_ms"] * MS
        return None

    def _release_library(self) -> None:
        if self._library and self._has_library_lock:
            self._library.release()
            self._has_library_lock = False
            self._drawn.clear()

    def _lead(self) -> bool:
        answer = self._ask()
        if answer is None:
            self._release_library()
            return False
        token, until_ns = answer
        if self._library and not self._has_library_lock:
            self._has_library_lock = self._library.take()
            return self._has_library_lock
        if self._draw and token not in self._drawn:
            self._drawn[token] = self._draw()
            return True  # ask again before the number is used
        self._work("leader", self._drawn.get(token, token), until_ns)
        return True

    def _critical_section(self, kind: str, token: int, until_ns: Callable[[], int] = lambda: FOREVER_NS) -> bool:
        if self._library and not self._library.take():
            return False
        for _ in range(4):
            self._work(kind, token, until_ns())
        if self._library:
            self._library.release()
        return True

    def _lock(self) -> bool:
        if self._sidecar is None:
            return self._critical_section("lock", 0)
        try:
            return self._call_lock()
        except (OSError, AssertionError):  # the socket is gone, or it closed without an answer
            if not self._sidecar_stopped:
                raise
            return False

    def _call_lock(self) -> bool:
        with contextlib.closing(Locker(self.sidecar.socket_path)) as locker:
            call = locker.ask("invoice", wait_s=1)
            if not locker.told(call).startswith("locked"):
                return False
            worked = self._critical_section("lock", locker.granted(call).token, lambda: locker.deadline_ns)
            locker.unlock(call)
        return worked

    def _job(self) -> bool:
        if self._sidecar is None:
            self._critical_section("job", 0)
        else:
            self._call_job()
        self._stopping.wait(1 - boottime_ns() % S / S)
        return True

    def _call_job(self) -> None:
        command = [GAVELCTL, "job", "import", "--socket", self.sidecar.socket_path, "--once-per", "1s",
                   "--timeout", "1s", "--", "sh", "-c", "echo $GAVEL_TOKEN; cat"]
        with subprocess.Popen(command, env=clean_env(), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as call:
            assert call.stdout
            token = call.stdout.readline()
            if token:
                self._critical_section("job", int(token))
                self.in_long_job = False

    def stop_application(self) -> None:
        if self._stopping.is_set():
            return
        self._stopping.set()
        self._threads.shutdown()
        for loop in self._loops:
            loop.result()
        self._release_library()

    def close(self) -> None:
        """Like a pod: first the application ends, and then its sidecar."""
        self.stop_application()
        if self._sidecar:
            self.stop_sidecar()
