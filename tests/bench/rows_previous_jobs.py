"""Claims of jobs beside the previous release. previous.py has the method."""

import functools
import itertools
import re
import socket
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.figures import Row
from bench.previous import pairs
from bench.rows_http_jobs import PAUSE_S, exchange
from bench.testbed import Testbed
from kit.clock import boottime_ns
from kit.schedule import RawCall
from kit.sidecar import Sidecar


class Caller:
    """Each method claims a run and ends it, and returns how long the claim took, in µs."""

    def __init__(self, testbed: Testbed, sidecar: Sidecar) -> None:
        self._testbed, self._sidecar = testbed, sidecar
        self._http = testbed.closing(socket.create_connection(("127.0.0.1", sidecar.http_port), 30))
        self._hours = itertools.count(int(time.time()) - 10_000 * 3600, 3600)

    @functools.cached_property
    def _call(self) -> RawCall:
        """Opened on first use, because the sidecar closes a connection that stays silent."""
        call: RawCall = self._testbed.closing(RawCall(self._sidecar))
        return call

    def over_http(self) -> float:
        time.sleep(PAUSE_S)
        began = boottime_ns()
        reply = exchange(self._http, "POST /v1/jobs/import?once_per=1ms&ttl=1m", b"}")
        took_us = (boottime_ns() - began) / 1000
        (token,) = re.findall(r'"token":(\d+)', reply.decode())
        exchange(self._http, f"DELETE /v1/jobs/import?token={token}", b"\r\n\r\n")
        return took_us

    def with_its_delete(self) -> float:
        """Each call names the next due time. Unlike the others, this also counts the DELETE."""
        time.sleep(PAUSE_S)
        began = boottime_ns()
        reply = exchange(self._http, f"POST /v1/jobs/hourly?once_per=1h&due={next(self._hours)}&ttl=1m", b"}")
        (token,) = re.findall(r'"token":(\d+)', reply.decode())
        exchange(self._http, f"DELETE /v1/jobs/hourly?token={token}", b"\r\n\r\n")
        return (boottime_ns() - began) / 1000

    def over_the_socket(self) -> float:
        time.sleep(PAUSE_S)
        began = boottime_ns()
        self._call.ask("import", 1)
        assert self._call.answer().startswith("run ")
        took_us = (boottime_ns() - began) / 1000
        self._call.end()
        return took_us


def claims(testbed: Testbed) -> Iterator[Row]:
    with testbed.pinned():  # all that starts meanwhile inherits the processor, as do PostgreSQL's children
        for pair in pairs(testbed, ("on a single Redis", "on PostgreSQL"), "--http-jobs", http="localhost:0"):
            both = [Caller(pair.testbed, sidecar) for sidecar in pair.sidecars]
            with ThreadPoolExecutor() as pool:  # a new job's first call waits 10 s
                list(pool.map(Caller.over_http, both))
                list(pool.map(Caller.with_its_delete, both))
            yield from pair.step_rows("a claim over HTTP", [caller.over_http for caller in both])
            yield from pair.step_rows("a claim and its DELETE", [caller.with_its_delete for caller in both])
            yield from pair.step_rows("a claim over the socket", [caller.over_the_socket for caller in both])


GROUPS = [("previous/claiming", claims)]
