"""guards/mysql.sql on Debian's MariaDB, and with --long on conda-forge's MySQL."""

import re
import subprocess
from collections.abc import Callable, Iterator

import pymysql
import pytest

from clients.careless_race import careless_race
from clients.fences import read_guard
from clients.released_guards import released_guard
from clients.sql_race import TOKEN, execute, race
from kit.mysql_server import Mysql, running
from kit.readme import FENCING, block_with, prose_of, text_of

GUARD = read_guard("mysql.sql")
TRIGGERS = block_with("CALL gavel_require_guard", *FENCING)  # with their table
CALL = "CALL gavel_guard('billing', {})"
WRITE = "INSERT INTO entry VALUES (0, 0)"
CHARGE = "INSERT INTO charge (token) VALUES (0)"
LEVEL = "SET SESSION TRANSACTION ISOLATION LEVEL "
LEVELS = ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
Connect = Callable[..., pymysql.Connection]


@pytest.fixture(scope="module", params=["mariadb", pytest.param("mysql", marks=pytest.mark.long)])
def server(request: pytest.FixtureRequest) -> Iterator[Mysql]:
    with running(request.param) as started:
        started.run_script("SELECT version(); CREATE USER owner@localhost; GRANT ALL ON app.* TO owner@localhost")
        yield started


def install(server: Mysql, guard: str) -> None:
    """Starts afresh. The owner may not create triggers, and `app` gets only the documented rights."""
    server.run_script("DROP DATABASE app; CREATE DATABASE app; DROP USER IF EXISTS app@localhost")
    server.run_script(guard, user="owner")
    server.run_script("""
        CREATE TABLE entry (seen bigint, token bigint);
        CREATE USER app@localhost;
        GRANT EXECUTE ON PROCEDURE gavel_guard TO app@localhost;
        GRANT SELECT, INSERT, UPDATE ON gavel_fence TO app@localhost;
        GRANT SELECT, INSERT ON entry TO app@localhost;""")


def add_charge(server: Mysql, triggers: str = TRIGGERS) -> None:
    server.run_script(triggers + "GRANT SELECT, INSERT, UPDATE, DELETE ON charge TO app@localhost;")


def assert_trigger_refuses(connection: pymysql.Connection, *statements: str) -> None:
    with pytest.raises(pymysql.Error, match="without gavel_guard"):
        execute(connection, *statements)
    connection.rollback()


@pytest.fixture
def connect(server: Mysql) -> Iterator[Connect]:
    install(server, GUARD)
    connections = []

    def add(user: str = "app") -> pymysql.Connection:
        connection = server.connect(user)
        connections.append(connection)
        return connection
    yield add
    for connection in connections:
        if connection.open:
            connection.close()


@pytest.mark.parametrize("level", LEVELS)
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


@pytest.mark.parametrize("version", ["0.6.0", "0.7.0", "this"])
def test_installing_again_keeps_tokens_and_rights(server: Mysql, connect: Connect, version: str) -> None:
    before = GUARD if version == "this" else released_guard("mysql.sql", version)
    install(server, before)
    running_leader = connect()
    execute(running_leader, "BEGIN", CALL.format(TOKEN), "COMMIT")
    server.run_script(GUARD, user="owner")
    add_charge(server)
    server.run_script(before, user="owner")  # as an old replica may do
    with pytest.raises(pymysql.Error, match="stale"):
        execute(connect(), "BEGIN", CALL.format(TOKEN - 1))
    for leader in (running_leader, connect()):
        execute(leader, "BEGIN", CALL.format(TOKEN), CHARGE, "COMMIT")
        assert_trigger_refuses(leader, CHARGE)


def test_the_file_for_migrations_has_the_same_statements() -> None:
    def statements(text: str, separator: str) -> list[str]:
        parts = re.split(separator, text[text.index("CREATE TABLE IF"):], flags=re.MULTILINE)
        return [part.strip("\n;") for part in parts if part.strip()]
    assert statements(read_guard("mysql_migration.sql"), "-- next statement") == statements(GUARD, "^DELIMITER .*|//$")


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


def test_the_installation_ends_with_the_refusals_on_the_page(server: Mysql, connect: Connect) -> None:
    add_charge(server)
    script = text_of("deploy/example/refused_on_mysql.sql")
    done = subprocess.run([*server.client("app"), "--force"], input=script, capture_output=True, text=True, timeout=60)
    errors = re.findall("^ERROR.*", re.sub(r" at line \d+", "", done.stderr), re.MULTILINE)
    assert errors == re.findall("ERROR 1644.*", script) != []
    assert execute(connect(), "BEGIN", CALL.format(TOKEN), "SELECT token FROM charge") == [(2,)]


@pytest.mark.parametrize("level", LEVELS)
def test_the_triggers_stop_careless_leaders(server: Mysql, connect: Connect, level: str) -> None:
    add_charge(server)
    late_writes, outcomes = careless_race(connect, CALL, LEVEL + level)
    assert late_writes == 0 and outcomes["ignored refusal: refused"] > 0


def test_careless_leaders_write_late_without_the_triggers(server: Mysql, connect: Connect) -> None:
    add_charge(server, TRIGGERS.splitlines()[0])
    late_writes, _ = careless_race(connect, CALL)
    assert late_writes > 0


@pytest.mark.parametrize("write", [CHARGE, CHARGE.replace("INTO", "IGNORE INTO"), "UPDATE charge SET token = 1",
                                   "DELETE FROM charge"])
def test_the_triggers_refuse_a_late_write_on_any_connection(server: Mysql, connect: Connect, write: str) -> None:
    add_charge(server)
    used, refused, used_by_a_job, reconnected, successor = (connect() for _ in range(5))
    execute(used, "BEGIN", CALL.format(TOKEN), CHARGE, write, CHARGE, "COMMIT")
    assert_trigger_refuses(used, write)  # with autocommit, even before it is late
    execute(used_by_a_job, "BEGIN", f"CALL gavel_guard('job/overdue', {TOKEN})", "COMMIT")
    execute(successor, "BEGIN", CALL.format(TOKEN + 1), "COMMIT")
    with pytest.raises(pymysql.Error, match="stale"):
        execute(refused, "BEGIN", CALL.format(TOKEN))
    refused.rollback()
    for connection in (used, refused, used_by_a_job, reconnected):
        assert_trigger_refuses(connection, write)
        assert_trigger_refuses(connection, "BEGIN", write)


def test_a_write_without_the_call_holds_up_the_successor(server: Mysql, connect: Connect) -> None:
    add_charge(server)
    execute(connect(), "BEGIN", CALL.format(TOKEN), "COMMIT", "BEGIN", CHARGE)
    with pytest.raises(pymysql.Error, match="Lock wait timeout"):
        execute(connect(), "SET innodb_lock_wait_timeout = 1", "BEGIN", CALL.format(TOKEN + 1))


def test_the_exceptions_for_other_code(server: Mysql, connect: Connect) -> None:
    page = prose_of(*FENCING)
    (one_login,) = re.findall(r"`(IF\(USER.*?)`", page)
    add_charge(server, TRIGGERS.replace("'billing'", one_login.replace("worker@", "app@").replace("g'", "g%'")))
    execute(connect("owner"), CHARGE)
    client = connect()
    assert_trigger_refuses(client, CHARGE)
    execute(client, *re.findall("`(SET @gavel_fenced.*?)`", page), CHARGE, "SET @gavel_fenced = FALSE")
    assert_trigger_refuses(client, CHARGE)
    execute(client, "BEGIN", "CALL gavel_guard('billing/7', 1)", CHARGE, "COMMIT")
