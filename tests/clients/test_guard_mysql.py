"""guards/mysql.sql on Debian's MariaDB, and with --long on conda-forge's MySQL."""

import contextlib
import os
import re
import tempfile
from collections.abc import Callable, Iterator

import pymysql
import pytest

from clients.fences import read_guard
from clients.sql_race import TOKEN, execute, race
from kit.daemon import TOOLS
from kit.mysql_server import MARIADB, Mysql

GUARD = read_guard("mysql.sql")
CALL = "CALL gavel_guard('billing', {})"
WRITE = "INSERT INTO entry VALUES (0, 0)"
LEVEL = "SET SESSION TRANSACTION ISOLATION LEVEL "
Connect = Callable[[], pymysql.Connection]


@pytest.fixture(scope="module", params=["mariadb", pytest.param("mysql", marks=pytest.mark.long)])
def server(request: pytest.FixtureRequest) -> Iterator[Mysql]:
    program = MARIADB
    if request.param == "mysql":
        program = os.path.realpath(f"{TOOLS}/newest-mysql-server/mysqld")
        if not os.path.exists(program):
            pytest.skip("no newest mysql-server; tests/run.sh --long installs it with micromamba")
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.closing(Mysql(folder, program)) as started:
        started.run_script(GUARD + """
            SELECT version();
            CREATE TABLE entry (seen bigint, token bigint);
            CREATE USER app@localhost;
            GRANT EXECUTE ON PROCEDURE gavel_guard TO app@localhost;
            GRANT SELECT, INSERT, UPDATE ON gavel_fence TO app@localhost;
            GRANT SELECT, INSERT ON entry TO app@localhost;""")
        yield started


@pytest.fixture
def connect(server: Mysql) -> Iterator[Connect]:
    """Empties the tables. Connects with only the documented rights."""
    server.run_script("DELETE FROM gavel_fence; DELETE FROM entry")
    connections = []

    def add() -> pymysql.Connection:
        connection = server.connect("app")
        connections.append(connection)
        return connection
    yield add
    for connection in connections:
        if connection.open:
            connection.close()


@pytest.mark.parametrize("level", ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_racing_leaders(connect: Connect, level: str) -> None:
    race(connect, CALL, LEVEL + level).assert_safe()


def test_the_race_fails_without_the_guard(connect: Connect) -> None:
    result = race(connect, "SELECT {}")
    assert result.late_writes > 0 and result.stale_reads > 0


@pytest.mark.parametrize("arguments, state, message", [
    (f"'billing', {TOKEN - 1}", "55000", f"stale fencing token {TOKEN - 1}.*{TOKEN}"),
    (f"'billing', {TOKEN * 10}", "22023", "looks like a lock's"),
    *((f"'new', {token}", "22023", f"invalid fencing token: {token}") for token in (0, -1, "NULL", 10**14 + 1)),
    *((f"{name}, 1", "22023", "invalid fence") for name in ("NULL", "repeat('x', 256)"))])
def test_a_refused_transaction_cannot_write_or_block(connect: Connect, arguments: str, state: str,
                                                     message: str) -> None:
    leader, refused = connect(), connect()
    execute(leader, "BEGIN", CALL.format(TOKEN), "COMMIT")
    with pytest.raises(pymysql.Error, match=message):
        execute(refused, "BEGIN", WRITE, f"CALL gavel_guard({arguments})")
    assert execute(refused, "GET DIAGNOSTICS CONDITION 1 @state = RETURNED_SQLSTATE", "SELECT @state") == [(state,)]
    with pytest.raises(pymysql.Error, match="READ ONLY"):
        execute(refused, WRITE)
    execute(leader, "BEGIN", CALL.format(TOKEN), "COMMIT")
    assert execute(refused, "COMMIT", "SELECT * FROM entry") == []
    execute(refused, "BEGIN", CALL.format(TOKEN + 1), WRITE, "COMMIT")


def test_autocommit_is_refused(connect: Connect) -> None:
    leader = connect()
    for _ in range(2):  # the first refusal must not leave a transaction open
        with pytest.raises(pymysql.Error, match="protects nothing with autocommit"):
            execute(leader, CALL.format(TOKEN))
    execute(leader, "SET autocommit = 0", CALL.format(1), CALL.format(10**14), WRITE, "COMMIT")


def test_an_outdated_snapshot_is_refused(connect: Connect) -> None:
    old, new = connect(), connect()
    for _ in range(2):  # at first, the snapshot lacks the fence's row
        execute(new, "BEGIN", "SELECT * FROM entry")
        execute(old, "BEGIN", CALL.format(TOKEN), WRITE, "COMMIT")
        with pytest.raises(pymysql.Error, match="outdated snapshot|Record has changed"):  # MariaDB may notice first
            execute(new, CALL.format(TOKEN + 1))
        new.rollback()
    assert len(execute(new, "BEGIN", CALL.format(TOKEN + 1), "SELECT * FROM entry")) == 2


def test_names_are_compared_exactly(connect: Connect) -> None:
    for number, name in enumerate(("e", "E", "e ", "\u00e9", "\U0001f600", "\U0001f601", "e" * 255)):
        execute(connect(), "BEGIN", f"CALL gavel_guard('{name}', {TOKEN - number})", "COMMIT")
    with pytest.raises(pymysql.Error, match="stale"):
        execute(connect(), "BEGIN", "CALL gavel_guard(_latin1 x'e9', 1)")


def test_installing_again_keeps_tokens_and_rights(server: Mysql, connect: Connect) -> None:
    execute(connect(), "BEGIN", CALL.format(TOKEN), "COMMIT")
    server.run_script(GUARD)
    with pytest.raises(pymysql.Error, match="stale"):
        execute(connect(), "BEGIN", CALL.format(TOKEN - 1))


@pytest.mark.parametrize("frozen", ["idle", "sending", "receiving"])
def test_the_documented_timeouts_end_a_frozen_leader(server: Mysql, connect: Connect, frozen: str) -> None:
    (timeouts,) = re.findall(f"{'MariaDB' if server.is_mariadb else 'MySQL'}: (SET .*);", GUARD)
    old = connect()
    execute(old, "BEGIN", CALL.format(TOKEN), WRITE, timeouts.replace("5", "1"))
    query = b"\x03SELECT repeat('x', 8000000)"
    packet = len(query).to_bytes(4, "little") + query
    old._sock.sendall({"idle": b"", "sending": packet[:10], "receiving": packet}[frozen])
    assert execute(connect(), "SET innodb_lock_wait_timeout = 20", "BEGIN", CALL.format(TOKEN + 1),
                   "SELECT * FROM entry") == []
