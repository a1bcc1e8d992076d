"""The time from a leader's planned stop, or from its application's crash, until the next leader works.

Each figure has an election of two replicas, and all elections run at once. A new follower starts for each round.
"""

import contextlib
import functools
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from bench import stores
from bench.figures import Row, at_most, median, number, without_goal
from bench.previous import require_old
from bench.stop_replicas import LOOP_ALONE, SCRIPT_ALONE, LoopPod, Replica, Scheduler, UnderEtcdctl
from bench.testbed import Testbed, need
from kit.builds import NEW, OLD
from kit.clock import wait_until

PATIENCE_S = 60
SPREAD_S = 4.4  # the longest time between two of client-go's polls
QUIET_S = 0.3  # after an event, no replica starts and no other event happens for this long

Start = Callable[[Testbed, str], Replica]


class Event(NamedTuple):
    name: str
    hit: Callable[[Replica], None]
    rounds: int
    steady_s: float  # the follower has competed for at least this long


STOP = Event("a planned stop", lambda leader: leader.shut_down(), 21, 2)
CRASH = Event("a crash between two pieces", lambda leader: leader.crash(), 5, 12)  # longer than --ask-timeout


def pauses(quick: bool, quiet: threading.Lock, start: Start, election: str, event: Event) -> list[float]:
    numbers = itertools.count()
    with contextlib.ExitStack() as stack:
        def add() -> tuple[Replica, Testbed]:
            own = stack.enter_context(Testbed(quick))
            own.sidecars = next(numbers)  # so that its sidecar gets a new identity
            with quiet:
                replica = start(own, election)
                wait_until(replica.competes, PATIENCE_S, f"a replica of {election} competes", poll=0.1)
            return replica, own

        leader, testbed = add()
        wait_until(leader.began, PATIENCE_S, f"{election} has a leader", poll=0.2)
        found = []
        for _ in range(2 if quick else event.rounds):
            follower, next_testbed = add()
            time.sleep(event.steady_s + random.uniform(0, SPREAD_S))
            with quiet:
                assert not follower.began(), f"{election} has changed its leader without a reason"
                since = time.time()
                event.hit(leader)
                time.sleep(QUIET_S)
            found.append(wait_until(follower.began, PATIENCE_S, f"{election} has its next leader", poll=0.2) - since)
            testbed.close()
            leader, testbed = follower, next_testbed
        return found


def old_on(store: str) -> str:
    """That release's own loop may be faster beside it."""
    return f"the same loop beside {OLD.version} on {store}"


def stops(testbed: Testbed) -> Iterator[Row]:
    require_old()
    need("etcdctl", "etcd-client")
    urls = {"Redis": stores.redis(testbed).url, "PostgreSQL": stores.postgres(testbed).url}
    endpoint = stores.etcd(testbed).server.endpoints[0]
    starts: dict[str, Start] = {
        **{name: functools.partial(LoopPod, NEW, url) for name, url in urls.items()},
        **{old_on(name): functools.partial(LoopPod, OLD, url) for name, url in urls.items()},
        "client-go": functools.partial(Scheduler, stores.kubernetes(testbed).server),
        "etcdctl lock": functools.partial(UnderEtcdctl, LOOP_ALONE, endpoint),
        "etcdctl lock with a shell script": functools.partial(UnderEtcdctl, SCRIPT_ALONE, endpoint)}
    cells = [(event, name) for event in (STOP, CRASH) for name in starts]
    quiet = threading.Lock()
    with ThreadPoolExecutor(len(cells)) as threads:
        futures = {(event, name): threads.submit(pauses, testbed.quick, quiet, starts[name], f"e{i}", event)
                   for i, (event, name) in enumerate(cells)}
    goals = {(STOP, "Redis", "client-go"): 0.1, (STOP, "PostgreSQL", "client-go"): 0.1,
             (STOP, "Redis", "etcdctl lock"): 1}
    for event in (STOP, CRASH):
        for store in urls:
            for peer in (old_on(store), *list(starts)[2 * len(urls):]):
                ours, theirs = (futures[event, name].result() for name in (store, peer))
                words = f"{event.name} on {store}", summary(ours), f"{summary(theirs)}, {peer}"
                ratio, goal = median(ours) / median(theirs), goals.get((event, store, peer))
                yield at_most(*words, ratio, goal) if goal else without_goal(*words, f"{number(ratio)} ×")


def summary(seconds: list[float]) -> str:
    return f"p50 {number(median(seconds))} s, max {number(max(seconds))} s"


GROUPS = [("stops", stops)]
