"""Named locks on Redlock, beside npm's redlock on the same five servers. Both have their defaults."""

import os
import threading
import time
from collections.abc import Iterator

from bench.figures import Row, Skipped, at_least, at_most, median, number, percentile, ratios, without_goal
from bench.lock_users import User, compete, with_sidecar
from bench.rows_idle import PEERS
from bench.rows_locks import MANY, rate
from bench.stores import Store
from bench.testbed import Testbed
from kit.clock import boottime_ns
from kit.locker import Locker
from kit.stores import FiveNodes, RedlockStore

AWAY_S = 0.02
SLOW_S = 0.15
SIDECARS = 16
TITLE = "locks on five nodes of Redlock"


def start_pair(testbed: Testbed, url: str) -> tuple[User, User]:
    """Waits for the new tables to open."""
    pair = with_sidecar(Store(testbed, url)), User(testbed, "redlock", url.removeprefix("redlock:"))
    for user in pair:
        user.call("newNames", 1, 200)
    return pair


def compare(rounds: list[list[float]], unit: str) -> tuple[str, str, float]:
    ours, theirs = zip(*rounds)
    return f"{number(median(ours))} {unit}", f"{number(median(theirs))} {unit}, redlock", median(ratios(ours, theirs))


def rates(testbed: Testbed, pair: tuple[User, User], callers: int) -> tuple[str, str, float]:
    """The first round is for Node's compiler."""
    rounds = [[rate(user, callers, 800) for user in pair] for _ in range(1 + testbed.rounds(7, 2))]
    return compare(rounds[1:], "/s")


def redlock(testbed: Testbed) -> Iterator[Row]:
    if not os.path.isdir(f"{PEERS}/node_modules/redlock"):
        raise Skipped("npm could not install redlock")
    away = testbed.closing(Testbed(testbed.quick))
    route = away.closing(FiveNodes(away.folder)).route()
    route.slow(AWAY_S)
    yield at_least(f"{TITLE}: one caller, {AWAY_S * 1000:.0f} ms away",
                   *rates(away, start_pair(away, route.url), 1), 0.9)
    away.close()

    url = testbed.closing(FiveNodes(testbed.folder)).route(direct=True).url
    pairs = [start_pair(testbed, url)]
    yield without_goal(f"{TITLE}: one caller, new names", *rates(testbed, pairs[0], 1)[:2])
    yield at_least(f"{TITLE}: {MANY} callers, different names", *rates(testbed, pairs[0], MANY), 1.5)
    pairs += [start_pair(testbed, url) for _ in range(SIDECARS - 1)]
    longest = [[max(result["longestMs"] for result in compete(list(users), 1, 3000, 1)) for users in zip(*pairs)]
               for _ in range(testbed.rounds(5, 1))]
    yield at_most(f"{TITLE}: longest wait of {SIDECARS} sidecars for one name, held for 1 ms",
                  *compare(longest, "ms"), 0.3)


def free_lock_p90_ms(testbed: Testbed, socket_path: str) -> float:
    """Meanwhile, another caller of the same sidecar keeps trying a lock that is taken."""
    ours, other = (testbed.closing(Locker(socket_path)) for _ in range(2))
    over = threading.Event()

    def keep_trying() -> None:
        while not over.wait(0.1):
            assert other.attempt("taken").startswith("busy")
    thread = threading.Thread(target=keep_trying)
    thread.start()
    times_ms = []
    try:
        for _ in range(100):
            time.sleep(0.03)
            since_ns = boottime_ns()
            grant = ours.lock("free")
            times_ms.append((grant.at_ns - since_ns) / 1e6)
            ours.release(grant.call)
    finally:
        over.set()
        thread.join()
    return float(percentile(times_ms, 0.9))


def slow_node(testbed: Testbed) -> Iterator[Row]:
    routes = [testbed.closing(RedlockStore(f"{testbed.folder}/{name}")).route() for name in ("slow", "frozen")]
    sockets = []
    for route in routes:
        holder, caller = (Store(testbed, route.url).sidecar() for _ in range(2))
        testbed.closing(Locker(holder.socket_path)).lock("taken")
        sockets.append(caller.socket_path)
    routes[0].relays[0].slow(SLOW_S, spread=0)
    routes[1].relays[0].freeze()
    rounds = [[free_lock_p90_ms(testbed, path) for path in sockets] for _ in range(testbed.rounds(5, 1))]
    slow, frozen = zip(*rounds)
    yield at_most(f"a free lock on three nodes of Redlock, one of them {SLOW_S * 1000:.0f} ms away",
                  f"p90 {number(median(slow))} ms", f"p90 {number(median(frozen))} ms, that node frozen",
                  median(ratios(slow, frozen)), 2)


GROUPS = [("redlock", redlock), ("redlock/slow-node", slow_node)]
