"""How fast another replica leads on Redis: after a handover, an application's crash, and kill -9.

A handover counts from SIGTERM (--drain none) until the next leader's application knows, a crash from the kill -9 of
an attached application. With --drain none and --page-dir off, both are faster than with the defaults.
The expiry is the one that the server reports.

After an expiry, followers wait 1 to 9 ms, and each millisecond is twice as likely as the one before. So a few ask
ahead of the crowd, and a large election takes over sooner than a small one.
"""

import os
import subprocess

from bench.figures import at_most, median, number, p99, spread, without_goal
from bench.testbed import (RoundTrips, Watch, expiry_ms, first_leader, late_ms, program, stop,
                           wait_follower, wait_settled)
from kit.clock import boottime_ns
from kit.sidecar import Sidecar

TRIPS = 3
TTL_S = 0.3


class Watcher:
    """A process that watches a sidecar, as its attached application if `attach`."""

    def __init__(self, sidecar, attach=True):
        self.process = subprocess.Popen(
            [program("attached"), sidecar.socket_path, *([] if attach else ["watch"])],
            stdout=subprocess.PIPE, text=True)
        line = self.process.stdout.readline()
        assert line == "ok\n", line

    def wait_leader(self):
        """Waits until the sidecar becomes leader. Returns when (BOOTTIME)."""
        line = self.process.stdout.readline()
        assert line.startswith("leader "), line
        return int(line.split()[1])

    def crash(self):
        self.process.kill()

    def close(self):
        stop(self.process)


def handover(leader, application):
    """The ms from the leader's SIGTERM until the other sidecar's application leads."""
    start = boottime_ns()
    leader.terminate()
    elapsed = (application.wait_leader() - start) / 1e6
    assert leader.wait() == 0
    return elapsed


def crash(application, follower):
    """The ms from the kill -9 of the leader's application until the follower leads. Nobody else may ask
    the leader, because gavel would wait for the validity of those answers."""
    watcher = Watcher(follower, attach=False)
    start = boottime_ns()
    application.crash()
    elapsed = (watcher.wait_leader() - start) / 1e6
    watcher.close()
    application.close()
    return elapsed


def kernel_ms(follower: Sidecar) -> float:
    """The time from the kill -9 of such an application until the kernel closes its descriptors. No sidecar can
    know of a crash before that."""
    watcher = Watcher(follower, attach=False)
    start = boottime_ns()
    watcher.crash()
    os.read(watcher.process.stdout.fileno(), 1)
    elapsed = (boottime_ns() - start) / 1e6
    watcher.close()
    return elapsed


def changes(testbed):
    """In each round a is terminated and b leads, then b's application crashes and a leads."""
    # No shared page, because gavel would wait 5 ms for its readers.
    options = ("--drain", "none", "--ttl", "5s", "--page-dir", "off")
    a = testbed.sidecar(*options)
    a.wait_leader()
    b = testbed.sidecar(*options)
    trips = RoundTrips(testbed.redis)
    handovers, crashes, pings, kills = [], [], [], []
    for _ in range(testbed.rounds(500, 15)):
        application = Watcher(b)
        wait_follower(b)
        pings.append(trips.measure_ms(TRIPS))
        handovers.append(handover(a, application))
        a.start()
        wait_follower(a)
        kills.append(kernel_ms(a))
        crashes.append(crash(application, a))
    trips.close()
    yield from changes_rows(handovers, crashes, pings)
    rest = median(crashes) - median(kills)
    yield without_goal("application's crash, p50 without the time that the kernel needs to end it",
                       f"{number(rest)} ms, after {number(median(kills))} ms in the kernel",
                       f"{number(median(handovers))} ms, a clean handover", f"{number(rest / median(handovers))} ×")


def changes_rows(handovers, crashes, pings):
    against = f"{spread(pings, 'ms')}, {TRIPS} round trips to Redis"
    for name, of, goal in (("p50", median, 1.2), ("p99", p99, 1.5)):
        yield at_most(f"clean handover on Redis, {name} of {len(handovers)}",
                      f"{number(of(handovers))} ms", against, of(handovers) / of(pings), 10)
        yield at_most(f"application's crash on Redis, {name} of {len(crashes)}",
                      f"{number(of(crashes))} ms", f"{number(of(handovers))} ms, a clean handover",
                      of(crashes) / of(handovers), goal)


def takeover(testbed):
    """There are three followers, so that some are ready while the killed sidecar restarts."""
    sidecars = [testbed.sidecar("--ttl", "300ms") for _ in range(4)]
    late = []
    for _ in range(testbed.rounds(100, 15)):
        # After two ttls a sidecar polls in step with the renewals.
        ms = kill_leader(testbed, sidecars, wait_settled(sidecars, 2 * TTL_S))
        late += [] if ms is None else [ms]
    yield from takeover_rows(late)


def kill_leader(testbed, sidecars, leader):
    """Kills and restarts the leader. Returns the ms from the key's expiry until another sidecar leads,
    or None if the key had expired before we could read its expiry."""
    watches = [Watch(s) for i, s in enumerate(sidecars) if i != leader]
    lease = testbed.redis.lease()
    sidecars[leader].kill9()
    sidecars[leader].wait()
    expiry = expiry_ms(testbed.redis, lease)
    _, now = first_leader(watches)
    for watch in watches:
        watch.close()
    sidecars[leader].start()
    return None if expiry is None else late_ms(now, expiry)


def takeover_rows(late):
    yield at_most(f"takeover after kill -9 on Redis, past the key's expiry, p99 of {len(late)}",
                  spread(late, "ms"), "the expiry", p99(late), 15, "ms")


GROUPS = [("handover and crash on Redis", changes), ("takeover on Redis", takeover)]
