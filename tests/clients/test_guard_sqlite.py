"""guards/sqlite.sql on a real file."""

import contextlib
import re
import sqlite3
import subprocess
import threading

import pytest

from clients.fences import read_guard
from clients.languages import CLIENTS
from clients.released_guards import released_guard
from clients.sql_race import TOKEN, execute, race
from kit.readme import prose_of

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
def test_a_refusal_leaves_the_rollback_to_the_caller(folder: str, token: object, message: str) -> None:
    """If the guard ended the transaction, JDBC's ROLLBACK would fail, and it would never begin another."""
    with contextlib.closing(connect(folder)) as connection:
        execute(connection, CALL.format(TOKEN))
        with pytest.raises(sqlite3.IntegrityError, match=message):
            execute(connection, "BEGIN IMMEDIATE", "INSERT INTO entry VALUES (0, 0)", CALL.format(token))
        assert execute(connection, "SELECT fence_token FROM gavel_fence") == [(TOKEN,)]
        assert execute(connection, "ROLLBACK", "SELECT * FROM entry") == []


def test_accepted_tokens(folder: str) -> None:
    """Drivers may send a number as text or as a double."""
    with contextlib.closing(connect(folder)) as connection:
        execute(connection, f"REPLACE INTO gavel_fence VALUES ('other', {10**14})")
        for token in (1, TOKEN, TOKEN, str(TOKEN + 1), float(TOKEN + 2)):
            connection.execute(CALL.format("?"), (token,))
            assert execute(connection, "SELECT min(fence_token) FROM gavel_fence") == [(int(token),)]


@pytest.mark.parametrize("around", ["{}", "BEGIN; {} COMMIT;"], ids=["alone", "in a migration"])
@pytest.mark.parametrize("version", ["0.6.0", "0.7.0"])
def test_the_file_replaces_the_released_trigger(folder: str, around: str, version: str) -> None:
    released = released_guard("sqlite.sql", version)
    with contextlib.closing(sqlite3.connect(f"{folder}/app.db", isolation_level=None)) as connection:
        connection.executescript(released + CALL.format(TOKEN))
        connection.executescript(around.format(read_guard("sqlite.sql")))
        assert not connection.in_transaction
        connection.executescript(released)  # as an old replica may do
        with pytest.raises(sqlite3.IntegrityError, match="stale"):
            execute(connection, "BEGIN", CALL.format(TOKEN - 1))
        assert connection.in_transaction


def test_others_never_see_the_table_without_its_trigger(folder: str) -> None:
    with contextlib.closing(connect(folder)) as installer, contextlib.closing(connect(folder)) as other:
        seen: list[object] = []
        installer.set_trace_callback(
            lambda _: seen.append(execute(other, "SELECT name FROM sqlite_master WHERE type = 'trigger'")))
        installer.executescript(read_guard("sqlite.sql"))
        assert len(seen) > 2 and all(triggers == [("gavel_guard",)] for triggers in seen)


@pytest.mark.parametrize("journal", ["delete", "wal"])
def test_the_first_installation_waits_for_a_writer(folder: str, journal: str) -> None:
    """SQLite doesn't wait for the write lock in a transaction that has already read."""
    path = f"{folder}/app.db"
    with contextlib.closing(sqlite3.connect(path, isolation_level=None, timeout=60)) as installer, \
            contextlib.closing(sqlite3.connect(path, isolation_level=None, check_same_thread=False)) as writer:
        execute(installer, f"PRAGMA journal_mode = {journal}")
        release = threading.Timer(0.2, writer.rollback)

        def write_once_the_table_exists(statement: str) -> None:
            if "CREATE TABLE" not in statement and not release.ident:
                execute(writer, "BEGIN IMMEDIATE")
                release.start()
        installer.set_trace_callback(write_once_the_table_exists)
        try:
            installer.executescript(read_guard("sqlite.sql"))
        finally:
            release.join()
        assert execute(installer, "SELECT name FROM sqlite_master WHERE type = 'trigger'") == [("gavel_guard",)]


def test_the_documented_command_waits_for_a_writer(folder: str) -> None:
    (command,) = re.findall("`(sqlite3 .*?)`", prose_of("deploy/docs/guides/guards.md"))
    with contextlib.closing(connect(folder)) as writer:
        execute(writer, "BEGIN IMMEDIATE")
        with subprocess.Popen(command.replace("FILE", f"{folder}/app.db"), shell=True, cwd=CLIENTS) as shell:
            with pytest.raises(subprocess.TimeoutExpired):
                shell.wait(0.5)
            writer.rollback()
            assert shell.wait(60) == 0
