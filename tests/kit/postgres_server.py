"""Runs a PostgreSQL server on a free port, as an unprivileged user. Its data is a copy of a
template cluster that is created once."""

import atexit
import collections
import contextlib
import fcntl
import functools
import glob
import os
import shutil
import signal
import subprocess
import tempfile

from kit.clock import wait_until
from kit.daemon import Daemon
from kit.ports import free_port
from kit.violation import TooSlow


@functools.cache
def postgres_bin():
    found = sorted(glob.glob("/usr/lib/postgresql/*/bin/postgres"),
                   key=lambda p: [int(number) for number in p.split("/")[4].split(".")])
    assert found, "PostgreSQL is missing: sh tests/run.sh installs it"
    return os.path.dirname(found[-1])


def psql_program() -> str:
    """The psql in Debian's PATH is a Perl script, which takes several times as long to start."""
    return postgres_bin() + "/psql"


def run_as_nobody():
    """Popen arguments to run a program as nobody, because PostgreSQL refuses to run as root."""
    return {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}


def chown_to_nobody(path):
    if os.geteuid() == 0:
        subprocess.run(["chown", "-R", "nobody:nogroup", path], check=True)


def make_cluster(folder):
    """Creates a cluster with a role and a database `app`. Returns its data folder."""
    os.mkdir(folder, 0o700)
    chown_to_nobody(folder)
    subprocess.run([postgres_bin() + "/initdb", "-D", folder + "/data", "-U", "super", "-A",
                    "trust", "--no-sync", "--locale=C.UTF-8", "-E", "UTF8"], check=True,
                   cwd="/", stdout=subprocess.DEVNULL, **run_as_nobody())
    for database, sql in (("postgres", "CREATE ROLE app LOGIN;\n"),
                          ("postgres", "CREATE DATABASE app;\n"),
                          ("app", "GRANT CREATE ON SCHEMA public TO app;\n")):
        subprocess.run([postgres_bin() + "/postgres", "--single", "-j", "-D", folder + "/data",
                        "-c", "fsync=off", database], input=sql, text=True, check=True, cwd="/",
                       stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **run_as_nobody())
    return folder + "/data"


@functools.cache
def _templates_folder() -> str:
    """Shared by all tests of one tests/run.sh. Otherwise each process has its own."""
    top = os.environ.get("GAVEL_SCRATCH", "")
    if not os.path.isdir(top):
        top = tempfile.mkdtemp(prefix="gv-pg-")
        atexit.register(shutil.rmtree, top, ignore_errors=True)
        os.chmod(top, 0o755)
    return top


def template(number=0):
    """Returns the data folder of a template cluster. All copies of one template have the same
    system identifier."""
    data = f"{_templates_folder()}/postgres-{number}"
    with open(data + ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(data):
            os.rename(make_cluster(f"{data}.{os.getpid()}"), data)
    return data


class Postgres(Daemon):
    def __init__(self, folder, options=(), data=None, cluster=0):
        """`data`: an existing data folder. Without it, the template `cluster` is copied."""
        self.folder = str(folder)
        self.port = free_port()
        self.options = list(options)
        os.makedirs(self.folder, exist_ok=True)
        parent = os.path.dirname(self.folder)
        if not os.stat(parent).st_mode & 0o001:  # a folder such as /tmp keeps its mode
            os.chmod(parent, 0o755)
        self.data = data or os.path.join(self.folder, "data")
        if data is None:
            subprocess.run(["cp", "-R", template(cluster), self.data], check=True)
        os.chmod(self.data, 0o700)
        chown_to_nobody(self.folder)
        super().__init__(self.command(), self.folder + "/postgres.log", cwd="/", **run_as_nobody())
        self.wait_ready(self._answers, 30)

    @property
    def url(self):
        return self.url_of("app")

    def url_of(self, role, database="app"):
        return f"postgres://{role}@127.0.0.1:{self.port}/{database}"

    def command(self):
        options = [x for o in ("listen_addresses=127.0.0.1", "fsync=off", "shared_buffers=16MB",
                               *self.options) for x in ("-c", o)]
        return [postgres_bin() + "/postgres", "-D", self.data, "-p", str(self.port), "-k", self.folder, *options]

    def start(self):
        super().start()
        self.wait_ready(self._answers, 30)

    def _answers(self):
        return self.psql("SELECT 1", check=False).returncode == 0

    def psql(self, sql, role="super", database="app", check=True, timeout=30):
        return subprocess.run([psql_program(), "-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", "-h",
                               "127.0.0.1", "-p", str(self.port), "-U", role, "-d", database,
                               "-c", sql], text=True, capture_output=True, check=check,
                              timeout=timeout)

    def sql(self, sql, **kwargs):
        """Runs one statement as the superuser. Columns are separated by |, rows by newlines."""
        return self.psql(sql, **kwargs).stdout.strip()

    def session(self, role="super", database="app"):
        """An interactive psql session, open until it is closed."""
        return Session(self.port, role, database)

    def locks(self):
        """The process of each advisory lock's holder."""
        out = self.sql("SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted "
                       "ORDER BY pid")
        return [int(line) for line in out.splitlines()]

    def row(self, election="a", namespace="default"):
        columns = ("token", "holder", "nonce", "backend", "clean", "prior", "server")
        out = self.sql(f"SELECT {', '.join(columns)} FROM gavel_election WHERE name = "
                       f"'{election}' AND namespace = '{namespace}'")
        return dict(zip(columns, out.split("|"))) if out else None

    def sees_renewals_commit(self, seconds: float) -> bool:
        """Whether a leader's renewals commit within this time. Each then locks the same version of the election's row,
        under a new transaction id."""
        lockers: dict[str, set[str]] = collections.defaultdict(set)

        def has_three() -> bool:
            rows = self.sql("SELECT xmin, xmax FROM gavel_election WHERE xmax <> 0", check=False)
            for version, locker in (row.split("|") for row in rows.splitlines()):
                lockers[version].add(locker)
            return any(len(each) >= 3 for each in lockers.values())  # the writes before and after it may be two

        try:
            return bool(wait_until(has_three, seconds, poll=0.2))
        except TooSlow:
            return False

    def terminate_backend(self, pid):
        self.sql(f"SELECT pg_terminate_backend({pid})")

    def terminate_lockless_backends(self) -> None:
        """Ends the sidecars' connections that hold no lock, and waits until they are gone."""
        self.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'app' AND "
                 "pid NOT IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')")

    def promote(self):
        """Promotes a standby and waits until it is a primary."""
        self.sql("SELECT pg_promote()")
        wait_until(lambda: self.sql("SELECT pg_is_in_recovery()") == "f", 20)

    def children(self):
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children",
                  encoding="ascii") as f:
            return [int(pid) for pid in f.read().split()]

    def freeze(self):
        """Stops the server and all its processes with SIGSTOP."""
        super().freeze()
        for pid in self.children():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)

    def thaw(self):
        for pid in self.children():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)
        super().thaw()

    def stop(self, mode="fast"):
        """Like `pg_ctl stop -m MODE`."""
        number = {"smart": signal.SIGTERM, "fast": signal.SIGINT, "immediate": signal.SIGQUIT}
        if self.process.poll() is None:
            self.process.send_signal(number[mode])
            self.process.wait(20)

    def close(self):
        if self.process.poll() is None:
            self.thaw()
        self.stop("immediate")


def standby_of(primary, folder, name="s1", options=()):
    """Creates a streaming standby with pg_basebackup."""
    owner = ["-o", "nobody"] if run_as_nobody() else []
    subprocess.run(["install", "-d", "-m", "0700", *owner, folder], check=True)
    subprocess.run([postgres_bin() + "/pg_basebackup", "-h", "127.0.0.1", "-p", str(primary.port),
                    "-U", "super", "-D", folder + "/data", "-R", "-X", "stream", "-c", "fast",
                    "--no-sync", "-d", f"application_name={name}"], check=True, cwd="/", **run_as_nobody())
    return Postgres(folder, options, data=folder + "/data")


class Session:
    def __init__(self, port, role, database):
        self.process = subprocess.Popen(
            [psql_program(), "-X", "-A", "-t", "-q", "-h", "127.0.0.1", "-p", str(port), "-U", role, "-d",
             database], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            text=True, bufsize=1)

    def ask(self, sql):
        """Runs the statements and returns the lines they print."""
        self.process.stdin.write(f"{sql};\n\\echo --done\n")
        self.process.stdin.flush()
        lines = []
        for line in self.process.stdout:
            if line.rstrip("\n") == "--done":
                return lines
            lines.append(line.rstrip("\n"))
        raise AssertionError(f"psql ended: {lines}")

    def close(self):
        if self.process.poll() is None:
            self.process.stdin.close()
            self.process.kill()
        self.process.wait(10)
        self.process.stdout.close()
