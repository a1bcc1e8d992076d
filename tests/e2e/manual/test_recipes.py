"""Runs the guides' recipes on several pretended hosts, and checks what each guide says will happen."""

import contextlib
import http.client
import json
import os
import re
import socket
import sys
import time

import pytest

from e2e.manual.hosts import STORE, Hosts, Shell
from e2e.support.replicas import Closing
from kit.ports import free_port
from kit.readme import PATCH, ROOT, Block, assert_prints, block_with, blocks_in, guides, prose_of, text_of
from kit.redis_server import Redis


def recipe(name: str) -> list[Block]:
    return [block for block in blocks_in(text_of(*guides(name))) if block.kind == "recipe"]


@pytest.fixture
def hosts(folder: str, redis: Redis, closing: Closing) -> Hosts:
    return Hosts(folder, redis.url, closing)


def test_the_connection_test_and_the_four_lines_of_the_readme(hosts: Hosts) -> None:
    (status,) = re.findall(r"`(gavel status .*?)`", prose_of(*guides("exec")))
    assert hosts.run(status.replace("URL", STORE))
    assert hosts.start("laptop", status.replace("URL", f"redis://127.0.0.1:{free_port()}")).status() != 0

    readme = text_of("README.md").replace("redis://host", STORE)
    sidecar, election, job, lock = re.findall(r"^    (gavel .*)$", readme, re.MULTILINE)
    os.symlink("migrate", hosts.folder / "nightly")
    for line, runs in ((job, 1), (lock, 2)):
        (hosts.folder / "events").write_text("")
        assert [shell.status() for shell in [hosts.start(host, line) for host in ("host-a", "host-b")]] == [0, 0]
        assert [event for event, *_ in hosts.events()] == ["start", "stop"] * runs
    hosts.start("host-a", f"unset GAVEL_IDENTITY; {election}")
    hosts.wait_for("start host-a")
    _, members = recipe("exec#start-it-on-every-host")
    hosts.wait(lambda: f"{socket.gethostname()}-exec" in hosts.run(members.text))

    port = free_port()
    hosts.start("host-c", sidecar, GAVEL_HTTP=f"localhost:{port}")
    loop = start_loop(hosts, "host-c", port)
    hosts.wait(lambda: "write with" in loop.log())


def test_a_single_worker_with_maintenance_a_crash_and_its_history(hosts: Hosts) -> None:
    """A leader that has skipped its first wait marks no release as clean, so this needs the default mode."""
    worker, members = recipe("exec#start-it-on-every-host")
    first = hosts.start("host-a", worker.text, GAVEL_IDENTITY="host-a-exec", GAVEL_MODE="correctness")
    hosts.wait_for("start host-a")
    hosts.start("host-b", worker.text, GAVEL_IDENTITY="host-b-exec", GAVEL_MODE="correctness")
    hosts.wait_prints(members)
    assert hosts.story() == ["start host-a"]

    *maintenance, history = [block for anchor in ("pause-a-replica", "move-leadership-back", "see-why-leadership-moved")
                             for block in recipe(f"leadership#{anchor}")]
    for block, leader, changes in zip(maintenance, ("host-b", "host-a"), (2, 3), strict=True):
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


def start_loop(hosts: Hosts, host: str, port: int) -> Shell:
    (hosts.folder / f"{host}.py").write_text(block_with("while True:", "README.md").replace("4040", str(port)))
    return hosts.start(host, f"{sys.executable} {host}.py")


def test_the_sidecar_the_loop_and_the_endpoints_of_the_readme(hosts: Hosts) -> None:
    readme = text_of("README.md")
    (arguments,) = re.findall(r"^ +args: \[(.*)\]$", text_of(PATCH), re.MULTILINE)
    ((path, shown),) = re.findall(r"GET http://localhost:4040(\S+)\n +200 {…,(.*),…}", readme)
    sidecar = f"GAVEL_STORE={STORE} gavel " + arguments.replace(",", "")
    a, b, health = free_port(), free_port(), free_port()
    loop = start_loop(hosts, "host-a", a)
    hosts.wait(lambda: "skipping" in loop.log())
    hosts.start("host-a", sidecar, GAVEL_HTTP=f"localhost:{a}")
    hosts.wait(lambda: "write with" in loop.log())
    status, _, answer = request(a, "GET", path)
    assert status == 200 and re.search(re.sub(r"\d+", r"\\d+", shown), answer.decode())
    assert f"write with {json.loads(answer)['token']}" in loop.log()

    hosts.start("host-b", sidecar, GAVEL_HTTP=f"localhost:{b}", GAVEL_HEALTH=f"localhost:{health}")
    hosts.wait(lambda: b'"holder":"host-a"' in request(b, "GET", path)[2])
    assert request(b, "GET", path)[0] == 503
    ports = {"4040": b, "4041": health}
    endpoints = re.findall(r":(404[01])(/\w+)`", readme)
    assert [request(ports[port], "GET", endpoint)[0] for port, endpoint in endpoints] == [200] * 4


def test_the_loop_of_the_readme_works_only_after_a_fresh_yes(hosts: Hosts) -> None:
    answers = [(503, {"leader": False, "token": None, "valid_for_ms": 0}),
               (200, {"leader": True, "token": 1, "valid_for_ms": 50}),
               (200, {"leader": True, "token": 2, "valid_for_ms": 2000})]
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        loop = start_loop(hosts, "host-a", server.getsockname()[1])
        for status, answer in answers:
            with server.accept()[0] as connection:
                connection.recv(4096)
                time.sleep(0.1)  # the first yes expires on its way
                connection.sendall(f"HTTP/1.0 {status} \r\n\r\n{json.dumps(answer)}".encode())
    hosts.wait(lambda: "write with 2" in loop.log())
    assert loop.log().count("write with") == 1


def test_a_short_ttl_replaces_a_dead_host_sooner(hosts: Hosts) -> None:
    """With the default ttl, the lease would outlive the host by more than 6 s. The benchmark has the exact time."""
    (sidecar,) = recipe("leadership#take-over-within-a-second")
    a, b = free_port(), free_port()
    first = hosts.start("host-a", sidecar.text, GAVEL_HTTP=f"localhost:{a}", GAVEL_MODE="correctness")
    hosts.wait(lambda: request(a, "GET", "/v1/leader")[0] == 200)
    hosts.start("host-b", sidecar.text, GAVEL_HTTP=f"localhost:{b}", GAVEL_MODE="correctness")
    hosts.wait(lambda: b'"holder":"host-' in request(b, "GET", "/v1/leader")[2])
    first.close()
    died = time.monotonic()
    while not (answer := json.loads(request(b, "GET", "/v1/leader")[2]))["leader"]:
        assert time.monotonic() - died < 5
        time.sleep(0.1)
    assert answer["valid_for_ms"] <= 400


def test_forwarding_to_the_leader(hosts: Hosts) -> None:
    (sidecar,) = blocks_in(text_of("deploy/example/forward.md"))
    program = text_of("deploy/example/forward.py")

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
    (line,) = recipe("locks#migrate-a-database-at-start-up")
    names = ("host-a", "host-b", "host-c")
    assert [shell.status() for shell in [hosts.start(host, line.text) for host in names]] == [0, 0, 0]
    assert [event for event, _ in hosts.events("start", "stop")] == ["start", "stop"] * 3
    for host in names:
        assert [event for event, where in hosts.events() if where == host] == ["start", "stop", "serve"]
    (hosts.folder / "broken").touch()
    assert hosts.start("host-d", line.text).status() == 7
    assert len(hosts.events("serve")) == 3


def test_partitions(hosts: Hosts) -> None:
    (script,) = recipe("exec#share-partitions-among-hosts")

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
    at_a_time, per_second = recipe("locks#limit-the-calls-to-an-api")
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
    main, other = recipe("leadership#prefer-a-replica-or-a-site")
    hosts.start("other", other.text.replace("5m", "1s"))
    hosts.wait_for("start other")
    site = hosts.start("main", main.text)
    hosts.wait_for("start main")
    site.close()
    hosts.wait_for("start other")
    assert hosts.story() == ["start other", "stop other", "start main", "start other"]
