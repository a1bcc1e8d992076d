"""HTTP long polls: requests that wait for a change of a real election. unit/publish/test_waiters.c has the rules."""

import contextlib
import json
import resource
import socket
import statistics
import struct

import pytest

from e2e.support.footprint import status_field
from kit.clock import MS, S, boottime_ns, wait_until
from kit.sidecar import TIMING

CROWD = 1024  # the limit


@pytest.fixture
def pair(start):
    a = start("pod-a", "--mode", "efficiency", "--ttl", "10s", "--valid-for", "300ms")
    a.wait_leader()
    b = start("pod-b", "--mode", "efficiency", "--ttl", "10s", "--valid-for", "300ms")
    b.wait_state("follower")
    return a, b


@pytest.fixture
def crowd(pair):
    """crowd(count): opens this many connections to pod-a and returns once all of them wait."""
    files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(files[1], 8192), files[1]))
    with contextlib.ExitStack() as stack:
        def gather(count):
            sockets = [stack.enter_context(long_poll(pair[0])) for _ in range(count)]
            wait_watchers(pair[0], count)
            return sockets
        yield gather
    resource.setrlimit(resource.RLIMIT_NOFILE, files)


def target(sidecar, wait="30s", index=None):
    index = sidecar.status()["index"] if index is None else index
    return f"/v1/elections/a?index={index}&wait={wait}"


def long_poll(sidecar):
    s = socket.create_connection(("127.0.0.1", sidecar.http_port), timeout=20)
    s.sendall(f"GET {target(sidecar)} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    return s


def wait_watchers(sidecar, count):
    wait_until(lambda: sidecar.metrics()["gavel_watchers"] == count, 30, f"{count} wait")


def read_reply(s):
    """Returns status, headers and JSON."""
    with s.makefile("rb") as reply:
        status = int(reply.readline().split()[1])
        headers = {}
        while (line := reply.readline().strip()):
            name, value = line.decode().split(": ", 1)
            headers[name.lower()] = value
        return status, headers, json.loads(reply.read(int(headers["content-length"])))


def test_following_an_election_by_long_polls(pair):
    """Over a handover, no lasting state is missed."""
    a, b = pair
    index = 0
    assert a.ask("resign") == "ok"
    until = boottime_ns() + 20 * S
    seen = []
    while boottime_ns() < until and "leader" not in seen:
        body = b.request(target(b, "5s", index)).json()
        assert body["index"] != index or body["state"] == seen[-1]
        index = body["index"]
        seen.append(body["state"])
    assert seen[-1] == "leader"


def test_the_most_waiting_requests(pair, crowd):
    a, _ = pair
    files = a.open_files()
    memory = status_field(a.pid, "RssAnon")
    alone = median_request_ms(a)
    sockets = crowd(CROWD)
    assert CROWD <= a.open_files() - files <= CROWD + 8
    grown = status_field(a.pid, "RssAnon") - memory
    among = median_request_ms(a)
    print(f"\n{CROWD} wait: {grown} KiB more, p50 of a question {among:.2f} ms ({alone:.2f} alone)")
    assert grown < CROWD * (24 if TIMING else 48)
    if TIMING:
        assert among < 3 * alone + 2
    assert a.probe("/livez").status == 200 and a.check().leader
    # All of them receive the change, and other requests are hardly delayed.
    assert a.ask("resign") == "ok"
    body = [read_reply(s) for s in sockets]
    assert {status for status, _, _ in body} == {200}
    assert not any(body["leader"] for _, _, body in body)
    wait_watchers(a, 0)
    for s in sockets:
        s.close()
    wait_until(lambda: a.open_files() <= files + 4, 20, "the descriptors are closed")
    # Repeating this needs no more memory.
    wait_until(lambda: a.status()["holder"] == "pod-b", 20)  # no further changes follow
    memory = status_field(a.pid, "RssAnon")
    for i, s in enumerate(crowd(CROWD)):
        s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", i % 2, 0))  # every other one resets
        s.close()
    wait_watchers(a, 0)
    wait_until(lambda: a.open_files() <= files + 4, 20, "the descriptors of waiting requests are closed")
    if TIMING:  # AddressSanitizer keeps freed memory
        assert status_field(a.pid, "RssAnon") - memory < 4096


def median_request_ms(sidecar):
    times = []
    for _ in range(101):
        began = boottime_ns()
        assert sidecar.request("/v1/leader").status in (200, 503)
        times.append((boottime_ns() - began) / MS)
    return statistics.median(times)


def test_drain_answers_all_long_polls(pair, crowd):
    a, _ = pair
    sockets = crowd(60)
    a.terminate()
    for s in sockets:
        status, _, body = read_reply(s)
        assert status == 200 and not body["leader"] and body["reason"] == "draining"
    assert a.wait() == 0


def test_stopping_follower_answers_its_long_polls(pair):
    _, b = pair
    with long_poll(b) as s:
        wait_watchers(b, 1)
        b.terminate()
        status, headers, body = read_reply(s)
        assert status == 200 and not body["leader"] and headers["connection"] == "close"
        assert s.recv(1) == b""
    assert b.wait() == 0
