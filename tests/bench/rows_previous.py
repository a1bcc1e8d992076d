"""Named locks beside the previous release. previous.py has the method.

The callers share a connection, as those of a client library do. They lock new names together, and unlock them as soon
as all have their lock. The next turn begins when Redis has the releases.
"""

import functools
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.figures import Row
from bench.previous import pairs
from bench.rows_locks import MANY
from bench.testbed import Testbed
from kit.locker import TIMEOUT_S
from kit.sidecar import Sidecar


class Callers:
    """Does less than a Locker, whose own time would hide a part of the difference."""

    def __init__(self, sidecar: Sidecar) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(TIMEOUT_S)
        self._socket.connect(sidecar.socket_path)
        self._next_call = 1

    def _exchange(self, lines: list[str], verb: bytes) -> None:
        self._socket.sendall("".join(lines).encode())
        replies = b""
        while replies.count(verb) < len(lines) or not replies.endswith(b"\n"):
            data = self._socket.recv(65536)
            assert data, f"the sidecar has closed the connection after {replies!r}"
            replies += data

    def turn(self, count: int) -> None:
        calls = range(self._next_call, self._next_call + count)
        self._next_call += count
        self._exchange([f"lock {call} - 1 invoice:{call}\n" for call in calls], b"locked ")
        self._exchange([f"unlock {call}\n" for call in calls], b"released ")

    def close(self) -> None:
        self._socket.close()


def locks(testbed: Testbed) -> Iterator[Row]:
    for pair in pairs(testbed):
        both = [pair.testbed.closing(Callers(sidecar)) for sidecar in pair.sidecars]
        with ThreadPoolExecutor() as pool:  # so that the new tables open together
            list(pool.map(lambda callers: callers.turn(1), both))
        for count, what in ((1, "the lock of one busy caller"), (MANY, f"the locks of {MANY} callers")):
            turns = [functools.partial(callers.turn, count) for callers in both]
            yield pair.requests_row(what, turns)
            yield pair.time_row(what, turns)


GROUPS = [("previous/locking", locks)]
