"""1, 10, 100 and 500 candidates in one election on Redis. rows_members.py has what members add."""

import time

from bench.figures import at_most, median, number, p99, spread
from bench.rows_elections import scripts_called
from bench.testbed import Watch, expiry_ms, first_leader, late_ms
from kit.clock import S, boottime_ns, wait_until

TTL_S = 3
COUNTS = (1, 10, 100, 500)


def scripts_per_candidate(testbed, count, seconds):
    """The number of scripts that each candidate calls per ttl/3."""
    start, before = boottime_ns(), scripts_called(testbed.redis)
    time.sleep(seconds)
    elapsed = (boottime_ns() - start) / S
    return (scripts_called(testbed.redis) - before) / elapsed * (TTL_S / 3) / count


def takeovers(testbed, sidecars, rounds):
    """Kills the leader in each round. Returns the ms from the key's expiry to each takeover."""
    late = []
    watches = {s: Watch(s) for s in sidecars}
    for _ in range(rounds):
        running = list(watches)
        leader = wait_until(lambda r=running: next((s for s in r if s.leads()), None), 30)
        watches.pop(leader).close()
        for watch in watches.values():  # discard earlier lines
            watch.socket.setblocking(False)
            drain(watch.socket)
        lease = testbed.redis.lease()
        leader.kill9()
        leader.wait()
        expiry = expiry_ms(testbed.redis, lease)
        _, now = first_leader(list(watches.values()))
        if expiry is not None:  # None if the key had expired before we could read it
            late.append(late_ms(now, expiry))
    for watch in watches.values():
        watch.close()
    return late


def drain(socket):
    try:
        while socket.recv(4096):
            pass
    except BlockingIOError:
        pass


def candidates(testbed):
    counts = COUNTS[:3] if testbed.quick else COUNTS
    rounds = testbed.rounds(10, 3)
    sidecars, late = [], {}
    for count in counts:
        while len(sidecars) < count:
            sidecars.append(testbed.sidecar("--ttl", f"{TTL_S}s", "--members", "off"))
        wait_until(lambda: any(s.leads() for s in sidecars), 30)
        time.sleep(2 * TTL_S)  # until all poll in step with the renewals
        each = scripts_per_candidate(testbed, count, TTL_S * testbed.rounds(2, 1))
        yield at_most(f"{count} candidates, scripts each in a ttl/3", number(each), "one", each, 1.05)
        if count > rounds:
            times = takeovers(testbed, sidecars, rounds)
            late.update({count: times} if times else {})
        sidecars = [s for s in sidecars if s.process.poll() is None]
    yield from takeover_rows(late)


def takeover_rows(late):
    fewest = min(late, default=0)
    for count, values in late.items():
        yield at_most(f"takeover with {count} candidates, past the key's expiry",
                      spread(values, "ms"), f"p50 {number(median(late[fewest]))} ms with {fewest}",
                      p99(values), 15, "ms")


GROUPS = [("many candidates", candidates)]
