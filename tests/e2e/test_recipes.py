"""Runs the text of deploy/recipes.md on several pretended hosts, and checks what the page says will happen.

Only --long uses the default settings. Otherwise leases are shorter, and nobody waits for an older holder.
"""

import contextlib
import http.client
import json
import os
import re
import signal
import socket
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.daemon import Daemon
from kit.ports import free_port
from kit.postgres_server import Postgres
from kit.readme import ROOT, Block, assert_prints, blocks_in, text_of
from kit.redis_server import Redis
from kit.sidecar import BIN, LONG, clean_env

PAGE = text_of("deploy/recipes.md")
SECTIONS = dict(re.findall(r"^## (.*?)\n(.*?)(?=^## |\Z)", PAGE, re.DOTALL | re.MULTILINE))
STORE = "redis://redis.example.com"
SETTINGS = {} if LONG else {"GAVEL_TTL": "4s", "GAVEL_MODE": "efficiency"}
PATIENCE = 90
# The reader's programs. Each notes its events in one file, as "EVENT HOST [DETAIL]".
WORKER = """trap 'note stop "$1"; exit' TERM
note start "${1:-$GAVEL_TOKEN}"
sleep 1000 & wait"""
PROGRAMS = {
    "note": 'echo "$1 $HOST $2" >>events', "hostname": "echo 127.0.0.1", "worker": WORKER, "consume": WORKER,
    "server": "note serve", "migrate": "[ ! -e broken ] || exit 7; note start; sleep 0.3; note stop",
    "call": 'note start "$(date +%s.%N)"; while [ -e slow ]; do sleep 0.1; done; note stop'}


def recipe(title: str) -> list[Block]:
    return blocks_in(SECTIONS[title])


def family(pid: int) -> list[int]:
    found = [pid]
    with contextlib.suppress(OSError):
        for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
            found += family(int(child))
    return found


class Shell(Daemon):
    def send(self, number: int) -> None:
        for pid in family(self.process.pid) if self.running else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def status(self) -> int:
        return self.process.wait(PATIENCE)

    def close(self) -> None:
        """As if the host had crashed: no process gets to react to the end of another."""
        self.send(signal.SIGSTOP)
        self.send(signal.SIGKILL)
        self.process.wait()


class Hosts:
    def __init__(self, folder: str, store: str, closing: Closing) -> None:
        self.folder, self._store, self._closing = Path(folder), store, closing
        self._shells = 0
        (self.folder / "events").touch()
        for name, text in PROGRAMS.items():
            (self.folder / name).write_text(f"#!/bin/sh\n{text}\n")
            (self.folder / name).chmod(0o755)

    def start(self, host: str, text: str, **env: str) -> Shell:
        self._shells += 1
        home = self.folder / host
        home.mkdir(exist_ok=True)
        env = {"HOST": host, "GAVEL_IDENTITY": host, "RUNTIME_DIRECTORY": str(home), "TMPDIR": str(home),
               "GAVEL_HTTP": "off", "GAVEL_HEALTH": "off", "PATH": f"{self.folder}:{BIN}:{os.environ['PATH']}",
               **SETTINGS, **env}
        return self._closing(Shell(["bash", "-ec", text.replace(STORE, self._store)],
                                   f"{self.folder}/{self._shells}.log", cwd=self.folder, env=clean_env(env)))

    def run(self, text: str) -> str:
        """What an operator sees on another machine, without the progress on stderr."""
        shell = self.start("laptop", f"exec >output\n{text}")
        assert shell.status() == 0, shell.log()
        return (self.folder / "output").read_text()

    def wait_prints(self, block: Block) -> None:
        """Members and history are up to date only a moment after an event."""
        deadline = boottime_ns() + PATIENCE * S
        while True:
            try:
                return assert_prints(block.output, self.run(block.text))
            except AssertionError:
                if boottime_ns() > deadline:
                    raise
            time.sleep(0.3)

    def events(self, *names: str) -> list[list[str]]:
        lines = [line.split() for line in (self.folder / "events").read_text().splitlines()]
        return [line for line in lines if not names or line[0] in names]

    def story(self) -> list[str]:
        return [" ".join(line[:2]) for line in self.events()]

    def wait(self, condition: Callable[[], object]) -> None:
        try:
            wait_until(condition, PATIENCE, poll=0.1)
        except AssertionError:
            logs = "".join(path.read_text()[-1500:] for path in self.folder.glob("*.log"))
            raise AssertionError(f"{self.events()}\n{logs}") from None

    def wait_for(self, event: str) -> None:
        self.wait(lambda: self.story()[-1:] == [event])


@pytest.fixture
def hosts(folder: str, redis: Redis, closing: Closing) -> Hosts:
    return Hosts(folder, redis.url, closing)


def test_the_page_lists_its_recipes() -> None:
    assert re.findall(r"^- \[(.*)\]\(#", PAGE, re.MULTILINE) == list(SECTIONS)


def test_the_connection_test_and_the_three_lines_of_the_readme(hosts: Hosts) -> None:
    (status,) = re.findall(r"`(gavel status .*?)`", PAGE)
    assert hosts.run(status.replace("URL", STORE))
    assert hosts.start("laptop", status.replace("URL", f"redis://127.0.0.1:{free_port()}")).status() != 0

    readme = text_of("README.md").replace("redis://host", STORE)
    election, job, lock = re.findall(r"^  `(gavel .*)`$", readme, re.MULTILINE)
    os.symlink("migrate", hosts.folder / "nightly")
    for line, runs in ((job, 1), (lock, 2)):
        (hosts.folder / "events").write_text("")
        assert [shell.status() for shell in [hosts.start(host, line) for host in ("host-a", "host-b")]] == [0, 0]
        assert [event for event, *_ in hosts.events()] == ["start", "stop"] * runs
    hosts.start("host-a", f"unset GAVEL_IDENTITY; {election}")
    hosts.wait_for("start host-a")
    _, members = recipe("A single worker")
    hosts.wait(lambda: f"{socket.gethostname()}-exec" in hosts.run(members.text))


def test_a_single_worker_with_maintenance_a_crash_and_its_history(hosts: Hosts) -> None:
    """A leader that has skipped its first wait marks no release as clean, so this needs the default mode."""
    worker, members = recipe("A single worker")
    first = hosts.start("host-a", worker.text, GAVEL_IDENTITY="host-a-exec", GAVEL_MODE="correctness")
    hosts.wait_for("start host-a")
    hosts.start("host-b", worker.text, GAVEL_IDENTITY="host-b-exec", GAVEL_MODE="correctness")
    hosts.wait_prints(members)
    assert hosts.story() == ["start host-a"]

    (history,) = recipe("Why did leadership move?")
    for block, leader, changes in zip(recipe("Maintenance"), ("host-b", "host-a"), (2, 3), strict=True):
        assert_prints(block.output, hosts.run(block.text))
        hosts.wait_for(f"start {leader}")
        hosts.wait(lambda: hosts.run(history.text).count(" UTC ") == changes)
    first.close()
    hosts.wait_for("start host-b")
    assert hosts.story() == ["start host-a", "stop host-a", "start host-b", "stop host-b", "start host-a",
                             "start host-b"]
    tokens = [int(token) for _, _, token in hosts.events("start")]
    assert tokens == sorted(set(tokens))
    hosts.wait_prints(history)


def request(port: int, method: str, path: str) -> tuple[int, str | None, bytes]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        try:
            connection.request(method, path)
            reply = connection.getresponse()
        except ConnectionError:
            return 0, None, b""
        return reply.status, reply.getheader("Location"), reply.read()


def test_forwarding_to_the_leader(hosts: Hosts) -> None:
    (sidecar,) = recipe("Forwarding to the leader")
    (program,) = re.findall(r"```python\n(.*?)```", SECTIONS["Forwarding to the leader"], re.DOTALL)

    def start(host: str, port: int, http: str) -> Shell:
        hosts.start(host, sidecar.text.replace("8080", str(port)), GAVEL_HTTP=http)
        (hosts.folder / f"{host}.py").write_text(program.replace("8080", str(port)))
        return hosts.start(host, f"{sys.executable} {host}.py", PYTHONPATH=f"{ROOT}/sidecar/clients/python",
                           GAVEL_SOCKET=f"{hosts.folder}/{host}/gavel.sock")
    a, b, api = free_port(), free_port(), free_port()
    server = start("host-a", a, "off")
    hosts.wait(lambda: request(a, "POST", "/orders")[0] == 204)
    start("host-b", b, f"localhost:{api}")
    hosts.wait(lambda: request(b, "POST", "/orders")[:2] == (307, f"http://127.0.0.1:{a}/orders"))
    status = json.loads(request(api, "GET", "/v1/leader")[2])
    assert (status["leader"], status["holder_address"]) == (False, f"http://127.0.0.1:{a}")
    server.close()
    hosts.wait(lambda: request(b, "POST", "/orders")[0] == 204)


def test_migrations_at_start_up(hosts: Hosts) -> None:
    line, _ = recipe("Migrations at start-up")
    names = ("host-a", "host-b", "host-c")
    assert [shell.status() for shell in [hosts.start(host, line.text) for host in names]] == [0, 0, 0]
    assert [event for event, _ in hosts.events("start", "stop")] == ["start", "stop"] * 3
    for host in names:
        assert [event for event, where in hosts.events() if where == host] == ["start", "stop", "serve"]
    (hosts.folder / "broken").touch()
    assert hosts.start("host-d", line.text).status() == 7
    assert len(hosts.events("serve")) == 3


def test_migrations_with_the_database_as_the_store(hosts: Hosts, postgres: Postgres) -> None:
    _, line = recipe("Migrations at start-up")
    postgres.sql("ALTER DATABASE app OWNER TO app")
    assert hosts.start("host-a", line.text, DATABASE_URL=postgres.url).status() == 0
    assert postgres.sql("SELECT DISTINCT schemaname FROM pg_tables WHERE tableowner = 'app'") == "gavel"


def test_partitions(hosts: Hosts) -> None:
    (script,) = recipe("Partitions")

    def consumers() -> list[str]:
        running: dict[str, str] = {}
        for event, host, partition in hosts.events():
            if event == "start":
                assert running.setdefault(partition, host) == host, "two consumers"
            else:
                del running[partition]
        return sorted(running.values())
    first = hosts.start("host-a", script.text, GAVEL_SOCKET=f"{hosts.folder}/host-a/gavel.sock")
    hosts.wait(lambda: consumers() == ["host-a"] * 4)
    hosts.start("host-b", script.text, GAVEL_SOCKET=f"{hosts.folder}/host-b/gavel.sock")
    hosts.wait(lambda: consumers() == ["host-a", "host-a", "host-b", "host-b"])
    first.close()
    hosts.wait(lambda: len({part for _, host, part in hosts.events("start") if host == "host-b"}) == 4)


def test_a_rate_limited_api(hosts: Hosts) -> None:
    at_a_time, per_second = recipe("A rate-limited API")
    (hosts.folder / "slow").touch()
    callers = [hosts.start(f"host-{n}", at_a_time.text) for n in range(4)]
    hosts.wait(lambda: len(hosts.events()) >= 3)
    assert hosts.start("host-4", at_a_time.text.replace("--slots", "-w 1s --slots")).status() == 1
    assert hosts.start("host-5", at_a_time.text.replace("--slots 3", "--slots 4")).status() == 125
    assert len(hosts.events()) == 3
    (hosts.folder / "slow").unlink()
    assert [caller.status() for caller in callers] == [0] * 4

    (hosts.folder / "events").write_text("")
    callers = [hosts.start(f"host-{n}", per_second.text) for n in range(5)]
    assert [caller.status() for caller in callers] == [0] * 5
    times = sorted(float(when) for _, _, when in hosts.events("start"))
    assert len(times) == 5 and all(fourth - first >= 1 for first, fourth in zip(times, times[3:])), times


def test_a_preferred_site(hosts: Hosts) -> None:
    main, other = recipe("A preferred site")
    hosts.start("other", other.text.replace("5m", "1s"))
    hosts.wait_for("start other")
    site = hosts.start("main", main.text)
    hosts.wait_for("start main")
    site.close()
    hosts.wait_for("start other")
    assert hosts.story() == ["start other", "stop other", "start main", "start other"]
