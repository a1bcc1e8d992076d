"""guards/sqlite.sql on a real file."""

import contextlib
import sqlite3

import pytest

from clients.fences import read_guard
from clients.sql_race import TOKEN, execute, race

CALL = "REPLACE INTO gavel_fence VALUES ('billing', {})"


def connect(folder: str) -> sqlite3.Connection:
    """Installs the guard each time, as an application might."""
    connection = sqlite3.connect(f"{folder}/app.db", isolation_level=None, timeout=60)
    execute(connection, "PRAGMA synchronous = off", "CREATE TABLE IF NOT EXISTS entry (seen, token)")
    connection.executescript(read_guard("sqlite.sql"))
    return connection


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_racing_leaders(folder: str, journal: str) -> None:
    with contextlib.closing(connect(folder)) as first:
        execute(first, f"PRAGMA journal_mode = {journal}")
        race(lambda: connect(folder), CALL).assert_safe()


@pytest.mark.parametrize("token, message", [
    (TOKEN - 1, "stale"), ("'9'", "stale"), (TOKEN * 10, "looks like a lock's"),
    *((token, "invalid") for token in (0, -1, "NULL", "'abc'", "''", TOKEN + 0.5, 10**14 + 1))])
def test_a_refusal_rolls_back(folder: str, token: object, message: str) -> None:
    with contextlib.closing(connect(folder)) as connection:
        execute(connection, CALL.format(TOKEN))
        with pytest.raises(sqlite3.IntegrityError, match=message):
            execute(connection, "BEGIN IMMEDIATE", "INSERT INTO entry VALUES (0, 0)", CALL.format(token))
        assert execute(connection, "SELECT * FROM entry") == []


def test_accepted_tokens(folder: str) -> None:
    """Drivers may send a number as text or as a double."""
    with contextlib.closing(connect(folder)) as connection:
        execute(connection, f"REPLACE INTO gavel_fence VALUES ('other', {10**14})")
        for token in (1, TOKEN, TOKEN, str(TOKEN + 1), float(TOKEN + 2)):
            connection.execute(CALL.format("?"), (token,))
            assert execute(connection, "SELECT min(fence_token) FROM gavel_fence") == [(int(token),)]
