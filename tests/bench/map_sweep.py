"""Measures many cells of the map at once, and repeats those that were disturbed or are in doubt."""

import asyncio
import contextlib
import dataclasses
import itertools
import sys
from collections.abc import Awaitable, Callable

from bench.map_cells import HANG, Cell, Result
from bench.map_replica import now
from bench.map_trial import Trial
from bench.rows_takeovers import start_store
from bench.testbed import RoundTrips, Testbed
from kit.pg_wire import PgWire
from kit.violation import TooSlow

# With more trials at once, PostgreSQL is slow to accept connections, and the cells measure the benchmark's own load.
AT_ONCE = {"Redis": 80, "PostgreSQL": 40}
ALL_START_S = 40  # about as long as a trial, so that they don't come in waves
WARM_UP_MAX_S = 90
LAG_MAX_S = 0.4
DISTURBED_MAX = 3  # trials of one cell


async def settle(trial: Callable[[], Awaitable[Result | None]], differs: Callable[[Result], bool]) -> Result | None:
    """A cell at an edge is a race. So if its result differs from what is expected, two of three trials decide.
    A disturbed trial has no vote, but an overlap counts in any trial. None: too many were disturbed."""
    votes: list[Result] = []
    disturbed = 0
    while disturbed < DISTURBED_MAX:
        result = await trial()
        if result is None or (result.lag > LAG_MAX_S and not result.overlap):
            disturbed += 1
            continue
        votes.append(result)
        agreeing = [vote for vote in votes if differs(vote) == differs(result)]
        if result.overlap or len(agreeing) == 2 or not differs(votes[0]):
            return dataclasses.replace(result, tries=tuple(vote.gap for vote in votes))
    return dataclasses.replace(votes[0], tries=tuple(vote.gap for vote in votes)) if votes else None


class Lags:
    """Measures how late the event loop wakes up and gets a reply from the server."""
    NAP_S = 0.05

    def __init__(self, ping: Callable[[], object]) -> None:
        self._ping = ping
        self._lags: list[tuple[float, float]] = []  # when each ended, and its length

    async def watch(self) -> None:
        while True:
            due = now() + self.NAP_S
            await asyncio.sleep(self.NAP_S)
            await asyncio.to_thread(self._ping)
            self._lags.append((now(), now() - due))

    def longest(self, since: float) -> float:
        return round(max(lag for ended, lag in self._lags if ended > since), 3)


class OwnServer:
    """A PostgreSQL for one trial at a time, because commits can only hang on a whole server."""

    def __init__(self, testbed: Testbed, folder: str) -> None:
        self.port: int = start_store(testbed, "PostgreSQL", folder, connections=20).server.port
        self._session = testbed.closing(PgWire(self.port, "super", "app"))

    def hang_commits(self, hang: bool) -> None:
        self._session.ask(f"ALTER SYSTEM SET synchronous_standby_names = '{'nobody' if hang else ''}'")
        self._session.ask("SELECT pg_reload_conf()")


class Sweep:
    def __init__(self, testbed: Testbed, store: str) -> None:
        """`store`: "Redis" or "PostgreSQL"."""
        self._testbed, self._at_once = testbed, AT_ONCE[store]
        server = start_store(testbed, store, store, connections=6 * self._at_once + 20).server
        self._port = server.port
        self._idle_servers: list[OwnServer] = []
        if store == "Redis":
            self._lags = Lags(testbed.closing(RoundTrips(server)).measure_ms)
        else:
            session = testbed.closing(PgWire(server.port, "app", "app"))
            self._lags = Lags(lambda: session.ask(""))
        self._numbers = itertools.count()
        self._room, self._starting = asyncio.Semaphore(self._at_once), asyncio.Lock()

    def _new_trial(self, cell: Cell, stack: contextlib.ExitStack) -> Trial:
        election = f"e{next(self._numbers)}"
        if cell.fault != HANG:
            return Trial(cell, self._port, election, stack)
        server = self._idle_servers.pop()
        stack.callback(self._idle_servers.append, server)
        stack.callback(server.hang_commits, False)
        return Trial(cell, server.port, election, stack, server.hang_commits)

    async def _trial(self, cell: Cell) -> Result | None:
        async with self._room:
            async with self._starting:
                await asyncio.sleep(ALL_START_S / self._at_once)
            try:
                with contextlib.ExitStack() as stack:
                    trial = self._new_trial(cell, stack)
                    await asyncio.wait_for(trial.warm_up(), WARM_UP_MAX_S)
                    since = now()
                    return dataclasses.replace(await trial.measure(), lag=self._lags.longest(since))
            except (OSError, EOFError, TooSlow, asyncio.TimeoutError) as error:
                print(f"  {cell}: {error!r}", file=sys.stderr)
                return None

    async def measure(self, cells: list[Cell], differs: Callable[[Result], bool],
                      keep: Callable[[Result], None]) -> None:
        """Passes each result to `keep` as soon as it is settled. Leaves out the cells that could not be measured."""
        async def measure_cell(cell: Cell) -> None:
            if result := await settle(lambda: self._trial(cell), differs):
                keep(result)

        hangs = sum(cell.fault == HANG for cell in cells)
        self._idle_servers = [OwnServer(self._testbed, f"own{i}") for i in range(min(hangs, self._at_once))]
        longest_first = sorted(cells, key=lambda cell: -cell.seconds)
        tasks = [asyncio.create_task(self._lags.watch()), asyncio.gather(*map(measure_cell, longest_first))]
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()  # the watch ends only with an error
