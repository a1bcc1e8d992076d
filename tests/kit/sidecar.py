"""Runs one sidecar and gives access to its log, listeners and signals."""

import atexit
import contextlib
import dataclasses
import functools
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any

from kit.clock import boottime_ns, wait_until
from kit.log_pipe import LogPipe
from kit.violation import TooSlow, Violation, check_end

BIN = os.path.abspath(os.environ.get("GAVEL_BIN", os.path.join(
    os.path.dirname(os.path.abspath(__file__)), "..", "..", "build", "release")))
# If BIN has only the static programs, this is the build with the test programs and a gavel that can preload a shim.
BUILD = os.environ.get("GAVEL_BUILD", BIN)
TIMING = os.environ.get("GAVEL_TIMING") == "1"
LONG = os.environ.get("GAVEL_LONG") == "1"
# Multiplies the longest counts of LONG, for a soak run.
SOAK = int(os.environ.get("GAVEL_SOAK", "1"))
# Added to time bounds when other tests run at the same time.
SLACK_MS = 0 if LONG else 400
GAVEL = os.path.join(BIN, "gavel")
GAVELCTL = os.path.join(BIN, "gavelctl")


@functools.cache
def _private_tmpdir():
    path = tempfile.mkdtemp(prefix="gv-")
    os.chmod(path, 0o1777)
    owner = os.getpid()
    atexit.register(lambda: os.getpid() == owner and shutil.rmtree(path, ignore_errors=True))
    return path


def clean_env(extra=None):
    """The environment without variables that configure gavel, or that lead to a sidecar of this user."""
    env = {k: v for k, v in os.environ.items()
           if not k.startswith("GAVEL_") and k not in ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID",
                                                       "RUNTIME_DIRECTORY", "XDG_RUNTIME_DIR")}
    env["TMPDIR"] = _private_tmpdir()
    env.update(extra or {})
    return env


def _for_shims(program: str, env: dict[str, str]) -> str:
    """A static gavel would ignore LD_PRELOAD."""
    return os.path.join(BUILD, "gavel") if program == GAVEL and "LD_PRELOAD" in env else program


def run(program, *args, env=None, timeout=30, **kwargs):
    """Runs gavel or gavelctl until it exits."""
    done = subprocess.run([_for_shims(program, env or {}), *args], env=clean_env(env), timeout=timeout, text=True,
                          stdin=subprocess.DEVNULL, capture_output=True, **kwargs)
    check_end(f"{program} {' '.join(args)}", done.returncode, done.stderr)
    return done


@dataclasses.dataclass
class Check:
    """The socket's reply to `check`."""
    line: str
    send: int
    receive: int
    leader: bool
    token: int = 0
    valid_ms: int = 0
    deadline: int = 0


@dataclasses.dataclass
class Reply:
    status: int
    headers: dict
    body: bytes

    def json(self):
        return json.loads(self.body)


@contextlib.contextmanager
def leaders_at_most(count: int, pods: Iterable["Sidecar"], election: str = "") -> Iterator[None]:
    """Goes around a wait, where a leader too many would otherwise look like a timeout."""
    try:
        yield
    except TooSlow as error:
        leaders = [pod.identity for pod in pods if pod.process.poll() is None and pod.leads(election)]
        if len(leaders) > count:
            raise Violation(f"too many leaders: {leaders}; {error}") from None
        raise


class Sidecar:
    def __init__(self, folder, store, identity="pod-a", elections=("a",), options=(), env=None,
                 http="localhost:0", health=":0", binary=GAVEL, prefix=()):
        self.folder = str(folder)
        self.store = store
        self.identity = identity
        self.elections = list(elections)
        self.options = list(options)
        self.env = dict(env or {})
        self.http, self.health = http, health
        self.binary = _for_shims(binary, self.env)
        self.prefix = list(prefix)
        self.socket_path = os.path.join(self.folder, identity[:20] + ".sock")
        self.page_dir = os.path.join(self.folder, identity[:20] + ".pages")
        self.process = None
        self.restarts = -1
        self._ended = []  # (exit status, log) of earlier processes
        try:
            self.start()
        except AssertionError:
            self._end()
            raise

    def command(self):
        elections = [x for e in self.elections for x in ("--election", e)]
        store = ["--store", self.store] if self.store else []  # otherwise set in the environment
        return [*self.prefix, self.binary, "run", *store, "--identity", self.identity, "--socket",
                self.socket_path, "--http", self.http, "--health", self.health,
                *self.page_options(), *elections, *self.options]

    def page_options(self):
        """Creates a page directory for this sidecar, unless the test names one."""
        if "--no-election" in self.options or "--page-dir" in self.options or "GAVEL_PAGE_DIR" in self.env:
            return []
        os.makedirs(self.page_dir, exist_ok=True)
        return ["--page-dir", self.page_dir]

    def page_path(self, election="a"):
        return os.path.join(self.page_dir, election + ".lease")

    def start(self):
        self.restarts += 1
        if self.process is not None:
            self._ended.append((self.wait(), self.text))
        self.started_ns = boottime_ns()
        self.process = subprocess.Popen(self.command(), env=clean_env(self.env),
                                        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                        stderr=subprocess.PIPE)
        self._log = LogPipe(self.process.stderr)
        wait_until(self._is_up, 20, f"{self.identity} has started")

    def _is_up(self):
        """The event `listening` comes too early: the pages don't exist yet, and the start can still fail."""
        assert self.process.poll() is None, f"ended with {self.process.poll()}:\n{self.log()}"
        return self.event("started")

    @property
    def text(self) -> list[str]:
        return self._log.lines()

    @property
    def events(self) -> list[Any]:
        return self._log.events()

    def log(self):
        return "\n".join(self.text)

    @property
    def pid(self):
        return self.process.pid

    def port_of(self, listener, address=None):
        for e in list(self.events):
            if e.get("event") == "listening" and e.get("listener") == listener \
                    and address in (None, e.get("address")):
                return e.get("port")
        return None

    @property
    def http_port(self):
        return self.port_of("http")

    @property
    def health_port(self):
        return self.port_of("health")

    def event(self, name, **fields):
        """Log events with this name and these fields."""
        return [e for e in list(self.events) if e.get("event") == name
                and all(e.get(k) == v for k, v in fields.items())]

    # Requests
    @contextlib.contextmanager
    def connection(self, timeout=10.0):
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as s:
            s.settimeout(timeout)
            s.connect(self.socket_path)
            yield s

    def ask(self, line, timeout=10.0):
        """Sends one line to the socket and returns the reply line."""
        with self.connection(timeout) as s:
            s.sendall(line.encode() + b"\n")
            return s.makefile("rb").readline().decode().rstrip("\n")

    def check(self, election=""):
        send = boottime_ns()
        line = self.ask(f"check {election}".strip())
        receive = boottime_ns()
        words = line.split(" ")
        if words[0] != "leader":
            return Check(line, send, receive, False)
        return Check(line, send, receive, True, *map(int, words[1:4]))

    def status(self, election=""):
        return json.loads(self.ask(f"status {election}".strip()))

    def request(self, path, method="GET", port=None, host="127.0.0.1", headers=None, timeout=10.0):
        connection = http.client.HTTPConnection(host, port or self.http_port, timeout=timeout)
        try:
            connection.request(method, path, headers=headers or {})
            reply = connection.getresponse()
            names = {k.lower(): v for k, v in reply.getheaders()}
            return Reply(reply.status, names, reply.read())
        finally:
            connection.close()

    def probe(self, path, **kwargs):
        return self.request(path, port=self.health_port, **kwargs)

    def metrics(self):
        """Returns {'gavel_leader{election="a"}': 1.0, ...}."""
        found = {}
        for line in self.probe("/metrics").body.decode().splitlines():
            match = re.fullmatch(r"([a-z_:]+(?:\{.*\})?) (\S+)", line)
            if match:
                found[match.group(1)] = float(match.group(2))
        return found

    def leads(self, election=""):
        return self.check(election).leader

    def state(self, election=""):
        return self.status(election)["state"]

    def expecting(self, state: str | None, election: str = "") -> contextlib.AbstractContextManager[None]:
        """Goes around a wait for this state. A slow test can miss `pending`, so that may end with a leader."""
        return leaders_at_most(0 if state in ("follower", "unknown") else 1, [self], election)

    def wait_state(self, state, timeout=10.0, election=""):
        with self.expecting(state, election):
            wait_until(lambda: self.state(election) == state, timeout, f"{self.identity} is {state}")
        return boottime_ns()

    def wait_leader(self, timeout=10.0, election=""):
        """Returns the first check that reports leader."""
        def ask():
            check = self.check(election)
            return check if check.leader else None
        return wait_until(ask, timeout, f"{self.identity} leads")

    # Signals and exit
    def signal(self, number):
        self.process.send_signal(number)

    def freeze(self):
        self.signal(signal.SIGSTOP)

    def thaw(self):
        self.signal(signal.SIGCONT)

    def terminate(self):
        self.signal(signal.SIGTERM)

    def kill9(self):
        self.signal(signal.SIGKILL)

    def wait(self, timeout=30.0):
        """Returns the exit status."""
        status = self.process.wait(timeout)
        self._log.wait_for_end(5)
        return status

    def stop(self, timeout=30.0):
        self.terminate()
        return self.wait(timeout)

    def open_files(self):
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def close(self):
        self._end()
        killed = self.process.returncode == -signal.SIGKILL
        for line in self.text:
            # LeakSanitizer prints this if the kill came during its check.
            interrupted = killed and re.match(r"==\d+==Unable to get registers", line)
            assert line.startswith("{") or interrupted, f"not a JSON line on stderr: {line!r}"

    def _end(self) -> None:
        """Kills the process if it is still running. Fails if any process of this sidecar crashed or
        printed a sanitizer report."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.kill()
        for status, lines in [*self._ended, (self.wait(), self.text)]:
            text = "\n".join(lines)
            check_end(self.identity, status, text)
            if status not in (0, 1, 64, 78, -signal.SIGKILL, -signal.SIGTERM):
                raise Violation(f"{self.identity} ended with {status}:\n{text[-4000:]}")
