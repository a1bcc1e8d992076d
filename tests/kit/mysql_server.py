"""Runs a MariaDB or MySQL server on a Unix socket, with an empty database `app`."""

import contextlib
import getpass
import os
import subprocess
import tempfile
from collections.abc import Iterator

import pymysql
import pytest

from kit.daemon import TOOLS, Daemon

MARIADB = "/usr/sbin/mariadbd"


class Mysql(Daemon):
    def __init__(self, folder: str, program: str = MARIADB) -> None:
        self.socket = f"{folder}/socket"
        self.is_mariadb = program == MARIADB
        options = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}",
                   "--innodb-log-buffer-size=2M", "--innodb-flush-log-at-trx-commit=0", "--skip-name-resolve"]
        if self.is_mariadb:
            options += ["--innodb-log-file-size=8M", "--log-bin=binlog"]  # MySQL has a binary log by default
            initialize = ["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"]
        else:
            options += ["--mysqlx=off", "--sync-binlog=0", "--secure-file-priv=NULL"]
            initialize = [program, *options, "--initialize-insecure"]
        done = subprocess.run(initialize, capture_output=True, text=True, timeout=240)
        assert done.returncode == 0, done.stdout + done.stderr
        super().__init__([program, *options, "--skip-networking", f"--socket={self.socket}"], f"{folder}/server.log")
        self.wait_ready(self._answers, 120)
        self.run_script("CREATE DATABASE app", database="mysql")

    def _answers(self) -> bool:
        try:
            pymysql.connect(unix_socket=self.socket, user="root").close()
        except pymysql.OperationalError:
            return False
        return True

    def client(self, user: str = "root", database: str = "app") -> list[str]:
        return ["mariadb", "--no-defaults", f"--socket={self.socket}", f"--user={user}", database]

    def run_script(self, text: str, database: str = "app", user: str = "root") -> None:
        """Uses the command-line client, because only that knows DELIMITER."""
        subprocess.run(self.client(user, database), input=text, text=True, check=True, timeout=60)

    def connect(self, user: str = "root") -> pymysql.Connection:
        return pymysql.connect(unix_socket=self.socket, user=user, database="app", autocommit=True, read_timeout=60)


@contextlib.contextmanager
def running(kind: str) -> Iterator[Mysql]:
    """`kind` is "mariadb" for Debian's MariaDB, or "mysql" for conda-forge's MySQL."""
    program = MARIADB
    if kind == "mysql":
        program = os.path.realpath(f"{TOOLS}/newest-mysql-server/mysqld")
        if not os.path.exists(program):
            pytest.skip("no newest mysql-server; tests/run.sh --long installs it with micromamba")
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, contextlib.closing(Mysql(folder, program)) as server:
        yield server
