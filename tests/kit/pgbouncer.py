"""Runs PgBouncer in front of a test's PostgreSQL server."""

import os
import shutil
import subprocess

from kit.daemon import Daemon
from kit.ports import free_port
from kit.postgres_server import chown_to_nobody, psql_program, run_as_nobody


class PgBouncer(Daemon):
    def __init__(self, folder, postgres, mode="transaction", size=5, options=(), passwords=None):
        """`passwords` has the roles that may connect, each with its password for the server."""
        self.folder = str(folder)
        self.port = free_port()
        os.makedirs(self.folder, exist_ok=True)
        with open(self.folder + "/users", "w", encoding="ascii") as f:
            for role, password in {"app": "", "super": "", **(passwords or {})}.items():
                f.write(f'"{role}" "{password}"\n')
        with open(self.folder + "/ini", "w", encoding="ascii") as f:
            f.write("[databases]\n"
                    f"* = host=127.0.0.1 port={postgres.port}\n"
                    "[pgbouncer]\n"
                    f"listen_addr = 127.0.0.1\nlisten_port = {self.port}\nunix_socket_dir =\n"
                    f"auth_type = trust\nauth_file = {self.folder}/users\n"
                    f"pool_mode = {mode}\ndefault_pool_size = {size}\n"
                    "admin_users = super\nmax_client_conn = 100\n" + "\n".join(options) + "\n")
        chown_to_nobody(self.folder)
        binary = shutil.which("pgbouncer") or "/usr/sbin/pgbouncer"
        super().__init__([binary, self.folder + "/ini"], self.folder + "/log", cwd="/", **run_as_nobody())
        self.wait_ready(self._answers, 10)

    def _answers(self):
        return subprocess.run([psql_program(), "-X", "-q", "-h", "127.0.0.1", "-p", str(self.port), "-U",
                               "super", "-d", "pgbouncer", "-c", "SHOW VERSION"],
                              capture_output=True, check=False).returncode == 0

    @property
    def url(self):
        return f"postgres://app@127.0.0.1:{self.port}/app"
