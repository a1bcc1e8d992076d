"""Runs the code of the manual's page on guards, and the files to which it links, with the real drivers."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from clients.fences import read_guard
from clients.languages import CLIENTS
from clients.released_guards import COMMITS, released_guard
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.npm import install_pg
from kit.pg_wire import PgError, PgWire
from kit.postgres_server import Postgres
from kit.readme import FENCING, block_with, text_of
from kit.sidecar import Sidecar

TOKEN = 1_798_459_200_000
EXAMPLES = "deploy/example"

# Each program passes the tokens on its input to the page's save(), and prints the result or the error in one line.
PYTHON_LOOP = """
FROM_THE_PAGE
import sys
for line in sys.stdin:
    try:
        print(str(save(int(line))).lower(), flush=True)
    except Exception as error:
        print("error", repr(error), flush=True)
"""
DJANGO = """
import django
from django.conf import settings
from django.db import models
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "app"}})
django.setup()
class Charge(models.Model):
    token = models.BigIntegerField()
    class Meta:
        app_label, db_table = "billing", "charge"
""" + PYTHON_LOOP
# The long part lasts until the next line of input, which becomes the report's text.
AROUND_LONG_WORK = """
class Report(models.Model):
    text = models.TextField(null=True)
    class Meta:
        app_label, db_table = "billing", "report"
def render(report):
    print("working", flush=True)
    return sys.stdin.readline().strip()
save = export
"""
SQLALCHEMY = """
from sqlalchemy import BigInteger, Column, Integer, orm
class Charge(orm.declarative_base()):
    __tablename__ = "charge"
    id = Column(Integer, primary_key=True)
    token = Column(BigInteger)
""" + PYTHON_LOOP
NODE = """
import { createInterface } from 'node:readline'
import pg from 'pg'
const { DATABASE_URL } = process.env
FROM_THE_PAGE
const save = token => guarded('billing', token, db => db.query('INSERT INTO charge (token) VALUES ($1)', [token]))
  .then(() => true, error => error.message.includes('stale fencing token') ? false : Promise.reject(error))
for await (const line of createInterface({ input: process.stdin })) {
  console.log(await save(Number(line)).then(String, error => `error ${error.message}`))
}
"""
JAVA = """
FROM_THE_PAGE
    public static void main(String[] arguments) {
        var source = new org.postgresql.ds.PGSimpleDataSource();
        source.setUrl("jdbc:postgresql://127.0.0.1:" + System.getenv("PGPORT") + "/app?user=app");
        for (var input = new java.util.Scanner(System.in); input.hasNextLong();) {
            try {
                System.out.println(save(source, input.nextLong()));
            } catch (SQLException error) {
                System.out.println("error " + error.getMessage().replace('\\n', ' '));
            }
        }
    }
}
"""


class Driver(NamedTuple):
    command: list[str]  # ends with the program's file
    program: str
    example: str  # its path below EXAMPLES
    transaction: str  # the words in the example that make it a transaction
    autocommit: str = ""  # what replaces them for autocommit


DRIVERS = {
    "django": Driver([sys.executable, "save.py"], DJANGO, "drivers/with_django.py", "transaction.atomic()",
                     "connection.cursor()"),
    "sqlalchemy": Driver([sys.executable, "save.py"], SQLALCHEMY, "drivers/with_sqlalchemy.py", "Session(engine)",
                         "Session(engine.execution_options(isolation_level='AUTOCOMMIT'))"),
    "pg": Driver(["node", "save.mjs"], NODE, "node/service.mjs", "await db.query('BEGIN')"),
    "jdbc": Driver(["java", "-XX:TieredStopAtLevel=1", "-cp", "/usr/share/java/postgresql.jar", "Save.java"], JAVA,
                   "drivers/Save.java", "db.setAutoCommit(false);"),
}


class Application:
    def __init__(self, driver: Driver, lines: str, folder: str, postgres: Postgres) -> None:
        Path(folder, driver.command[-1]).write_text(driver.program.replace("FROM_THE_PAGE", lines))
        env = {**os.environ, "DATABASE_URL": postgres.url.replace("postgres:", "postgresql:"),
               "PGHOST": "127.0.0.1", "PGPORT": str(postgres.port), "PGUSER": "app"}
        self.process = subprocess.Popen(driver.command, cwd=folder, env=env, stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)

    def send(self, token: int) -> None:
        print(token, file=self.process.stdin, flush=True)

    def result(self) -> str:
        return self.process.stdout.readline().strip()

    def save(self, token: int) -> str:
        self.send(token)
        return self.result()

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


@pytest.fixture(params=DRIVERS)
def driver(request: pytest.FixtureRequest, folder: str) -> Driver:
    if request.param == "pg":
        install_pg(folder)
    return DRIVERS[request.param]


@pytest.fixture
def database(postgres: Postgres, closing: Closing) -> PgWire:
    session = closing(PgWire(postgres.port, "app", "app"))
    session.ask(read_guard("postgres.sql"))
    session.ask(block_with("EXECUTE FUNCTION", *FENCING))
    session.ask("ALTER TABLE charge ADD invoice int;"
                "CREATE TABLE invoice AS SELECT generate_series(1, 2) AS id, false AS paid")
    return session


def printed_for(driver: Driver) -> str:
    """Node's example is a part of a whole service. The programs above supply Java's main(), and Python's models."""
    text = text_of(f"{EXAMPLES}/{driver.example}")
    if driver is DRIVERS["pg"]:
        return re.findall(r"const pool = .*?\n}\n", text, re.DOTALL)[0]
    if driver is DRIVERS["jdbc"]:
        return text.removesuffix("}\n")
    return re.sub("from billing.models import .*", "", text)


def wait_for_blocked(database: PgWire, count: int) -> None:
    wait_until(lambda: database.ask("SELECT count(*) FROM pg_locks WHERE NOT granted") == str(count), 30,
               f"{count} transactions wait for a lock")


def test_a_late_write_is_refused(driver: Driver, database: PgWire, postgres: Postgres, folder: str,
                                 closing: Closing) -> None:
    application = closing(Application(driver, printed_for(driver), folder, postgres))
    assert application.save(TOKEN) == "true"

    # The application freezes after it has passed the guard, and its successor writes.
    database.ask("BEGIN; LOCK charge")
    application.send(TOKEN)
    wait_for_blocked(database, 1)
    application.process.send_signal(signal.SIGSTOP)
    os.waitpid(application.process.pid, os.WUNTRACED)
    database.ask("COMMIT")
    database.ask(block_with("VALUES ($1);", *FENCING).replace("$1", str(TOKEN + 1)))
    application.process.send_signal(signal.SIGCONT)
    assert application.result().startswith("error")

    for _ in range(20):  # more often than a pool has connections
        assert application.save(TOKEN) == "false"
    assert application.save(TOKEN + 2) == "true"
    assert postgres.sql(f"SELECT token - {TOKEN} FROM charge ORDER BY id").split() == ["0", "1", "2"]


def test_with_autocommit_the_first_call_fails(driver: Driver, database: PgWire, postgres: Postgres, folder: str,
                                              closing: Closing) -> None:
    lines = printed_for(driver).replace(driver.transaction, driver.autocommit)
    application = closing(Application(driver, lines, folder, postgres))
    assert block_with("ERROR:  gavel_guard", *FENCING).removeprefix("ERROR:").strip() in application.save(TOKEN)
    assert database.ask("SELECT count(*) FROM charge") == "0"


@pytest.mark.parametrize("cure, read", [("session.expire_all()", "2"), ("", "1")])
def test_sqlalchemy_reads_again_after_the_guard(database: PgWire, postgres: Postgres, folder: str, closing: Closing,
                                                cure: str, read: str) -> None:
    database.ask("SET LOCAL gavel.fenced = on; INSERT INTO charge (token) VALUES (1)")
    lines = printed_for(DRIVERS["sqlalchemy"]).replace("session.expire_all()", cure)
    lines = lines.replace("session.begin():", "session.begin():\n            early = session.get(Charge, 1)")
    lines = lines.replace("Charge(token=token)", "Charge(token=session.query(Charge).filter_by(id=1).one().token)")
    application = closing(Application(DRIVERS["sqlalchemy"], lines, folder, postgres))

    old = closing(PgWire(postgres.port, "app", "app"))
    old.ask(f"BEGIN; CALL gavel_guard('billing', {TOKEN}); UPDATE charge SET token = 2")
    application.send(TOKEN)
    wait_for_blocked(database, 1)
    old.ask("COMMIT")
    assert application.result() == "true"
    assert database.ask("SELECT token FROM charge WHERE id = 2") == read


@pytest.mark.parametrize("version", COMMITS)
def test_the_file_upgrades_a_released_guard(postgres: Postgres, closing: Closing, version: str) -> None:
    released = released_guard("postgres.sql", version)
    postgres.sql("CREATE ROLE writer LOGIN; GRANT USAGE ON SCHEMA public TO writer")
    owner, writer = (closing(PgWire(postgres.port, role, "app")) for role in ("app", "writer"))
    owner.ask(released + "GRANT SELECT, INSERT, UPDATE ON gavel_fence TO writer")
    writer.ask(f"SELECT gavel_fence('billing', {TOKEN})")

    owner.ask(read_guard("postgres.sql") + block_with("EXECUTE FUNCTION", *FENCING))
    owner.ask("GRANT INSERT ON charge TO writer; GRANT USAGE ON charge_id_seq TO writer")
    owner.ask("SELECT pg_advisory_lock(gavel_guard_key('billing'))")  # stalls a guard that waits for this lock
    writer.ask(f"SET statement_timeout = '20s'; SELECT gavel_fence('billing', {TOKEN})")
    transaction = block_with("VALUES ($1);", *FENCING)
    writer.ask(transaction.replace("$1", str(TOKEN)))
    with pytest.raises(PgError, match="stale"):
        writer.ask(transaction.replace("$1", str(TOKEN - 1)))


def test_a_late_write_during_the_successors_work_is_refused(database: PgWire, postgres: Postgres, folder: str,
                                                            closing: Closing) -> None:
    database.ask("CREATE TABLE report AS SELECT 1 AS id, NULL::text AS text")
    lines = printed_for(DRIVERS["django"]) + AROUND_LONG_WORK
    old = closing(Application(DRIVERS["django"], lines, folder, postgres))
    assert old.save(TOKEN) == "working"
    new = closing(Application(DRIVERS["django"], lines, folder, postgres))
    assert new.save(TOKEN + 1) == "working"

    old.send(1)
    assert "stale fencing token" in old.result()
    new.send(2)
    assert new.result() == "none"
    assert database.ask("SELECT text FROM report") == "2"


@pytest.mark.parametrize("row_lock, charges", [("FOR UPDATE", "1"), ("", "3")])
def test_a_leader_a_job_and_a_lock_race(database: PgWire, postgres: Postgres, start: Callable[..., Sidecar],
                                        monkeypatch: pytest.MonkeyPatch, row_lock: str, charges: str) -> None:
    sidecar = start("pod-a", "--mode", "efficiency", store=postgres.url)
    sidecar.wait_leader()
    monkeypatch.setenv("GAVEL_SOCKET", sidecar.socket_path)
    monkeypatch.setenv("DATABASE_URL", postgres.url)
    monkeypatch.syspath_prepend(f"{CLIENTS}/python")
    page: dict[str, Any] = {}
    exec(text_of(f"{EXAMPLES}/drivers/same_row.py").replace("FOR UPDATE", row_lock), page)

    database.ask("BEGIN; LOCK charge")  # so that all three are past their guards before any of them charges
    with ThreadPoolExecutor() as threads:
        calls = [threads.submit(page["as_leader"], 1), threads.submit(page["as_job"], [1]),
                 threads.submit(page["with_lock"], 1)]
        try:
            wait_for_blocked(database, 3)
        finally:
            database.ask("COMMIT")
        for call in calls:
            call.result()
    assert database.ask("SELECT count(*) FROM charge") == charges

    page["as_leader"](2)  # the other two have not locked the leader out
    assert database.ask("SELECT count(*) FROM charge WHERE invoice = 2") == "1"
