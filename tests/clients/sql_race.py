"""Leaders with old and new tokens race through a guard, on any database with a DB-API driver.

Each transaction counts the rows of a table, and adds a row with that count and its token. If the guard works, the
counts are 0, 1, 2 and so on, and the tokens never fall in that order.
"""

import collections
import contextlib
import dataclasses
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kit.sidecar import LONG, SOAK

TOKEN = 1_800_000_000_000
WRITERS = 5
COMMITS = 500 * SOAK if LONG else 100
COUNT = "SELECT count(seen) FROM entry"  # for count(*), MySQL starts threads, which is slow on a busy host
REFUSALS = ("stale", "outdated snapshot", "Deadlock", "Record has changed", "database is locked")


def execute(connection: Any, *statements: str) -> list[tuple[Any, ...]]:
    """Returns the rows of the last statement."""
    cursor = connection.cursor()
    for statement in statements:
        cursor.execute(statement)
    return list(cursor.fetchall())


@dataclasses.dataclass
class Result:
    outcomes: collections.Counter[str]
    stale_reads: int
    late_writes: int

    def assert_safe(self) -> None:
        assert self.stale_reads == 0 and self.late_writes == 0, self
        assert self.outcomes["stale"] > 0, "no late write was tried"


def _transaction(connection: Any, guard: str, token: int) -> str:
    execute(connection, "BEGIN")
    if random.random() < 0.25:  # as a framework may do
        execute(connection, COUNT)
        time.sleep(random.uniform(0, 0.003))
    [(count,)] = execute(connection, guard.format(token), COUNT)
    time.sleep(random.uniform(0, 0.003))
    end = random.choices(("COMMIT", "ROLLBACK"), (9, 1))[0]
    execute(connection, f"INSERT INTO entry VALUES ({count}, {token})", end)
    return end


def race(connect: Callable[[], Any], guard: str, setup: str = "SELECT 1") -> Result:
    """`guard` is a statement with {} for the token. `setup` runs once on each connection. The table `entry` must be
    empty."""
    outcomes: list[str] = []

    def write(_: int) -> None:
        with contextlib.closing(connect()) as connection:
            execute(connection, setup)
            while (commits := outcomes.count("COMMIT")) < COMMITS:
                assert len(outcomes) < 200 * COMMITS, f"too few commits: {collections.Counter(outcomes)}"
                token = TOKEN + commits // 5 - random.choice((0, 0, 0, 1, 2))
                try:
                    outcomes.append(_transaction(connection, guard, token))
                except connection.Error as error:
                    reasons = [reason for reason in REFUSALS if reason in str(error)]
                    assert reasons, error
                    outcomes.append(reasons[0])
                    connection.rollback()

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    with contextlib.closing(connect()) as connection:
        counts, tokens = zip(*execute(connection, "SELECT seen, token FROM entry ORDER BY seen, token"))
    assert len(counts) == outcomes.count("COMMIT")
    result = Result(collections.Counter(outcomes), stale_reads=len(set(range(len(counts))) - set(counts)),
                    late_writes=sum(later < earlier for earlier, later in zip(tokens, tokens[1:])))
    print(f"{setup}: {result}")
    return result
