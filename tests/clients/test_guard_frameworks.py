"""The guards for PostgreSQL and MySQL under real frameworks: their migrations, and a reconnect behind the scenes."""

import contextlib
import functools
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from clients.fences import read_guard
from clients.sql_race import TOKEN, execute
from kit.mysql_server import Mysql, running
from kit.readme import FENCING, block_with, text_of

CALL = "CALL gavel_guard('billing', {})"
WRITE = "INSERT INTO charge (token) VALUES (0)"

DJANGO = """
import json, sys, django, pymysql
from django.conf import settings
from django.core.management import call_command
pymysql.install_as_MySQLdb()
settings.configure(INSTALLED_APPS=["billing"], DATABASES={"default": json.loads(sys.argv[1])})
django.setup()
call_command("migrate")
"""
EMPTY_MIGRATION = "from django.db.migrations import Migration"
ALEMBIC = """
from alembic import context
from sqlalchemy import create_engine
with create_engine(context.get_x_argument()[0]).connect() as connection:
    context.configure(connection=connection)
    with context.begin_transaction():
        context.run_migrations()
"""
# It freezes in an optional step, catches that step's error, and goes on to its write on a new connection.
LARAVEL = """<?php
require 'Illuminate/Database/autoload.php';
$manager = new Illuminate\\Database\\Capsule\\Manager;
$manager->addConnection(json_decode($argv[1], true));
$db = $manager->getConnection();
$db->transaction(function () use ($db, $argv) {
    $db->statement($argv[2]);
    $db->statement($argv[3]);
    try {
        $db->transaction(function () use ($db) { posix_kill(getmypid(), SIGSTOP); $db->select('SELECT 1'); });
    } catch (Exception $error) {
    }
    $db->table('charge')->insert(['token' => 0]);
});
"""


class Database(NamedTuple):
    connection: Any
    file: str
    triggers: list[str]  # with their table
    idle_timeout: str
    url: str
    django: dict[str, object]
    laravel: dict[str, object]


def statements(words: str) -> list[str]:
    return re.findall("[^;]+;", block_with(words, *FENCING))


@pytest.fixture(scope="module")
def mysql_servers() -> Iterator[Callable[[str], Mysql]]:
    """Starts each kind of server once."""
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda kind: stack.enter_context(running(kind)))


@pytest.fixture(params=["postgres", "mariadb", pytest.param("mysql", marks=pytest.mark.long)])
def database(request: pytest.FixtureRequest, mysql_servers: Callable[[str], Mysql]) -> Iterator[Database]:
    if request.param == "postgres":
        import psycopg2  # it is compiled for Debian's Python, and the oldest Python must load this file too
        port = request.getfixturevalue("postgres").port
        url = f"postgresql://app@127.0.0.1:{port}/app"
        with contextlib.closing(psycopg2.connect(url)) as connection:
            connection.autocommit = True
            yield Database(
                connection, "postgres.sql", statements("EXECUTE FUNCTION"),
                "SET idle_in_transaction_session_timeout = '1s'", url,
                django={"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": port, "USER": "app"},
                laravel={"driver": "pgsql", "host": "127.0.0.1", "port": port, "username": "app"})
        return
    server = mysql_servers(request.param)
    server.run_script("DROP DATABASE app; CREATE DATABASE app")
    with contextlib.closing(server.connect()) as connection:
        yield Database(
            connection, "mysql_migration.sql", statements("CALL gavel_require_guard"),
            "SET wait_timeout = 1", f"mysql+pymysql://root@/app?unix_socket={server.socket}",
            django={"ENGINE": "django.db.backends.mysql", "HOST": server.socket, "USER": "root"},
            laravel={"driver": "mysql", "unix_socket": server.socket, "username": "root"})


def write_migration(path: Path, database: Database, code: str, addition: str) -> None:
    path.parent.mkdir(parents=True)
    path.write_text(code.replace("postgres.sql", database.file) + addition)
    path.with_name(database.file).write_text(read_guard(database.file))


def migrate_with_django(database: Database, folder: Path) -> None:
    migration = folder / "billing/migrations/0002_guard.py"
    write_migration(migration, database, block_with("migrations.RunSQL", *FENCING),
                    f"    operations += [migrations.RunSQL({database.triggers!r})]\n")
    migration.with_name("__init__.py").touch()
    migration.with_name("0001_initial.py").write_text(EMPTY_MIGRATION)
    subprocess.run([sys.executable, "-c", DJANGO, json.dumps({**database.django, "NAME": "app"})], cwd=folder,
                   check=True, timeout=120)


def migrate_with_alembic(database: Database, folder: Path) -> None:
    triggers = "".join(f"    op.execute({statement!r})\n" for statement in database.triggers)
    write_migration(folder / "versions/guard.py", database, text_of("deploy/example/drivers/alembic_migration.py"),
                    triggers + "revision, down_revision = 'guard', None\n")
    (folder / "env.py").write_text(ALEMBIC)
    (folder / "alembic.ini").write_text("[alembic]\nscript_location = .\n")
    subprocess.run(["alembic", "-x", database.url, "upgrade", "head"], cwd=folder, check=True, timeout=120)


@pytest.mark.parametrize("migrate", [migrate_with_django, migrate_with_alembic], ids=["django", "alembic"])
def test_a_migration_installs_the_guard(database: Database, migrate: Callable[[Database, Path], None],
                                        tmp_path: Path) -> None:
    migrate(database, tmp_path)
    connection = database.connection
    execute(connection, "BEGIN", CALL.format(TOKEN), WRITE, "COMMIT", "SELECT 1")
    with pytest.raises(connection.Error, match="without gavel_guard"):
        execute(connection, WRITE)
    with pytest.raises(connection.Error, match="stale fencing token"):
        execute(connection, "BEGIN", CALL.format(TOKEN - 1))


@pytest.mark.long
@pytest.mark.parametrize("with_triggers", [True, False])
def test_the_triggers_stop_a_late_write_after_laravel_has_reconnected(database: Database, with_triggers: bool,
                                                                      tmp_path: Path) -> None:
    table_and_triggers = database.triggers if with_triggers else database.triggers[:1]
    execute(database.connection, *read_guard(database.file).split("-- next statement"), *table_and_triggers, "SELECT 1")
    (tmp_path / "leader.php").write_text(LARAVEL)
    settings = json.dumps({**database.laravel, "database": "app", "password": ""})
    with subprocess.Popen(["php", "leader.php", settings, database.idle_timeout, CALL.format(TOKEN)], cwd=tmp_path,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as leader:
        try:
            assert os.WIFSTOPPED(os.waitpid(leader.pid, os.WUNTRACED)[1])
            execute(database.connection, "BEGIN", CALL.format(TOKEN + 1), "COMMIT", "SELECT 1")
        finally:
            leader.send_signal(signal.SIGCONT)
        printed, _ = leader.communicate(timeout=60)
    assert ("without gavel_guard" in printed) == with_triggers, printed
    assert execute(database.connection, "SELECT count(*) FROM charge") == [(0 if with_triggers else 1,)]
