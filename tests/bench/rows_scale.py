"""What many elections, replicas and jobs cost on each store. Each is also measured at a fifth of its size."""

import contextlib
import dataclasses
import functools
import time
from collections.abc import Callable, Iterator

from bench import stores
from bench.figures import Row, at_most, median, number, without_goal
from bench.stores import Store
from bench.testbed import Testbed, Watch, first_leader
from e2e.support.footprint import status_field
from kit.clock import MS, S, boottime_ns, wait_until
from kit.schedule import RawCall
from kit.sidecar import Sidecar

TTL_S = 10
SMALLER = 5
# Nothing here waits for an older lease or for readers, so the times are those of the store.
OPTIONS = ("--ttl", f"{TTL_S}s", "--mode", "efficiency", "--drain", "none", "--members", "off")


@dataclasses.dataclass
class Cost:
    requests: float | None  # per second
    cpu: float  # of the server, in ms per second
    kib: int  # of one sidecar
    ms: float = 0

    def __str__(self) -> str:
        server = "" if self.requests is None else f"{number(self.requests)} requests/s, {self.cpu:.0f} ms CPU/s, "
        return f"{server}{self.kib} KiB, {number(self.ms)} ms"


def steady_cost(store: Store, sidecars: list[Sidecar], seconds: float = TTL_S) -> Cost:
    """Measures once requests are regular."""
    count = store.requests or (lambda: 0)
    time.sleep(TTL_S / 3 + store.lag_s)
    before, start = count(), boottime_ns()
    cpu_before = store.cpu_ms()
    time.sleep(seconds)
    cpu = (store.cpu_ms() - cpu_before) / ((boottime_ns() - start) / S)
    rate = (count() - before) / ((boottime_ns() - start) / S)
    lost = [event for sidecar in sidecars for event in sidecar.event("state", **{"from": "leader"})]
    assert not lost, f"{len(lost)} leases were lost: {lost[0]}"
    return Cost(rate if store.requests else None, cpu, median([status_field(s.pid, "RssAnon") for s in sidecars]))


def elections(store: Store, count: int) -> Cost:
    """The time is from the start of the process until it leads all elections."""
    with contextlib.closing(store.sidecar(*OPTIONS, elections=[f"e{count}-{i}" for i in range(count)])) as sidecar:
        wait_until(lambda: len(sidecar.event("state", to="leader")) >= count, 60, "all are elected", poll=0.01)
        elapsed = (boottime_ns() - sidecar.started_ns) / MS
        return dataclasses.replace(steady_cost(store, [sidecar]), ms=elapsed)


def handover_ms(sidecars: list[Sidecar]) -> float:
    """Stops the leader and removes it from the list."""
    leader = wait_until(lambda: next((s for s in sidecars if s.leads()), None), 30, "one leads")
    sidecars.remove(leader)
    wait_until(lambda: all(s.status()["holder"] == leader.identity for s in sidecars), 30, "all follow", poll=0.2)
    with contextlib.ExitStack() as stack:
        watches = [stack.enter_context(contextlib.closing(Watch(s))) for s in sidecars]
        for watch in watches:
            watch.line()
        start = boottime_ns()
        leader.terminate()
        return (first_leader(watches)[1] - start) / MS


def replicas(store: Store, count: int) -> Cost:
    """The time is the median of five handovers."""
    with contextlib.ExitStack() as stack:
        sidecars = [stack.enter_context(contextlib.closing(store.sidecar(*OPTIONS, elections=[f"r{count}"])))
                    for _ in range(count)]
        cost = steady_cost(store, sidecars, store.follower_period_s)
        return dataclasses.replace(cost, ms=median([handover_ms(sidecars) for _ in range(5)]))


def start_jobs_ms(calls: list[RawCall]) -> float:
    start = boottime_ns()
    for i, call in enumerate(calls):
        call.ask(f"job{i}", 1)
    for call in calls:
        answer = call.answer()
        assert answer.startswith("run "), answer
    return (boottime_ns() - start) / MS


def jobs(store: Store, count: int) -> Cost:
    """All jobs are due at once, and keep running. The time is until the last one has started."""
    with contextlib.ExitStack() as stack:
        sidecar = stack.enter_context(contextlib.closing(store.sidecar(*OPTIONS, elections=[f"j{count}"])))
        sidecar.wait_leader()
        calls = [stack.enter_context(contextlib.closing(RawCall(sidecar))) for _ in range(count)]
        start_jobs_ms(calls)  # the first run of a job waits for one ttl
        for call in calls:
            call.end()
        time.sleep(0.01)  # the next due time
        elapsed = start_jobs_ms(calls)
        return dataclasses.replace(steady_cost(store, [sidecar]), ms=elapsed)


def scale(name: str, start: Callable[[Testbed], Store], measure: Callable[[Store, int], Cost], count: int,
          testbed: Testbed) -> Iterator[Row]:
    """The ratio is of requests for each election, replica or job. It is 1 if they grow linearly."""
    store = start(testbed)
    count = testbed.rounds(count, count // 10)
    few = measure(store, count // SMALLER)
    try:
        many = measure(store, count)
    except AssertionError:  # the server may be overloaded, which the smaller size helps to tell
        yield without_goal(f"{count // SMALLER} {measure.__name__} on {name}", str(few))
        raise
    texts = f"{count} {measure.__name__} on {name}", str(many), f"{few} with {count // SMALLER}"
    if many.requests is None or few.requests is None:
        yield without_goal(*texts)
    else:
        yield at_most(*texts, many.requests / few.requests / SMALLER, 1.1)


STORES = {"Redis": stores.redis, "Redlock": stores.redlock, "PostgreSQL": stores.postgres, "lock files": stores.local,
          "etcd": stores.etcd, "Kubernetes": stores.kubernetes}
GROUPS = [(f"scale/{name}/{measure.__name__}", functools.partial(scale, name, start, measure, count))
          for name, start in STORES.items() for measure, count in ((elections, 1000), (replicas, 500), (jobs, 200))]
