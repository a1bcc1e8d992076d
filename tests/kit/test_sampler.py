"""The sampler, tested with fake sidecars."""

import http.server
import json
import os
import socketserver
import threading
from contextlib import closing
from pathlib import Path

import pytest

from kit.clock import MS, boottime_ns, wait_until
from kit.ports import free_port
from kit.sampler import Sampler


class Fake:
    """A fake sidecar. `answer` is (token, valid_ms), or None for a follower."""

    def __init__(self, folder, identity, answer, port=0):
        self.http = f"localhost:{port}"
        self.identity = identity
        self.answer = answer
        self.gone = False
        self.asked = 0
        self.socket_path = os.path.join(str(folder), identity)
        fake = self

        class Lines(socketserver.StreamRequestHandler):
            def handle(self):
                for line in self.rfile:
                    assert line == b"check\n"
                    if fake.gone:
                        return
                    self.wfile.write(fake.line().encode())

        class Http(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_GET(self):
                body = json.dumps(fake.json()).encode()
                self.send_response(200 if fake.answer else 503)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        self.servers = [socketserver.ThreadingUnixStreamServer(self.socket_path, Lines),
                        http.server.ThreadingHTTPServer(("127.0.0.1", port), Http)]
        self.http_port = self.servers[1].server_port
        for server in self.servers:
            server.daemon_threads = True
            server.handle_error = lambda *_: None  # ignore clients that disconnect
            threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()

    def line(self):
        self.asked += 1
        if self.answer is None:
            return "follower -\n"
        token, valid_ms = self.answer
        return f"leader {token} {valid_ms} {boottime_ns() + valid_ms * MS}\n"

    def json(self):
        self.asked += 1
        token, valid_ms = self.answer or (None, 0)
        leader = self.answer is not None
        return {"identity": self.identity, "state": "leader" if leader else "follower",
                "leader": leader, "token": token, "valid_for_ms": valid_ms,
                "holder": self.identity if leader else ""}

    def close(self):
        for server in self.servers:
            server.shutdown()
            server.server_close()


@pytest.fixture
def fakes(tmp_path):
    pair = [Fake(tmp_path, "a", (5, 30)), Fake(tmp_path, "b", None)]
    yield pair
    for fake in pair:
        fake.close()


@pytest.mark.parametrize("way", ["http", "socket"])
def test_reports_a_handover(fakes, way):
    a, b = fakes
    sampler = Sampler(fakes, ways=(way,))
    assert sampler.wait_for_leader(0).replica == "a"
    a.answer = None
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 50 * MS)
    b.answer = (6, 30)
    change = sampler.wait_for_leader(since)
    assert (change.replica, change.token, change.state) == ("b", 6, "leader")
    wait_until(lambda: a.asked + b.asked > 22)  # two answers may be on their way
    summary = sampler.stop()
    assert summary["grants"] == 2 and summary["answers"] > 20


@pytest.mark.parametrize("way", ["http", "socket"])
@pytest.mark.parametrize("second,what", [((6, 500), "two leaders"), ((5, 500), "came from"),
                                         ((4, 500), "tokens fell")])
def test_reports_planted_violations(fakes, way, second, what):
    sampler = Sampler(fakes, ways=(way,))
    sampler.wait_for_leader(0)
    fakes[0].answer = (5, 500)
    fakes[1].answer = second
    wait_until(lambda: any(what in v for v in list(sampler.violations)), 5)
    with pytest.raises(AssertionError):
        sampler.stop()


def test_sidecar_restart(fakes, tmp_path):
    a, _ = fakes
    sampler = Sampler([a], ways=("socket",))
    sampler.wait_for_leader(0)
    a.gone = True
    wait_until(lambda: any(c.state == "none" for c in list(sampler.changes)), 5)
    os.unlink(a.socket_path)
    again = Fake(tmp_path, "a", (7, 30))
    wait_until(lambda: any(c.token == 7 for c in list(sampler.changes)), 5)
    sampler.stop()
    again.close()


@pytest.mark.parametrize("fixed", [False, True])
def test_only_a_fixed_port_is_asked_again_after_it_was_closed(fixed: bool, fakes: list[Fake], tmp_path: Path) -> None:
    ended = Fake(tmp_path, "ended", None, free_port())  # which no other test will take
    if not fixed:
        ended.http = "localhost:0"
    ended.close()
    with closing(Sampler([fakes[0], ended], ways=("http",))) as sampler:
        wait_until(lambda: any(change.state == "none" for change in list(sampler.changes)), 5)
        (tmp_path / "next").mkdir()
        with closing(Fake(tmp_path / "next", "ended", None, ended.http_port)) as next_owner:
            rounds = fakes[0].asked + 100
            wait_until(lambda: fakes[0].asked > rounds, 30)
            assert (next_owner.asked > 0) == fixed
