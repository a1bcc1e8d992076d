"""gavel_guard of guards/postgres.sql, and the SQL that the manual shows for it."""

import contextlib
import itertools
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import pytest

from e2e.support.replicas import Closing
from kit import postgres_server
from kit.clock import wait_until
from kit.daemon import TOOLS
from kit.pg_wire import PgError, PgWire
from kit.postgres_server import Postgres, make_cluster, psql_program
from kit.readme import FENCING, block_with, prose_of, text_of
from kit.violation import in_time

pytestmark = pytest.mark.quick

GUARD = text_of("sidecar/clients/guards/postgres.sql")
OLD = 1_798_459_200_000
NEW = OLD + 1
WRITE = "INSERT INTO charge (token) VALUES (1)"


def guard(token: int | str, fence: str = "billing", evict_after: str | None = None) -> str:
    if evict_after is None:
        return f"CALL gavel_guard('{fence}', {token})"
    return f"CALL gavel_guard('{fence}', {token}, evict_after => '{evict_after}')"


def older_call(token: int, fence: str = "billing") -> str:
    return f"SELECT gavel_fence('{fence}', {token})"


class Client(PgWire):
    def __init__(self, server: Postgres, role: str, database: str) -> None:
        super().__init__(server.port, role, database)
        self._server = server
        self._pid = self.ask("SELECT pg_backend_pid()")

    def begin(self, *statements: str) -> "Client":
        for statement in ("BEGIN", *statements):
            self.ask(statement)
        return self

    def commit(self, *statements: str) -> None:
        self.begin(*statements).ask("COMMIT")

    def assert_refused(self, pattern: str, *statements: str) -> None:
        with pytest.raises(PgError, match=pattern):
            self.begin(*statements)
        self.ask("ROLLBACK")

    def hang_in(self, statement: str, wait_event: str = "transactionid|tuple") -> None:
        """Sends the statement, and returns when the server waits in it."""
        self.send(statement)
        waits = f"SELECT 1 FROM pg_stat_activity WHERE pid = {self._pid} AND wait_event ~ '{wait_event}'"
        wait_until(lambda: self._server.sql(waits), 20, f"a wait for {wait_event}")


Connect = Callable[..., Client]


@pytest.fixture(scope="module", params=["debian", pytest.param("newest", marks=pytest.mark.long)])
def server(request: pytest.FixtureRequest) -> Iterator[Postgres]:
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, pytest.MonkeyPatch.context() as patch:
        data = None
        if request.param == "newest":
            programs = os.path.realpath(f"{TOOLS}/newest-postgresql")
            if not os.path.isdir(programs):
                pytest.skip("no newest postgresql; tests/run.sh --long installs it with micromamba")
            patch.setattr(postgres_server, "postgres_bin", lambda: programs)
            os.chmod(folder, 0o755)
            data = make_cluster(f"{folder}/pg")
        with contextlib.closing(Postgres(f"{folder}/pg", data=data)) as postgres:
            yield postgres


@pytest.fixture
def connect(server: Postgres, closing: Closing) -> Connect:
    """Installs the guard in an empty schema, as an ordinary role."""
    def connect_as(role: str = "app", database: str = "app") -> Client:
        return closing(Client(server, role, database))
    server.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION app")
    connect_as().commit(GUARD, "CREATE TABLE charge (token bigint)")
    return connect_as


def run_script(server: Postgres, script: str, **variables: int) -> None:
    options = [f"--set={name}={value}" for name, value in variables.items()]
    subprocess.run([psql_program(), "-Xq", "--set=ON_ERROR_STOP=1", *options, server.url],
                   input=script, text=True, check=True, timeout=30)


def test_both_calls_refuse_lower_tokens_on_the_same_row(connect: Connect) -> None:
    client = connect()
    for number, (first, second) in enumerate(itertools.product((guard, older_call), repeat=2)):
        fence = f"fence-{number}"
        client.commit(first(OLD, fence), second(OLD, fence), first(NEW, fence))
        client.ask(GUARD)  # running the file again forgets nothing
        client.assert_refused(f"55000 stale fencing token {OLD} for {fence}", second(OLD, fence))


def test_invalid_arguments(connect: Connect) -> None:
    client = connect()
    for token in (0, -1, "NULL", 10**14 + 1):
        client.assert_refused("22023 invalid fencing token", guard(token))
    for evict_after in ("0", "-1s", "0.1ms", "1 year"):
        client.assert_refused("22023 invalid evict_after", guard(OLD, evict_after=evict_after))
    client.assert_refused("22023 invalid fence", "CALL gavel_guard(NULL, 1)")
    client.commit(guard(1), guard(10**14))


@pytest.mark.parametrize("expected", ["invalid transaction termination", "as if the server used another language"])
def test_autocommit_assert_refused(connect: Connect, expected: str) -> None:
    client = connect()
    client.ask(GUARD.replace("invalid transaction termination", expected))
    with pytest.raises(PgError, match="25P01 .*autocommit"):
        client.ask(guard(NEW))
    client.begin(WRITE, guard(NEW), "SAVEPOINT s", guard(NEW), "ROLLBACK")
    assert client.ask("SELECT count(*) FROM charge") == "0", "the check has committed"
    client.commit(guard(OLD))


@pytest.mark.parametrize("level", ["REPEATABLE READ", "SERIALIZABLE"])
def test_a_successor_cannot_pass_with_an_outdated_snapshot(connect: Connect, level: str) -> None:
    old, new = connect(), connect()
    old.commit(guard(OLD))
    new.begin(f"SET TRANSACTION ISOLATION LEVEL {level}", "SELECT 1")
    old.commit(guard(OLD), WRITE)
    with pytest.raises(PgError, match="40001"):
        new.ask(guard(NEW, evict_after="1s"))


def test_different_fences_neither_wait_nor_conflict(connect: Connect) -> None:
    clients = [connect() for _ in range(3)]
    for token in (OLD, NEW):
        for number, client in enumerate(clients):
            client.begin("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", guard(token, f"billing/{number}"))
        for client in clients:
            client.ask("COMMIT")
        clients[0].ask("ANALYZE gavel_fence")  # a SELECT would now scan the whole table


def test_the_caller_s_search_path_is_ignored_and_its_settings_are_kept(connect: Connect) -> None:
    client = connect("super")
    schema = '"Odd\'s 100%"'
    client.commit(f"CREATE SCHEMA {schema}", f"SET LOCAL search_path = {schema}", GUARD, guard(NEW))
    client = connect("super")
    client.ask("CREATE TEMP TABLE gavel_fence (LIKE gavel_fence INCLUDING ALL); SET lock_timeout = '7s'")
    for path in ("public", "pg_temp"):
        client.ask(f"SET search_path = {path}")
        client.assert_refused("55000", f"CALL {schema}.gavel_guard('billing', {OLD})")
        client.begin(f"CALL {schema}.gavel_guard('billing', {NEW}, '1s')")
        assert (client.ask("SHOW search_path"), client.ask("SHOW lock_timeout")) == (path, "7s")
        client.ask("COMMIT")


def test_another_role_needs_only_the_rights_on_the_page(connect: Connect, server: Postgres) -> None:
    server.sql("CREATE ROLE writer LOGIN; GRANT USAGE ON SCHEMA public TO writer;"
               "GRANT SELECT, INSERT, UPDATE ON gavel_fence TO writer")
    old, new = connect().begin(guard(OLD)), connect("writer")
    new.assert_refused("55P03", "SET LOCAL lock_timeout = 10", guard(NEW, evict_after="10ms"))
    assert "may not evict" in new.notices[0]
    old.ask(WRITE)
    server.sql("GRANT pg_signal_backend TO writer")
    new.commit(guard(NEW, evict_after="10ms"))


@pytest.mark.parametrize("statement, wait_event, pool", [
    pytest.param("SELECT 1", "ClientRead", 1, id="idle"),
    pytest.param("COPY charge FROM STDIN", "ClientRead", 1, id="copy"),
    pytest.param("SELECT repeat('x', 10000) FROM generate_series(1, 100000)", "ClientWrite", 1, id="large result"),
    pytest.param("SELECT 1", "ClientRead", 10, id="pool"),
])
def test_a_frozen_leader_is_evicted(connect: Connect, statement: str, wait_event: str, pool: int) -> None:
    call = guard(OLD, evict_after="1s")
    connect().commit(call)
    connect().begin(call, WRITE).hang_in(statement, wait_event)
    for _ in range(pool - 1):
        connect().begin().hang_in(call)
    new = connect()
    began = time.monotonic()
    new.commit("SET LOCAL lock_timeout = '1s'", guard(NEW, evict_after="1s"))
    waited = time.monotonic() - began
    print(f"the successor waited {waited:.2f} s")
    assert waited >= 1 and new.ask("SELECT count(*) FROM charge") == "0"
    assert len([notice for notice in new.notices if "evicted" in notice]) == pool
    in_time(waited < 2, waited)


@pytest.mark.parametrize("holder, waiter", [
    pytest.param(guard(OLD), guard(NEW), id="no evict_after"),
    pytest.param(guard(OLD), guard(OLD, evict_after="10ms"), id="equal token"),
    pytest.param(guard(NEW), guard(OLD, evict_after="10ms"), id="lower token"),
    pytest.param(guard(OLD), guard(OLD * 10, evict_after="10ms"), id="token of a lock"),
    pytest.param(older_call(OLD), guard(NEW, evict_after="10ms"), id="older call"),
])
def test_other_holders_are_waited_for(connect: Connect, holder: str, waiter: str) -> None:
    first = connect().begin(holder)
    connect().assert_refused("55P03", "SET LOCAL lock_timeout = 50", waiter)
    first.ask("COMMIT")


def test_bystanders_are_not_evicted(connect: Connect, server: Postgres) -> None:
    key = int(connect().ask("SELECT gavel_guard_key('billing')"))
    server.sql("CREATE SCHEMA tenant AUTHORIZATION app")
    bystanders = [
        connect().begin(guard(OLD, "reports")),
        connect().begin("SET search_path = tenant", GUARD, guard(OLD)),
        connect().begin(guard(OLD), "COMMIT", "BEGIN", WRITE),
        connect().begin("SAVEPOINT s", guard(OLD), "ROLLBACK TO s"),
        connect().begin(f"SELECT pg_advisory_lock({key ^ 5})"),
        # In a copy of the database, the fence has the same key.
        connect(database="postgres").begin(f"SELECT pg_advisory_lock({key}), pg_advisory_lock({key ^ OLD})")]
    connect().begin(guard(OLD))
    connect().commit(guard(NEW, evict_after="10ms"))
    for client in bystanders:
        client.ask("COMMIT")


def test_only_the_first_16_fences_take_room_in_the_lock_table(connect: Connect) -> None:
    client = connect().begin(*[guard(OLD)] * 20, *(guard(OLD, f"billing/{number}") for number in range(40)))
    assert client.ask("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()") == "32"


@pytest.mark.parametrize("key", ["gavel_guard_key('billing')", f"gavel_guard_key('billing') # {OLD}"])
def test_a_stranger_s_advisory_lock_does_not_stall_the_guard(connect: Connect, key: str) -> None:
    connect().ask(f"SELECT pg_advisory_lock({key})")
    client = connect()
    client.commit("SET LOCAL lock_timeout = '1s'", guard(OLD))
    client.assert_refused("55000", guard(OLD - 1))


def add_the_trigger(server: Postgres, condition: str = "") -> None:
    lines = block_with("EXECUTE FUNCTION", *FENCING).replace("EXECUTE", f"{condition} EXECUTE")
    server.sql(f"DROP TABLE charge; {lines}", role="app")


def test_the_installation_ends_with_the_refusals_on_the_page(connect: Connect, server: Postgres) -> None:
    add_the_trigger(server)
    done = subprocess.run([psql_program(), "-X", server.url], input=block_with("BEGIN; CALL", *FENCING),
                          capture_output=True, text=True, timeout=30)
    assert re.findall("ERROR:.*", done.stderr) == block_with("ERROR:  stale", *FENCING).splitlines()
    assert connect().begin(guard(OLD)).ask("SELECT string_agg(token::text, ' ') FROM charge") == "2"


def test_the_trigger(connect: Connect, server: Postgres) -> None:
    add_the_trigger(server)
    client = connect()
    client.assert_refused("25000 INSERT on charge", WRITE)
    client.begin(guard(OLD), WRITE, "UPDATE charge SET token = 2")
    with pytest.raises(PgError, match="25000"):
        connect().ask(WRITE)  # as on another connection of the pool, or after a reconnect
    client.ask("COMMIT")
    assert client.ask("SELECT token FROM charge") == "2"
    client.assert_refused("25000 UPDATE", "UPDATE charge SET token = 3")
    client.assert_refused("25000 DELETE", older_call(OLD), "DELETE FROM charge")
    client.assert_refused("25000", "SAVEPOINT s", guard(OLD), "ROLLBACK TO s", WRITE)
    client.commit("SET LOCAL gavel.fenced = on", "DELETE FROM charge")
    assert client.ask("SELECT count(*) FROM charge") == "0"


def test_the_second_trigger_for_truncate(connect: Connect, server: Postgres) -> None:
    ((event, level),) = re.findall(r"`(BEFORE \w+)` and\s+`(FOR EACH \w+)`", prose_of(*FENCING))
    client = connect()
    client.commit(f"CREATE TRIGGER second {event} ON charge {level} EXECUTE FUNCTION gavel_require_guard()")
    client.assert_refused("25000 TRUNCATE", "TRUNCATE charge")
    client.commit(guard(OLD), "TRUNCATE charge")


def test_the_trigger_for_one_login(connect: Connect, server: Postgres) -> None:
    (condition,) = re.findall("`(WHEN .*?)`", prose_of(*FENCING))
    add_the_trigger(server, condition.replace("worker", "app"))
    connect("super").commit(WRITE)
    connect().assert_refused("25000", WRITE)


def test_a_jump_is_taken_for_a_lock_s_token_until_the_fence_is_raised(connect: Connect, server: Postgres) -> None:
    client = connect()
    client.commit(guard(OLD))
    client.assert_refused("22023 .* looks like a lock's", guard(OLD * 10))
    client.commit(guard(OLD))
    run_script(server, block_with("SELECT gavel_fence(", *FENCING), token=OLD * 10)
    client.commit(guard(OLD * 10))


def test_lowering_a_fence_lets_only_the_present_leader_in(connect: Connect, server: Postgres) -> None:
    client = connect()
    client.commit(guard(OLD * 10))
    client.assert_refused("55000", guard(NEW))
    for token in (NEW, OLD):  # a second, outdated repair changes nothing
        run_script(server, block_with(":wrong", *FENCING), token=token, wrong=OLD * 10)
    client.assert_refused("55000", guard(OLD))
    client.commit(guard(NEW))


def test_cleaning_up_lets_no_forgotten_token_pass(connect: Connect, server: Postgres) -> None:
    client = connect()
    recent, ancient = (int(time.time() - days * 86400) * 1000 for days in (6, 8))
    client.commit(guard(ancient), guard(ancient * 10, "lock/a"), guard(recent * 10, "lock/b"))
    for _ in range(2):
        run_script(server, text_of("deploy/example/clean_fences.sql"))
    assert server.sql("SELECT election FROM gavel_fence ORDER BY 1").split() == ["billing", "lock/b"]
    client.assert_refused("23514 .*token_too_old", guard(ancient * 10 - 1, "lock/a"))
    client.commit(guard(ancient), guard(recent * 10, "lock/a"))


def test_a_cleanup_that_times_out_forgets_nothing(connect: Connect, server: Postgres) -> None:
    """Many a .psqlrc sets ON_ERROR_ROLLBACK, with which a transaction goes on after an error."""
    client = connect()
    client.commit(guard(2, "lock/a"))
    client.begin(guard(OLD))
    run_script(server, text_of("deploy/example/clean_fences.sql"), ON_ERROR_STOP=0, ON_ERROR_ROLLBACK=1)
    client.ask("COMMIT")
    client.assert_refused("55000", guard(1, "lock/a"))
