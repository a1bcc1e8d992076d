"""How fast the socket, HTTP and the shared page answer.

A single client shares a processor with the server; 64 clients have one processor and the server the other. Left
alone, the kernel makes a check on a socket take 10 or 65 us.
"""

import json
import re
import subprocess
from collections.abc import Iterator

from bench.figures import Row, at_least, at_most, median, number, p99, ratios, split, spread, without_goal
from bench.previous import pairs
from bench.testbed import Testbed, need, output_lines, program
from kit.builds import OLD
from kit.sidecar import Sidecar


def leader(testbed, **kwargs):
    sidecar = testbed.sidecar("--mode", "efficiency", store=f"local:{testbed.folder}/locks", **kwargs)
    sidecar.wait_leader()
    return sidecar


def by_block(values, blocks, of):
    """Splits the values into blocks of equal size and applies `of` to each."""
    size = len(values) // blocks
    return [of(values[i * size:(i + 1) * size]) for i in range(blocks)]


def check_times(testbed: Testbed, sidecar: Sidecar, path: str, peer: str) -> list[tuple[str, str, float]]:
    """For p50 and p99: the time of a check, that of the server at `path`, and their ratio."""
    blocks = testbed.rounds(100, 20)
    with testbed.pinned(sidecar):
        times = split(output_lines("ask", "one", "line", blocks, 1000, sidecar.socket_path, "check\\n",
                                   path, "check\\n"))
    ours, theirs = ([v / 1000 for v in times[i]] for i in (0, 1))
    return [(f"{number(of(ours))} µs", f"{number(of(theirs))} µs, {peer}",
             median(ratios(by_block(ours, blocks, of), by_block(theirs, blocks, of)))) for of in (median, p99)]


def socket_one(testbed):
    """The event loop alone is slower than a bare ping-pong, so the median's goal is relative to libuv's echo."""
    sidecar = leader(testbed)
    bare, echo = testbed.folder + "/bare.sock", testbed.folder + "/echo.sock"
    testbed.server("bare", bare, sidecar.ask("check"))
    testbed.server("echo", echo)
    (ours, theirs, ratio), tail = check_times(testbed, sidecar, bare, "a bare ping-pong of the same bytes")
    yield without_goal("socket check, one client, p50", ours, theirs, f"{number(ratio)} ×")
    yield at_most("socket check, one client, p99", *tail, 1.5)
    middle, _ = check_times(testbed, sidecar, echo, "libuv's echo server")
    yield at_most("socket check, one client, p50, beside libuv", *middle, 1.1)


def throughput(testbed, sidecar, name, kind, clients, ours, theirs, peer, goal):
    """`ours` and `theirs` are pairs of an address and a request."""
    with testbed.pinned(sidecar, apart=clients > 1):
        rates = split(output_lines("ask", "many", kind, clients, testbed.rounds(30, 8), 200, *ours,
                                   *theirs))
    return at_least(name, f"{number(median(rates[0]) / 1000)} k/s",
                    f"{number(median(rates[1]) / 1000)} k/s, {peer}", median(ratios(rates[0], rates[1])), goal)


def socket_many(testbed):
    sidecar = leader(testbed)
    echo = testbed.folder + "/echo.sock"
    testbed.server("echo", echo)
    request = "check\\n"
    yield throughput(testbed, sidecar, "socket check, 64 clients", "line", 64,
                     (sidecar.socket_path, request), (echo, request), "libuv's echo server", 0.9)


def http(testbed):
    sidecar = leader(testbed, http="localhost:0")
    body = sidecar.request("/v1/leader").body.decode()
    assert json.loads(body)["leader"] is True
    port = testbed.server("fixed", body)
    request = "GET /v1/leader HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n"
    for clients, goal in ((1, 0.85), (64, 0.95)):
        yield throughput(testbed, sidecar, f"HTTP check, keep-alive, {clients} client{'s' * (clients > 1)}",
                         "http", clients, (str(sidecar.http_port), request), (port, request),
                         "libmicrohttpd, a fixed reply", goal)


def http_beside_previous(testbed: Testbed) -> Iterator[Row]:
    blocks = testbed.rounds(200, 20)
    for pair in pairs(testbed, ["on a single Redis"], "--ask-timeout", "10s", http="localhost:0"):
        for sidecar in pair.sidecars:
            sidecar.wait_leader(30)
        for path in "/v1/leader", "/v1/leader?work=20s&failing=false":
            request = f"GET {path} HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n"
            targets = [word for sidecar in pair.sidecars for word in (sidecar.http_port, request)]
            with testbed.pinned(*pair.sidecars):
                times = split(output_lines("ask", "one", "http", blocks, 500, *targets))
            new, old = (by_block(times[i], blocks, median) for i in (0, 1))
            yield at_most(f"GET {path}, keep-alive, p50", f"{number(median(new) / 1000)} µs",
                          f"{number(median(old) / 1000)} µs, {OLD.version}", median(ratios(new, old)), 1.05)


def page(testbed):
    sidecar = leader(testbed)
    path = sidecar.page_path()
    times = split(output_lines("page", path, testbed.rounds(2000, 300), 1000))
    what = "page check"
    yield at_most(what, spread(times[0], "ns"), f"{spread(times[1], 'ns')}, one clock_gettime",
                  median(ratios(times[0], times[1])), 2)
    yield without_goal(what + ", beside BOOTTIME and REALTIME", f"{number(median(times[0]))} ns",
                       f"{number(median(times[2]))} ns", number(median(ratios(times[0], times[2]))) + " ×")
    yield page_calls(path)


def system_calls(path, count):
    """The total number of system calls for `count` checks, as reported by strace."""
    done = subprocess.run(["strace", "-c", "-f", program("page"), path, str(count)], text=True,
                          stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=True)
    return int(re.search(r"^100\.00\s.*?(\d+)(?:\s+\d+)?\s+total$", done.stderr,
                         re.MULTILINE).group(1))


def page_calls(path):
    need("strace", "strace")
    few, many = system_calls(path, 1000), system_calls(path, 101_000)
    row = at_most("page check, system calls in 100,000", str(many - few), "strace", many - few + 1,
                  1)
    row.ratio, row.goal = str(many - few), "0"
    return row


GROUPS = [("socket check, one client", socket_one), ("socket check, 64 clients", socket_many),
          ("HTTP check", http), ("previous/checking", http_beside_previous), ("page check", page)]
