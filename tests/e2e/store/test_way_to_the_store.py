"""When the way to the store changes, takeovers, jobs and locks go on working without a restart.

Each cell of the table is one change on one store. It tries all three while the connections for leases stay open, and
again after they have closed. The cells mostly wait, so they run at the same time. `pytest -s` prints their times."""

import contextlib
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from e2e.support.replicas import Closing
from e2e.support.ways import EtcdWay, PoolerWay, PostgresWay, RedisWay, SentinelWay, Way
from kit import http_jobs
from kit.clock import S, boottime_ns, wait_until
from kit.postgres_server import template
from kit.sidecar import LONG, Sidecar
from kit.violation import has_risen, in_time

CHANGES = {"slow_lookups": Way.slow_down_lookups, "moved_name": Way.move_name, "rotated_password": Way.rotate_password}
STORES: dict[str, type[Way]] = {"redis": RedisWay, "sentinel": SentinelWay, "postgres": PostgresWay,
                                "pooler": PoolerWay, "etcd": EtcdWay}
CELLS = [f"{change}-{store}" for change in CHANGES for store in STORES]
TIMES = () if LONG else ("--ttl", "4s", "--mode", "efficiency")
LIMIT_S = 30
FIRST_WAIT_S = 90
POLL_S = 0.2
STARTING = threading.Semaphore(3)  # or the servers would starve the sidecars that already run

Seconds = dict[str, float]


def run_job(pod: Sidecar, wait_s: int = LIMIT_S) -> None:
    reply = http_jobs.post(pod, once_per="1ms", election="own", wait=f"{wait_s}s")
    in_time(reply.status != 503, reply.body)
    assert reply.status == 200, reply.body
    http_jobs.delete(pod, reply, election="own")


def take_lock(pod: Sidecar, wait_s: int = LIMIT_S) -> None:
    reply = pod.request(f"/v1/locks/x?id=test&ttl=1m&wait={wait_s}s", "POST", timeout=2 * wait_s)
    in_time(reply.status != 503, reply.body)
    assert reply.status == 200, reply.body
    pod.request("/v1/locks/x?id=test", "DELETE")


def seconds_for(action: Callable[..., object], *arguments: object) -> float:
    began = boottime_ns()
    action(*arguments)
    return float(boottime_ns() - began) / S


class Cell:
    """Both sidecars compete in the election `shared`. `busy` also leads the election `own`, and runs its jobs."""

    def __init__(self, way: Way) -> None:
        def start(identity: str, *elections: str) -> Sidecar:
            options = ("--http-jobs", "--http-locks", *way.options, *TIMES)
            return way.closing(Sidecar(way.folder, None, identity, elections, options, way.env))

        self.busy = start("busy", "shared", "own")
        self.plain = start("plain", "shared")
        self.token = 0  # the last one of `shared`

    def pass_first_waits(self) -> None:
        take_lock(self.plain, FIRST_WAIT_S)
        run_job(self.busy, FIRST_WAIT_S)
        self.busy.wait_leader(FIRST_WAIT_S, "own")
        self.token = wait_until(lambda: self.busy.check("shared").token or self.plain.check("shared").token,
                                FIRST_WAIT_S, poll=POLL_S)

    def take_over(self, old: Sidecar, new: Sidecar) -> None:
        def new_token() -> int:
            if not self.busy.leads("own"):
                return 0
            if old.leads("shared"):
                old.ask("resign shared", LIMIT_S)
            token = int(new.check("shared").token)
            return token if has_risen(token, self.token) else 0

        self.token = wait_until(new_token, LIMIT_S, f"{new.identity} takes over", POLL_S)

    def try_all(self, close_connections: Callable[[], None]) -> Seconds:
        """The time of a takeover includes what is left of the new leader's pause after it has resigned."""
        old, new = (self.busy, self.plain) if self.busy.leads("shared") else (self.plain, self.busy)
        close_connections()
        with ThreadPoolExecutor() as pool:
            job = pool.submit(seconds_for, run_job, self.busy)
            lock = pool.submit(seconds_for, take_lock, self.plain)
            takeovers = [seconds_for(self.take_over, old, new), seconds_for(self.take_over, new, old)]
        return {"takeover": max(takeovers), "job": job.result(), "lock": lock.result()}


def run_cell(name: str) -> Seconds:
    change, store = name.split("-")
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.ExitStack() as stack:
        with STARTING:
            way = STORES[store](Path(folder), lambda thing: stack.enter_context(contextlib.closing(thing)))
            cell = Cell(way)
        try:
            cell.pass_first_waits()
            token = cell.busy.check("own").token
            CHANGES[change](way)
            early = cell.try_all(way.close_side_connections)
            in_time(cell.busy.check("own").token == token, "the leader lost its lease, but not its connection")
            late = cell.try_all(way.close_all_connections)
        except AssertionError as error:
            error.args = (f"{error}\nbusy:\n{cell.busy.log()}\nplain:\n{cell.plain.log()}",)
            raise
        return {what: max(early[what], late[what]) for what in early}


@pytest.fixture(scope="module")
def table(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[Seconds]]]:
    selected = {item.name for item in request.session.items}
    template()  # made once, before the threads need it
    with ThreadPoolExecutor(len(CELLS)) as pool:
        yield {name: pool.submit(run_cell, name) for name in CELLS if f"test_cell[{name}]" in selected}


@pytest.mark.parametrize("name", CELLS)
def test_cell(table: dict[str, Future[Seconds]], name: str) -> None:
    seconds = table[name].result()
    print(f"{name}: " + ", ".join(f"{what} {took:.1f} s" for what, took in seconds.items()))
    in_time(max(seconds.values()) <= LIMIT_S, seconds)


@pytest.mark.parametrize("store", STORES)
def test_waiter_for_a_lock_stays_until_the_file_has_the_new_password(folder: str, closing: Closing, store: str) -> None:
    way = STORES[store](Path(folder), closing)
    way.set_password("later-Zq")
    options = ("--no-election", "--http-locks", "--mode", "efficiency", *way.options)
    pod = closing(Sidecar(folder, None, elections=(), options=options, env=way.env))
    with ThreadPoolExecutor() as pool:
        call = pool.submit(take_lock, pod)
        wait_until(lambda: call.done() or pod.event("locks"), LIMIT_S, "the store refuses the old password")
        way.rotate_password("later-Zq")
        call.result()
