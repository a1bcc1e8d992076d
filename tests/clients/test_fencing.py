"""Leaders are paused between check and write. With a guard no stale write is accepted; without one,
stale writes occur. All guards are tested in parallel, each with an election of its own."""

import os
import queue
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from clients.fences import FENCES, PostgresFence
from clients.resources import Fences, Objects, Sink
from kit.clock import wait_until
from kit.postgres_server import Postgres
from kit.sidecar import LONG, SOAK, clean_env

PAUSES = 500 * SOAK if LONG else 68
# Fewer rounds for the slow ones: small Python servers, synced files, and pauses inside a transaction,
# which last until the server ends it.
SHARES = {"postgres": 48, "rows": 24, "open": 6, "redis": 48, "files": 24, "http": 18, "objects": 18, "idempotent": 18}
ROUNDS = {name: -(-PAUSES * share // sum(SHARES.values())) for name, share in SHARES.items()}
WRITES, UNGUARDED = 50, 5  # as in fence_writer.py
WRITER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "fence_writer.py")


class Writer:
    def __init__(self, fence, place, sidecar):
        self.sidecar, self.election = sidecar, fence
        self.process = subprocess.Popen(
            [sys.executable, WRITER, fence, str(place), sidecar.socket_path, fence],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1, env=clean_env())

        self._lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.process.stdout:
            self._lines.put(line.split())
        self._lines.put(None)

    def send(self, verb, number):
        self.process.stdin.write(f"{verb} {number}\n")
        self.process.stdin.flush()

    def read_words(self, poll=lambda: None):
        """Returns the next line, and calls poll() until it arrives."""
        def try_read():
            poll()
            try:
                return self._lines.get(timeout=0.03)
            except queue.Empty:
                return None
        return wait_until(try_read, 60, f"the writer for {self.election} prints a line")

    def wait_paused(self, poll):
        assert self.read_words(poll) == ["checked"]

        def is_stopped():
            with open(f"/proc/{self.process.pid}/stat", encoding="ascii") as f:
                return f.read().rsplit(")", 1)[1].split()[0] == "T"
        wait_until(is_stopped, 20, "the writer is paused")

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def close(self):
        self.process.kill()
        self.process.wait(10)
        self.process.stdin.close()
        self.process.stdout.close()


def transfer_leadership(old, new):
    """Makes the old leader resign if it leads. Call this repeatedly until the new one leads."""
    if not new.sidecar.leads(new.election) and old.sidecar.leads(old.election):
        old.sidecar.ask("resign " + old.election, timeout=30)


def one_round(number, old, new, current):
    """Returns the number of accepted late writes, and whether unguarded data was stale."""
    old.send("pause", number)
    old.wait_paused(lambda: transfer_leadership(new, old))
    new.send("write", number)
    _, accepted, _, lowest, highest = new.read_words(lambda: transfer_leadership(old, new))
    assert int(accepted) > 0
    old.resume()
    _, late, refused, _, stale = old.read_words()
    assert int(stale) < int(lowest), "the token did not increase"
    assert int(late) + int(refused) == WRITES
    if current:
        # On a busy host, the new leader may get a second token between its checks. Each row keeps its own.
        expected = lowest if new.election == "rows" else highest
        assert current(True) == int(expected), f"a stale write was accepted: {stale}, then {lowest} to {highest}"
        return int(late), current(False) < int(highest)
    return int(late), True


@pytest.fixture
def places(folder, closing, redis):
    """The port or folder of each guard's resource, and the sink."""
    postgres = closing(Postgres(folder + "/pg", ["max_connections=90"]))
    PostgresFence.create(postgres)
    sink = closing(Sink())
    os.mkdir(folder + "/files")
    return {"postgres": postgres.port, "rows": postgres.port, "open": postgres.port, "redis": redis.port,
            "http": ",".join(map(str, closing(Fences(folder)).ports)),
            "objects": closing(Objects()).port, "files": folder + "/files",
            "idempotent": sink.port}, sink


def test_no_stale_write_after_a_pause(start, closing, folder, places):
    places, sink = places
    store = "local:" + folder + "/state"
    os.mkdir(folder + "/state")
    pods = [start(f"pod-{x}", "--ttl", "300ms", "--mode", "efficiency", "--valid-for", "60ms",
                  store=store, elections=tuple(FENCES), http="off", health="off") for x in "ab"]
    writers = {name: [closing(Writer(name, places[name], pod)) for pod in pods] for name in FENCES}

    def rounds(name):
        pair = writers[name]
        fence = FENCES[name](places[name])
        current = getattr(fence, "current", None)
        results = [one_round(n, pair[n % 2], pair[1 - n % 2], current) for n in range(ROUNDS[name])]
        return sum(r[0] for r in results), sum(r[1] for r in results)
    with ThreadPoolExecutor(len(FENCES)) as pool:
        running = {name: pool.submit(rounds, name) for name in FENCES}
    found = {name: future.result() for name, future in running.items()}
    assert found == {name: (0, ROUNDS[name]) for name in FENCES}
    # Each effect was applied once with a key, and twice without.
    sent = ROUNDS["idempotent"]
    assert sink.effects == {"/guarded": sent * WRITES, "/unguarded": 2 * sent * UNGUARDED}
