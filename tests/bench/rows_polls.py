"""Takeover after kill -9 on stores that gavel polls: a lock file and PostgreSQL."""

import random
import time

from bench import stores
from bench.figures import at_most, number, p99, spread
from bench.testbed import Watch, wait_settled
from kit.clock import boottime_ns

# The fixed polling intervals of these stores. PostgreSQL's may be shorter.
LOCAL_POLL_MS = 100
POSTGRES_POLL_MS = 250


def takeover_times(testbed, store, count):
    """The ms from each kill until a watcher of the other sidecar receives `leader`."""
    options = ("--mode", "efficiency", "--ttl", "2s")
    both = [testbed.sidecar(*options, store=store) for _ in range(2)]
    times, rng = [], random.Random(1)
    for _ in range(count):
        leads = wait_settled(both)
        watch = Watch(both[1 - leads])
        time.sleep(rng.random() * POSTGRES_POLL_MS / 1000)  # a random point of the polling interval
        start = boottime_ns()
        both[leads].kill9()
        times.append((watch.wait_leader() - start) / 1e6)
        watch.close()
        both[leads].wait()
        both[leads].start()
    return times


def row(name, times, poll_ms):
    limit = poll_ms + 20
    return at_most(f"takeover after kill -9 on {name}, efficiency, p99 of {len(times)}",
                   spread(times, "ms"), f"its poll, {number(poll_ms)} ms", p99(times), limit,
                   "ms")


def local(testbed):
    times = takeover_times(testbed, f"local:{testbed.folder}/locks", testbed.rounds(100, 10))
    yield row("a lock file", times, LOCAL_POLL_MS)


def postgres(testbed):
    times = takeover_times(testbed, stores.postgres(testbed).url, testbed.rounds(100, 8))
    yield row("PostgreSQL", times, POSTGRES_POLL_MS)


GROUPS = [("takeover on a lock file", local), ("takeover on PostgreSQL", postgres)]
