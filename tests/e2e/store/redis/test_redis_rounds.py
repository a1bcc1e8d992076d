"""Three sidecars on Redis are polled over HTTP and the socket while their leaders are killed,
stopped, frozen or resign. The whole history of answers is checked."""

import os
import random

import pytest

from kit.clock import MS, S, boottime_ns, wait_until
from kit.latency import Latency
from kit.sidecar import GAVEL, LONG, SLACK_MS, SOAK, TIMING, run
from kit.violation import in_time

pytestmark = pytest.mark.quick

TTL_NS = 1 * S
ROUNDS = 48 * SOAK if LONG else 12
SEED = int(os.environ.get("GAVEL_SEED", "20261201"))


# A follower must see the last stamp within ttl/20 (50 ms), or its takeover is later. That takes two
# wake-ups, so the host may be late by half of that time.
LATE_HOST_NS = 25 * MS
# If the host is sometimes this late, any number of rounds may be slow.
BUSY_HOST_NS = 100 * MS


class Rounds:
    def __init__(self, pods, sampler, latency):
        self.pods = pods
        self.sampler = sampler
        self.latency = latency
        self.excused = 0
        self.took = []  # (kind, ms, bound)
        self.up_since = {p: p.started_ns for p in pods}

    def others(self, pod):
        return [p for p in self.pods if p is not pod]

    def has_watched(self, pod):
        """The sidecar has run for W without a pause, plus some time to start."""
        return boottime_ns() - self.up_since[pod] > 2 * TTL_NS

    def start(self, pod):
        pod.start()
        self.up_since[pod] = pod.started_ns

    def settle(self):
        """Waits for one leader and a follower that can take over as soon as the lease expires."""
        def settled():
            leaders = [p for p in self.pods if p.leads()]
            return leaders if len(leaders) == 1 and \
                any(self.has_watched(p) for p in self.others(leaders[0])) else None
        return wait_until(settled, 20, "one leader, and a follower up for W")[0]

    def wait_takeover(self, kind, old, since, bound_ms):
        change = self.sampler.wait_for_leader(since, besides=(old.identity,))
        took = change.receive - since - self.sampler.stalled_ns(since, change.receive)
        bound_ms += SLACK_MS
        self.took.append((kind, took // MS, bound_ms))
        if took > bound_ms * MS:
            # A host that was late before the kill may have delayed the sight of the last stamp.
            host = self.latency.worst_ns(since - 2 * TTL_NS, change.receive)
            self.excused += host > LATE_HOST_NS
            print(f"late: {kind} of {old.identity} taken over after {took // MS} ms; the host was "
                  f"late by {host // MS} ms")
            for pod in self.others(old):
                up = (boottime_ns() - self.up_since[pod]) // MS
                print(f"  {pod.identity}, up without a pause for {up} ms, last log lines:",
                      *pod.text[-4:], sep="\n    ")
        return change

    def kill(self, leader):
        since = boottime_ns()
        leader.kill9()
        self.wait_takeover("kill -9", leader, since, TTL_NS // MS + 100)
        leader.wait()
        self.start(leader)

    def terminate(self, leader):
        # `--drain none` is for applications that end before their sidecar does.
        self.sampler.readers("stop", leader)
        since = boottime_ns()
        leader.terminate()
        self.wait_takeover("SIGTERM", leader, since, 100)
        assert leader.wait() == 0
        self.start(leader)
        self.sampler.readers("resume", leader)

    def resign(self, leader):
        since = boottime_ns()
        done = run(GAVEL, "resign", "--socket", leader.socket_path)
        assert done.returncode == 0, done.stderr
        # It waits for the validity of the latest answer, which is a whole lease at most.
        self.wait_takeover("resign", leader, since, 800 + 200)
        self.up_since[leader] = boottime_ns()  # it does not compete for W

    def pause(self, leader):
        since = boottime_ns()
        leader.freeze()
        change = self.wait_takeover("kill -STOP", leader, since, TTL_NS // MS + 100)
        wait_until(lambda: boottime_ns() > since + 1.2 * TTL_NS)
        thawed = boottime_ns()
        leader.thaw()
        self.up_since[leader] = thawed
        first = leader.check()
        assert not first.leader or first.token > change.token, "it woke up as the old leader"
        late = [c for c in self.sampler.changes if c.replica == leader.identity and c.leader
                and c.receive > thawed and c.token < change.token and c.deadline > c.receive]
        assert not late, late


def play(start, sample, closing, store=lambda identity: None, count=ROUNDS):
    """`store` returns the URL for a sidecar, or None for the default Redis."""
    rng = random.Random(SEED)
    began = boottime_ns()
    pods = [start(f"pod-{i}", "--ttl", "1s", "--drain", "none", fixed_port=True,
                  store=store(f"pod-{i}")) for i in "abc"]
    sampler = sample(pods, every_ms=0 if LONG else 2)
    rounds = Rounds(pods, sampler, closing(Latency()))
    kinds = [rounds.kill, rounds.terminate, rounds.pause, rounds.resign]
    plan = []
    while len(plan) < count:  # equally many of each kind, in random order
        plan += rng.sample(kinds, len(kinds))
    for act in plan[:count]:
        act(rounds.settle())
    rounds.settle()
    summary = sampler.stop()
    print(f"\n{summary['answers']} answers, {summary['leaders']} of them leader, "
          f"{summary['grants']} grants, seed {SEED}")
    for kind in ("kill -9", "SIGTERM", "kill -STOP", "resign"):
        times = sorted(ms for k, ms, _ in rounds.took if k == kind)
        print(f"{kind:10} taken over after {times} ms")
    assert summary["grants"] >= count
    if TIMING:
        late = [t for t in rounds.took if t[1] > t[2]]
        in_time(len(late) == rounds.excused, late)
        if rounds.latency.worst_ns(began, boottime_ns()) < BUSY_HOST_NS:
            in_time(rounds.excused <= max(count // 6, 1), late)


def test_rounds(start, sample, closing):
    play(start, sample, closing)
