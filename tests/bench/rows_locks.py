"""Named locks: beside npm's redlock and redis-semaphore, beside `etcdctl lock`, and the rates of each store.

All have their defaults, and the peers use ioredis. The kernel places the processes. The new tables of all stores open
together, before anything is measured.

redlock gets the others' 10 s, and a call that gives up is made again. Each release waits for Redis.
"""

import contextlib
import dataclasses
import itertools
import os
import subprocess
import time
import types
from collections.abc import Callable, Iterator

from bench import stores
from bench.figures import Row, Skipped, at_least, at_most, median, number, ratios, skipped, spread, without_goal
from bench.lock_users import User, compete, with_sidecar
from bench.rows_idle import PEERS
from bench.stores import Store
from bench.testbed import RoundTrips, Testbed, clean_env, cpu_ns, need
from kit.clock import MS, boottime_ns
from kit.crowd import PRINT_TIME, Crowd
from kit.locker import Locker
from kit.monitor import Monitor
from kit.sidecar import GAVEL, GAVELCTL

LIBRARIES = ("redlock", "redis-semaphore")
MANY = 64
HELD = 1000
CROWD = 100
AWAY_MS = 0.5
REFRESH_S = 8  # of redis-semaphore
# The servers that are busy even at rest come first, because each is stopped after its rows.
STORES: dict[str, Callable[[Testbed], Store]] = {
    "Kubernetes": stores.kubernetes, "etcd": stores.etcd_on_disk, "PostgreSQL": stores.postgres_on_disk,
    "PostgreSQL behind a transaction pooler": stores.pooled_postgres, "lock files": stores.local, "Redis": stores.redis}

Users = dict[str, list[User]]  # two for each library


@dataclasses.dataclass
class Site:
    """A store with two sidecars, each with its application."""
    store: Store
    users: list[User]


def ping_ms(port: int) -> float:
    with contextlib.closing(RoundTrips(types.SimpleNamespace(port=port))) as trips:
        return float(median([trips.measure_ms() for _ in range(200)]))


def distant_redis(testbed: Testbed) -> Store:
    """A first relay shows how much longer than its delay a round trip takes."""
    store = stores.redis(testbed)

    def relay_port(delay_ms: float) -> int:
        return int(testbed.server("delay", str(store.server.port), str(max(1, round(delay_ms * 1000)))))
    port = relay_port(2 * AWAY_MS - ping_ms(relay_port(AWAY_MS)))
    return dataclasses.replace(store, url=f"redis://127.0.0.1:{port}")


def start_site(testbed: Testbed, start_store: Callable[[Testbed], Store], sidecars: int = 2) -> Site:
    store = start_store(testbed.closing(Testbed(testbed.quick)))
    site = Site(store, [with_sidecar(store) for _ in range(sidecars)])
    for user in site.users:
        user.start("newNames", 1, 1)
    return site


def rate(user: User, callers: int, ms: int) -> float:
    result = user.call("newNames", callers, ms)
    return result["count"] * 1000 / result["ms"]


def handover_rate(users: list[User], ms: int) -> float:
    """Each side has one caller, which releases at once. A grant counts only if the other side had the last one."""
    grants = sorted((at, side) for side, result in enumerate(compete(users, 1, ms, 0)) for at in result["grants"])
    changes = sum(one[1] != other[1] for one, other in itertools.pairwise(grants))
    return changes * 1000 / max(grants[-1][0] - grants[0][0], ms)


def store_rows(name: str, site: Site) -> Iterator[Row]:
    """PostgreSQL and etcd sync to the disk of the temporary folder, but the etcd behind Kubernetes is in memory."""
    ms = site.store.testbed.rounds(600, 200)
    measures = {"one caller, new names": lambda: rate(site.users[0], 1, ms),
                f"{MANY} callers, different names": lambda: rate(site.users[0], MANY, ms),
                "handovers of one name between two sidecars": lambda: handover_rate(site.users, ms)}
    rounds = [[measure() for measure in measures.values()] for _ in range(site.store.testbed.rounds(5, 1))]
    for what, rates in zip(measures, zip(*rounds)):
        yield without_goal(f"locks on {name}: {what}", f"{number(median(rates))} /s")


def command_row(site: Site, what: str, command: list[str], goal: float) -> Row:
    """From the start of the command to its exit, with a free lock and `true` as the work."""
    try:
        need("etcdctl", "etcd-client")
    except Skipped as reason:
        return skipped(what, str(reason))
    env = clean_env({"GAVEL_SOCKET": site.users[0].address, "ETCDCTL_ENDPOINTS": site.store.server.endpoints[0]})

    def run_ms(*words: str) -> float:
        time.sleep(0.02)  # a private sidecar may exit after its command
        start = boottime_ns()
        subprocess.run([*words, "migrate", "--", "true"], env=env, check=True, stdin=subprocess.DEVNULL)
        return (boottime_ns() - start) / MS
    rounds = site.store.testbed.rounds(100, 10)
    ours, theirs = zip(*((run_ms(*command), run_ms("etcdctl", "lock")) for _ in range(rounds)))
    return at_most(what, spread(ours, "ms"), f"{spread(theirs, 'ms')}, etcdctl lock",
                   median(ratios(ours, theirs)), goal)


def crowd_row(site: Site) -> Row:
    """All start at the same moment, and their work is to print the time. It ends with the last one's work."""
    what = f"{CROWD} callers of `lock --store` at once on etcd, until all have run"
    try:
        need("etcdctl", "etcd-client")
    except Skipped as reason:
        return skipped(what, str(reason))

    def run_s(*words: str) -> float:
        env = {"ETCDCTL_ENDPOINTS": site.store.server.endpoints[0]}
        with contextlib.closing(Crowd([[*words, "crowd", "--", *PRINT_TIME]] * CROWD, env)) as crowd:
            crowd.start()
            return crowd.waits_s()[-1]
    ours, theirs = zip(*((run_s(GAVEL, "lock", "--store", site.store.url), run_s("etcdctl", "lock"))
                         for _ in range(site.store.testbed.rounds(5, 1))))
    return at_most(what, f"{number(median(ours))} s", f"{number(median(theirs))} s, etcdctl lock",
                   median(ratios(ours, theirs)), 2)


def busy_row(site: Site) -> Row:
    """The whole command, with `true` as the work."""
    def run_ms(name: str, status: int) -> float:
        time.sleep(0.02)
        start = boottime_ns()
        done = subprocess.run([GAVEL, "lock", "--store", site.store.url, "-n", name, "--", "true"], env=clean_env(),
                              stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False)
        assert done.returncode == status
        return (boottime_ns() - start) / MS
    with contextlib.closing(Locker(site.users[0].address)) as holder:
        holder.lock("held")
        held, free = zip(*((run_ms("held", 1), run_ms("free", 0)) for _ in range(site.store.testbed.rounds(100, 10))))
    return at_most("`lock --store -n` on a held lock", spread(held, "ms"), f"{spread(free, 'ms')}, a free one",
                   median(ratios(held, free)), 2)


def compare(values: dict[str, list[float]], unit: str, best: Callable[..., str],
            notes: dict[str, str] | None = None) -> tuple[str, str, float]:
    """The texts for gavel and for its peers, and the ratio to the better peer."""
    texts = {name: f"{number(median(values[name]))} {unit}{(notes or {}).get(name, '')}" for name in values}
    better = best(LIBRARIES, key=lambda name: median(values[name]))
    return (texts["gavel"], "; ".join(f"{texts[name]}, {name}" for name in LIBRARIES),
            median(ratios(values["gavel"], values[better])))


def time_spent(rates: list[float], costs: list[list[float]]) -> str:
    """Splits the time for one lock into the CPU time of each process and a rest."""
    total_us = 1000 / median(rates)
    parts_us = [median(part) for part in zip(*costs, strict=True)]
    names = ("application", "sidecar", "Redis") if len(parts_us) == 3 else ("application", "Redis")
    text = f"{number(total_us)} µs: " + ", ".join(f"{name} {number(us)}" for name, us in zip(names, parts_us))
    rest_us = total_us - sum(parts_us)
    if rest_us < 0:
        return f"{text}, less {number(-rest_us)} in parallel"
    return f"{text}, waiting {number(rest_us)}"


def rate_rows(store: Store, users: Users, callers: int, what: str, goal: float) -> Iterator[Row]:
    """Each caller locks a new name and unlocks it at once. The CPU times are of application, sidecar and Redis.
    If the goal is missed, a second row shows where the time goes."""
    rates: dict[str, list[float]] = {name: [] for name in users}
    costs: dict[str, list[list[float]]] = {name: [] for name in users}
    for user, _ in users.values():
        rate(user, callers, store.testbed.rounds(1000, 200))  # for Node's compiler
    for _ in range(store.testbed.rounds(21, 3)):
        for name, (user, _) in users.items():
            pids = (*user.pids, *store.pids)
            before_ns = {pid: cpu_ns(pid) for pid in pids}
            result = user.call("newNames", callers, 250)
            costs[name].append([(cpu_ns(pid) - before_ns[pid]) / 1000 / result["count"] for pid in pids])
            rates[name].append(result["count"] / result["ms"])
    parts = {name: " + ".join(number(median(part)) for part in zip(*costs[name], strict=True)) for name in users}
    notes = {name: f" ({parts[name]} µs of CPU each)" for name in users}
    row = at_least(f"locks on Redis beside peers: {what}", *compare(rates, "k/s", max, notes), goal)
    yield row
    if row.share > 1:
        peer = max(LIBRARIES, key=lambda name: median(rates[name]))
        yield without_goal(f"where the time for a lock goes: {what}", time_spent(rates["gavel"], costs["gavel"]),
                           f"{time_spent(rates[peer], costs[peer])}; {peer}",
                           f"the goal allows {number(1000 / median(rates['gavel']) / row.share)} µs")


def await_row(site: Site) -> Row:
    """Each round has a new application, because a slowdown would last until the process ends."""
    before, after = [], []
    for _ in range(site.store.testbed.rounds(15, 3)):
        with contextlib.closing(User(site.store.testbed, "gavel", site.users[0].address)) as user:
            before.append(user.call("emptyAwait"))
            while user.call("newNames", 1, 1)["count"] == 0:
                pass  # a stall has used up its millisecond
            after.append(user.call("emptyAwait"))
    return at_most("an empty `await` in Node after a lock", f"{number(median(after))} ns",
                   f"{number(median(before))} ns, before the first lock", median(ratios(after, before)), 1.1)


def wait_row(testbed: Testbed, users: Users) -> Row:
    """The longest wait in a round of 3 s. The end of the round cuts short that of a caller who starves."""
    longest: dict[str, list[float]] = {name: [] for name in users}
    for _ in range(testbed.rounds(3, 1)):
        for name, pair in users.items():
            results = compete(pair, 8, testbed.rounds(3000, 1000), 1)
            longest[name].append(max(result["longestMs"] for result in results))
    return at_most("longest wait of 16 callers in two applications for one lock, held for 1 ms",
                   *compare(longest, "ms", min), 0.1)


def crash_row(testbed: Testbed, users: Users) -> Row:
    """The other application already waits. The kills are spread evenly over the time between two renewals of
    redis-semaphore, because a peer's lock is free when the rest of its 10 s has passed."""
    rounds = testbed.rounds(7, 1)
    holders = {f"crash:{turn}:{name}": User(testbed, name, first.address)
               for turn in range(rounds) for name, (first, _) in users.items()}
    for holder in holders.values():
        holder.call("newNames", 1, 1)  # it has started
    for lock, holder in holders.items():
        holder.call("hold", lock)
        users[holder.library][1].start("hold", lock)
    start_s, killed_ms = time.monotonic(), {}
    for i, (lock, holder) in enumerate(holders.items()):
        time.sleep(max(0, start_s + REFRESH_S * (i + 0.5) / len(holders) - time.monotonic()))
        killed_ms[lock] = time.monotonic() * 1000
        holder.process.kill()
    took: dict[str, list[float]] = {}
    for name, (_, waiter) in users.items():
        grants = sorted((waiter.result() for _ in range(rounds)), key=lambda grant: grant["names"])
        took[name] = [grant["ms"] - killed_ms[grant["names"][0]] for grant in grants]
        assert min(took[name]) > 0, f"{name} lost a lock before the kill"
    return at_most("from kill -9 of the application that holds a lock to the next holder",
                   *compare(took, "ms", min), 0.01)


def rest_row(testbed: Testbed, site: Site) -> Row:
    """Each has its own Redis, whose MONITOR shows all that clients send, including the sidecar's election. redlock
    renews nothing by itself."""
    other = stores.redis(site.store.testbed.closing(Testbed(testbed.quick)))
    for user in (site.users[0], User(other.testbed, "redis-semaphore", other.url)):
        user.call("hold", *(f"held:{i}" for i in range(HELD)))
    time.sleep(1)  # so that no renewal of the peer is at the edge of the window
    window_s = REFRESH_S * testbed.rounds(3, 1)
    with contextlib.closing(Monitor(site.store.server)) as one, contextlib.closing(Monitor(other.server)) as two:
        time.sleep(window_s)
        ours, theirs = (sum(not c.in_script for c in list(monitor.commands)) / window_s for monitor in (one, two))
    return at_most(f"requests at rest while {HELD:,} locks are held", f"{number(ours)} /s",
                   f"{number(theirs)} /s, redis-semaphore", ours / theirs, 0.01)


def users_of(site: Site) -> Users:
    return {"gavel": site.users, **{name: [User(site.store.testbed, name, site.store.url) for _ in site.users]
                                    for name in LIBRARIES}}


def peer_rows(site: Site, away: Site, resting: Site) -> Iterator[Row]:
    testbed = site.store.testbed
    if not all(os.path.isdir(f"{PEERS}/node_modules/{name}") for name in LIBRARIES):
        raise Skipped("npm could not install " + " and ".join(LIBRARIES))
    away_ms = ping_ms(int(away.store.url.rpartition(":")[2]))
    yield from rate_rows(away.store, users_of(away), 1, f"one caller, Redis {away_ms:.1f} ms away", 0.8)
    away.store.testbed.close()
    users = users_of(site)
    yield from rate_rows(site.store, users, 1, "one caller, new names", 0.4)  # a sidecar adds a process
    yield from rate_rows(site.store, users, MANY, f"{MANY} callers, different names", 1.7)
    yield wait_row(testbed, users)
    yield crash_row(testbed, users)
    yield rest_row(testbed, resting)


def locks(testbed: Testbed) -> Iterator[Row]:
    resting = start_site(testbed, stores.redis, sidecars=1)
    away = start_site(testbed, distant_redis)
    sites = {}
    for name, start_store in STORES.items():
        try:
            sites[name] = start_site(testbed, start_store)
        except Skipped as reason:
            yield skipped(f"locks on {name}", str(reason))
    for site in (resting, away, *sites.values()):
        for user in site.users:
            user.result()
    for name, site in sites.items():
        yield from store_rows(name, site)
        if name == "etcd":
            yield command_row(site, "the whole command `lock` on etcd", [GAVELCTL, "lock"], 0.5)
            yield command_row(site, "the whole command `lock --store` on etcd, without a sidecar",
                              [GAVEL, "lock", "--store", site.store.url], 0.6)
            yield crowd_row(site)
        if name == "Redis":
            yield busy_row(site)
            yield await_row(site)
            yield from peer_rows(site, away, resting)
        site.store.testbed.close()


GROUPS = [("locks", locks)]
