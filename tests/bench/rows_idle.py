"""The cost of holding a lock while idle, compared with npm's redlock and `etcdctl elect`, and between stores.
Only the rows that say so have members.

Each holds one lock with a ttl of 10 s, and redlock extends it each ttl/3. A figure is the median of four periods of
10 s, and its ratio is to the better peer. A renewal is two wake-ups, the timer and the reply. On Redis, a test of
the connection that listens for releases adds one in 10 seconds.
"""

import os
import subprocess
import time
from collections.abc import Iterator
from shutil import which

from bench import stores
from bench.figures import Row, Skipped, at_most, median, number, ratios, skipped, without_goal
from bench.testbed import Testbed, cpu_ns, stop
from e2e.support.footprint import status_field, wake_ups
from kit.clock import boottime_ns
from kit.etcd import Etcd
from kit.sidecar import Sidecar

HERE = os.path.dirname(os.path.abspath(__file__))
PEERS = os.environ.get("GAVEL_BENCH_PEERS", "")
TTL_MS = 10_000  # etcdctl's default, used for all
FIGURES = (("RssAnon", "KiB"), ("wake-ups", "/s"), ("CPU", "ms/s"))
STORES = {"Redis": stores.redis, "Redis with TLS": stores.redis_with_tls, "etcd": stores.etcd,
          "etcd with TLS": stores.etcd_with_tls, "Kubernetes": stores.kubernetes}
COMPARED = {"etcd": "Redis", "etcd with TLS": "Redis with TLS", "Kubernetes": "Redis with TLS"}

NO_MEMBERS = ("--members", "off")

Cost = tuple[float, float, float]  # FIGURES


def start(testbed, command, **kwargs):
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL, text=True, **kwargs)
    testbed.stack.callback(stop, process)
    return process


def redlock(testbed):
    """Returns the process, or why it cannot run."""
    if not os.path.isdir(f"{PEERS}/node_modules/redlock"):
        return "npm could not install redlock"
    process = start(testbed, ["node", HERE + "/peers/redlock.js", PEERS, str(testbed.redis.port),
                              str(TTL_MS)])
    return process if process.stdout.readline() == "ready\n" else "redlock ended"


def etcdctl(testbed):
    if which("etcd") is None or which("etcdctl") is None:
        return "etcd is not installed (packages etcd-server, etcd-client)"
    server = testbed.closing(Etcd(testbed.folder + "/etcdctl"))
    process = start(testbed, ["etcdctl", "--endpoints", server.endpoints[0], "elect", "bench", "value"],
                    env={**os.environ, "ETCDCTL_API": "3"})
    return process if process.stdout.readline() else "etcdctl ended"


def measure(pids, seconds):
    """Anonymous memory (KiB), wake-ups per second and CPU ms per second of each process."""
    start_ns, before = boottime_ns(), {p: (wake_ups(p), cpu_ns(p)) for p in pids}
    time.sleep(seconds)
    elapsed = (boottime_ns() - start_ns) / 1e9
    return {p: (status_field(p, "RssAnon"), (wake_ups(p) - before[p][0]) / elapsed,
                (cpu_ns(p) - before[p][1]) / 1e6 / elapsed) for p in pids}


def start_pair(store: stores.Store, *options: str, election: str = "a") -> list[Sidecar]:
    """A leader and a follower."""
    pair = []
    for state in ("pending", "follower"):  # on a new server the first waits for a ttl
        pair.append(store.sidecar("--ttl", f"{TTL_MS}ms", *options, elections=[election], http="localhost:0",
                                  health=":0"))
        pair[-1].wait_state(state)
    return pair


def start_checking(testbed: Testbed) -> Sidecar:
    """A sidecar on Redis that uses libcurl."""
    url = f"http://127.0.0.1:{testbed.server('fixed', 'ok')}/"
    return testbed.sidecar("--ttl", f"{TTL_MS}ms", "--app-check", url, *NO_MEMBERS, elections=["checking"],
                           http="localhost:0", health=":0")


def idle(testbed: Testbed) -> Iterator[Row]:
    peers = {"redlock": redlock(testbed), "etcdctl": etcdctl(testbed)}
    for name, peer in list(peers.items()):
        if isinstance(peer, str):
            yield skipped(f"idle, beside {name}", peer)
            del peers[name]
    checking, pairs, with_members = start_checking(testbed), {}, {}
    for name, start_store in STORES.items():
        try:
            store = start_store(testbed)
            pairs[name] = start_pair(store, *NO_MEMBERS)
            if "TLS" not in name:
                with_members[name] = start_pair(store, election="members")
        except Skipped as reason:
            yield skipped(f"idle on {name}", str(reason))
    for leader, _ in (*pairs.values(), *with_members.values()):
        leader.wait_leader(timeout=3 * TTL_MS / 1000)
    time.sleep(3)  # until the work of starting up is done
    processes = [checking, *peers.values(),
                 *(sidecar for pair in (*pairs.values(), *with_members.values()) for sidecar in pair)]
    # The median leaves out the garbage collection that follows the start of node.
    windows = [measure([p.pid for p in processes], TTL_MS / 1000) for _ in range(testbed.rounds(4, 1))]
    costs = {p.pid: tuple(map(median, zip(*(window[p.pid] for window in windows)))) for p in processes}
    theirs = {name: costs[peer.pid] for name, peer in peers.items()}
    for index, goal in enumerate((0.3, 1.6, 0.5)):
        yield peer_row("one idle election", index, costs[pairs["Redis"][0].pid], theirs, goal)
    yield peer_row("one idle election with libcurl in use", 0, costs[checking.pid], theirs, 0.35)
    yield from store_rows({name: [costs[s.pid] for s in pair] for name, pair in pairs.items()})
    for name, pair in with_members.items():
        yield from member_rows(name, [costs[s.pid] for s in pair], [costs[s.pid] for s in pairs[name]])


def peer_row(name: str, index: int, ours: Cost, peers: dict[str, Cost], goal: float) -> Row:
    """Compares one of FIGURES with the better peer."""
    what, unit = FIGURES[index]
    texts = f"{name}, {what}", f"{number(ours[index])} {unit}"
    against = ", ".join(f"{n} {number(p[index])} {unit}" for n, p in peers.items())
    lowest = min((p[index] for p in peers.values()), default=0)
    return at_most(*texts, against, ours[index] / lowest, goal) if lowest else without_goal(*texts)


def member_rows(store: str, ours: list[Cost], without: list[Cost]) -> Iterator[Row]:
    for index, (what, unit) in enumerate(FIGURES):
        text, against = (f"{' and '.join(number(c[index]) for c in costs)} {unit}" for costs in (ours, without))
        yield without_goal(f"idle leader and follower on {store} with members, {what}", text,
                           f"{against}, --members off")


def store_rows(costs: dict[str, list[Cost]]) -> Iterator[Row]:
    """The ratio is the larger of the leader's and the follower's."""
    for name in (name for name in COMPARED if name in costs):
        for index, (what, unit) in enumerate(FIGURES[:2]):
            ours, theirs = ([cost[index] for cost in costs[n]] for n in (name, COMPARED[name]))
            text, against = (f"{' and '.join(map(number, values))} {unit}" for values in (ours, theirs))
            yield at_most(f"idle leader and follower on {name}, {what}", text, f"{against} on {COMPARED[name]}",
                          max(ratios(ours, theirs)), 1.2)


GROUPS = [("idle", idle)]
