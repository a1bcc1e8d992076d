"""Fifty sidecars compete for one lock. When the leader stops, exactly one replaces it in time, with
little load on the server."""

import collections
import contextlib
import re
import shutil
import tempfile
import threading
import time

import pytest

from e2e.support.faults import assert_alive, assert_within, connections
from kit.clock import MS, S, boottime_ns, wait_until
from kit.redis_server import Redis
from kit.resp import Resp
from kit.sidecar import SLACK_MS, TIMING, Sidecar
from kit.violation import in_time

COUNT = 50
TTL_NS = 2 * S


class Monitor:
    """Records the server's commands as (time, address, command, whether it is about the small records)."""
    LINE = re.compile(r'([\d.]+) \[\d+ (\S+)\] "(\w+)"')

    def __init__(self, redis):
        self.commands = []
        self._resp = Resp(redis.port, timeout=60)
        assert self._resp.call("MONITOR") == "OK"
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        try:
            while True:
                match = self.LINE.match(self._resp.read())
                if match and match[2] != "lua":
                    # The server's time, because this thread may fall behind and then read many lines at once.
                    at = int(float(match[1]) * S) - time.time_ns() + boottime_ns()
                    self.commands.append((at, match[2], match[3], ':jobs"' in match.string))
        except (OSError, ValueError):
            pass

    def close(self):
        self._resp.close()

    def busiest_second(self, since, records=False):
        """The highest number of script calls within one second for each connection: those for the lock,
        or those for the members' records."""
        moments, worst = collections.defaultdict(list), collections.Counter()
        for at, address, command, about_records in list(self.commands):
            if at >= since and about_records == records and command.upper() in ("EVALSHA", "EVAL"):
                recent = moments[address]
                recent.append(at)
                worst[address] = max(worst[address], sum(at - m < S for m in recent))
        return worst


@pytest.fixture(scope="module")
def crowd():
    """One Redis and fifty sidecars for all tests in this file."""
    folder = tempfile.mkdtemp(prefix="gv-")
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        redis = Redis(folder + "/redis")
        stack.callback(redis.close)
        pods = []
        for i in range(COUNT):
            pods.append(Sidecar(folder, redis.url, f"pod-{i}", http="off", options=(
                "--ttl", "2s", "--drain", "none", "--valid-for", "500ms")))
            stack.callback(pods[-1].close)
        yield redis, pods


@pytest.fixture
def many(crowd):
    """(Redis, leader, followers). The followers have seen the leader's last stamp."""
    redis, pods = crowd
    pods = [p for p in pods if p.process.poll() is None]
    leader = wait_until(lambda: next((p for p in pods if p.leads()), None), 20, "one leads")
    followers = [p for p in pods if p is not leader]
    wait_until(lambda: all(p.state() == "follower" for p in followers), 20)
    newest = max(p.started_ns for p in pods)
    wait_until(lambda: boottime_ns() - newest > 1.3 * TTL_NS, 20)
    return redis, leader, followers


@pytest.mark.parametrize("ending", ["kill -9", "SIGTERM"])
def test_takeover_among_fifty(many, sample, closing, timely, ending):
    """One sidecar takes over in time, and none sends more than four requests for the lock in any second."""
    redis, leader, followers = many
    sampler = sample([leader, *followers], ways=("socket",), every_ms=20)
    token = sampler.wait_for_leader(0).token
    monitor = closing(Monitor(redis))
    before = [len(p.event("state")) for p in followers]
    if ending == "kill -9":
        since = boottime_ns()
        leader.kill9()
    else:
        sampler.readers("stop", leader)
        since = boottime_ns()
        leader.terminate()
    taken = sampler.wait_for_leader(since, besides=(leader.identity,))
    assert taken.token > token
    took = taken.receive - since - sampler.stalled_ns(since, taken.receive)
    wait_until(lambda: boottime_ns() > taken.receive + S, 5)
    busiest = monitor.busiest_second(since)
    print(f"\n{ending} among {len(followers) + 1}: taken over after {took // MS} ms; "
          f"{len(busiest)} connections asked {max(busiest.values())} times a second at most")
    # One request when the lease ends or is released, then one per ttl/3. The new leader sends more. Followers also
    # look for a late or missing renewal, at growing intervals.
    assert len([n for n in busiest.values() if n > 4]) <= 1 and max(busiest.values()) <= 5
    # The new leader reads the members and writes the history. A follower may be due for its beat.
    busiest = monitor.busiest_second(since, records=True)
    assert len([n for n in busiest.values() if n > 2]) <= 1 and max(busiest.values(), default=0) <= 5
    changed = [p for p, n in zip(followers, before) if len(p.event("state")) > n]
    assert [p.identity for p in changed] == [taken.replica], "several sidecars got the lock"
    assert_alive(*followers)
    sampler.stop()
    if TIMING:
        bound = TTL_NS + 100 * MS if ending == "kill -9" else 100 * MS
        in_time(took <= bound + SLACK_MS * MS, took / MS)


def test_fifty_sidecars_reconnect(many, timely):
    """They back off while Redis is down, and after its restart each connects only a few times."""
    redis, leader, followers = many
    connected = {p: connections(p) for p in followers}
    redis.cli("SAVE")
    redis.kill()
    wait_until(lambda: all(p.status()["reason"] == "store-unreachable" for p in followers), 20)
    redis.start()
    since = boottime_ns()
    wait_until(lambda: all(connections(p) > connected[p] for p in followers), 20)
    assert_within(since, 1)
    wait_until(lambda: boottime_ns() - since > S)
    stats = dict(line.split(":", 1) for line in redis.cli("INFO", "stats").split() if ":" in line)
    # Two connections for each sidecar, and a few failed ones.
    assert int(stats["total_connections_received"]) <= COUNT * 3 + 50
    assert_alive(leader, *followers)
