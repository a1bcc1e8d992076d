"""Jobs over HTTP on Redis: the time of a claim, the memory after many runs, and refusals."""

import itertools
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path

from bench.figures import Row, at_most, median, number, ratios, spread, without_goal
from bench.testbed import Testbed
from kit.clock import boottime_ns, wait_until
from kit.http_jobs import WAITING_MAX, delete, fill_up, post, verdict
from kit.many_jobs import LIMIT, run_all
from kit.schedule import RawCall
from kit.sidecar import Sidecar

PAUSE_S = 0.002  # after which a job with once_per=1ms is due again
NAMES = 50  # an abandoned run blocks its job for a second, so the others run meanwhile


def start(testbed: Testbed) -> Sidecar:
    sidecar: Sidecar = testbed.sidecar("--http-jobs", "--mode", "efficiency", http="localhost:0")
    sidecar.wait_leader()
    return sidecar


def exchange(connection: socket.socket, request: str, ending: bytes) -> bytes:
    """Like RawCall, this uses an open connection and parses little, so that the time is the sidecar's."""
    connection.sendall(f"{request} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    reply = b""
    while not reply.endswith(ending):
        received = connection.recv(4096)
        assert received, reply
        reply += received
    return reply


def claims(testbed: Testbed) -> Iterator[Row]:
    sidecar = start(testbed)
    connection = testbed.closing(socket.create_connection(("127.0.0.1", sidecar.http_port), 30))
    caller = testbed.closing(RawCall(sidecar))
    ours, theirs = [], []
    with testbed.pinned(sidecar, testbed.redis.process):
        for _ in range(testbed.rounds(3000, 200)):
            time.sleep(PAUSE_S)
            began = boottime_ns()
            reply = exchange(connection, "POST /v1/jobs/import?once_per=1ms&ttl=1m", b"}")
            ours.append((boottime_ns() - began) / 1000)
            (token,) = re.findall(r'"token":(\d+)', reply.decode())
            exchange(connection, f"DELETE /v1/jobs/import?token={token}", b"\r\n\r\n")

            time.sleep(PAUSE_S)
            began = boottime_ns()
            caller.ask("import", 1)
            assert caller.answer().startswith("run ")
            theirs.append((boottime_ns() - began) / 1000)
            caller.end()
    yield at_most("claim of a job over HTTP", spread(ours, "µs"), f"{spread(theirs, 'µs')}, over the socket",
                  median(ratios(ours, theirs)), 1.5)


def memory_after(sidecar: Sidecar, runs: int) -> int:
    """Abandons every tenth run. Returns the private memory in KiB, once all have ended."""
    names = itertools.cycle(f"job-{i}" for i in range(NAMES))
    timed_out = len(sidecar.event("job-timed-out")) + runs // 10
    for count in range(runs):
        abandons = count % 10 == 0
        while (reply := post(sidecar, next(names), "1ms", "1s" if abandons else "1m")).status == 409:
            time.sleep(PAUSE_S)
        assert reply.status == 200 and (abandons or delete(sidecar, reply) == 204)
    wait_until(lambda: len(sidecar.event("job-timed-out")) == timed_out, 30, poll=0.2)
    return int(re.findall(r"RssAnon:\s*(\d+)", Path(f"/proc/{sidecar.pid}/status").read_text())[0])


def memory(testbed: Testbed) -> Iterator[Row]:
    sidecar = start(testbed)
    runs = testbed.rounds(1000, 50)
    early, late = memory_after(sidecar, runs), memory_after(sidecar, 9 * runs)
    yield at_most(f"memory after {10 * runs:,} runs over HTTP, a tenth abandoned", f"{late} KiB",
                  f"{early} KiB, after {runs:,}", late / early, 1.1)


def refusals(testbed: Testbed) -> Iterator[Row]:
    """Before it refuses a new job, the sidecar reads all the others, to see whether one can make room."""
    sidecar = start(testbed)

    def times_us(name: str, expected: str) -> list[float]:
        times = []
        for _ in range(testbed.rounds(300, 20)):
            began = boottime_ns()
            assert verdict(post(sidecar, name)) == expected
            times.append((boottime_ns() - began) / 1000)
        return times
    run_all(sidecar, [f"job-{i}" for i in range(LIMIT)])
    skips = times_us("job-0", "409 done")
    refused = {f"{LIMIT} jobs": times_us("one-more", "503 too-many-jobs")}
    testbed.redis.freeze()
    for connection in fill_up(sidecar):
        testbed.closing(connection)
    refused[f"{WAITING_MAX} waiting requests"] = times_us("job-0", "503 too-many")
    testbed.redis.thaw()
    for limit, times in refused.items():
        yield without_goal(f"refusal of a call beyond {limit}", spread(times, "µs"),
                           f"{spread(skips, 'µs')}, a skipped call", f"{number(median(times) / median(skips))} ×")


GROUPS = [("HTTP jobs: claims", claims), ("HTTP jobs: memory", memory), ("HTTP jobs: refusals", refusals)]
