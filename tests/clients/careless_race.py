"""Leaders race through a guard, but often leave its transaction before they write. Only a trigger can stop them.

Each leader adds its negated token to the table `charge` right after the guard, and later its token as the write. A
write is late if a higher token has passed the guard before it, in the order of the column `id`.
"""

import collections
import contextlib
import itertools
import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from clients.sql_race import COMMITS, COUNT, REFUSALS, TOKEN, WRITERS, execute


class _CarelessLeader:
    def __init__(self, connect: Callable[[], Any], guard: str, setup: str) -> None:
        self._connect, self._guard, self._setup = connect, guard, setup
        self._pool = [self._open(), self._open()]

    def _open(self) -> Any:
        connection = self._connect()
        execute(connection, self._setup)
        return connection

    def attempt(self, token: int) -> str:
        """Returns the mistake that it made, and whether the write was stored."""
        random.shuffle(self._pool)
        mistake = random.choice(("none", "commit", "rollback", "reconnect", "other connection"))
        try:
            execute(self._pool[0], "BEGIN", self._guard.format(token), f"INSERT INTO charge (token) VALUES ({-token})")
        except self._pool[0].Error as error:
            assert any(reason in str(error) for reason in REFUSALS), error
            mistake = "ignored refusal"
        self._make(mistake)
        time.sleep(random.uniform(0, 0.02 if mistake != "none" else 0.002))
        try:
            execute(self._pool[0], f"INSERT INTO charge (token) VALUES ({token})")
            time.sleep(random.uniform(0, 0.002))
            execute(self._pool[0], "COMMIT")
            return f"{mistake}: stored"
        except self._pool[0].Error as error:
            assert mistake != "none" and any(reason in str(error) for reason in ("without gavel_guard", *REFUSALS))
            self._pool[0].rollback()
            return f"{mistake}: refused"

    def _make(self, mistake: str) -> None:
        if mistake == "none":
            return
        execute(self._pool[0], "COMMIT" if mistake in ("commit", "other connection") else "ROLLBACK")
        if mistake == "reconnect":
            self._pool[0].close()
            self._pool[0] = self._open()
        elif mistake == "other connection":
            self._pool.reverse()
        if random.random() < 0.75:  # otherwise the write has autocommit
            execute(self._pool[0], "BEGIN", COUNT)  # the read fixes a snapshot

    def close(self) -> None:
        for connection in self._pool:
            connection.close()


def careless_race(connect: Callable[[], Any], guard: str,
                  setup: str = "SELECT 1") -> tuple[int, collections.Counter[str]]:
    """Takes the arguments of race(). Returns the number of late writes, and the outcomes of all attempts."""
    outcomes: list[str] = []
    tokens = itertools.count(TOKEN)

    def write(_: int) -> None:
        with contextlib.closing(_CarelessLeader(connect, guard, setup)) as leader:
            token = next(tokens)
            while outcomes.count("none: stored") < COMMITS // 2:
                assert len(outcomes) < 200 * COMMITS, f"too few commits: {collections.Counter(outcomes)}"
                outcomes.append(leader.attempt(token))
                if outcomes[-1].startswith("ignored refusal") and random.random() < 0.3:
                    token = next(tokens)

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(WRITERS)))
    highest = late_writes = 0
    with contextlib.closing(connect()) as connection:
        for (token,) in execute(connection, "SELECT token FROM charge ORDER BY id"):
            highest = max(highest, -token)
            late_writes += 0 < token < highest
    print(f"{setup}: {late_writes} late writes, {collections.Counter(outcomes)}")
    return late_writes, collections.Counter(outcomes)
