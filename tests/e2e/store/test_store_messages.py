"""What the status says about a server that is silent, or that says too much."""

import contextlib
import http.server
import json
import os
import threading
from collections.abc import Callable

import pytest

from e2e.support.footprint import status_field
from e2e.support.replicas import Closing
from e2e.support.takeovers import wait_log, wait_status
from kit.clock import wait_until
from kit.json_http import connect, request
from kit.postgres_server import Postgres
from kit.sidecar import Sidecar
from kit.stores import STORES

QUICK = ("--ttl", "2s", "--mode", "efficiency", "--drain", "none")


@pytest.mark.parametrize("kind", ["redis", "postgres", "etcd"])
def test_timeouts_name_host_and_port(folder, closing, start, kind) -> None:
    route = closing(STORES[kind](folder + "/store")).route()
    relay, = route.relays
    url = route.url.replace("127.0.0.1", "localhost")
    before = start("before", *QUICK, store=url)
    before.wait_leader(60)
    relay.freeze()
    after = start("after", *QUICK, store=url)
    for pod in (before, after):
        wait_status(pod, reason="store-unreachable", detail=f"localhost:{relay.port}", timeout=60)


def test_late_writes_name_the_standby(folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
    primary = closing(Postgres(folder + "/pg", ["synchronous_standby_names=nobody"]))
    pod = start("a", *QUICK, "--http-jobs", "--http-locks", store=primary.url)
    hint = "a synchronous standby may be missing or lag"
    wait_status(pod, detail=hint, timeout=30)  # it is creating its table
    primary.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
    wait_log(pod, "did not reply in time; if only writes hang, " + hint, timeout=30)
    for path in ("/v1/locks/x?id=test&ttl=1m", "/v1/jobs/x?once_per=1m&ttl=1m&wait=2s"):
        wait_until(lambda: hint.encode() in pod.request(path, "POST", timeout=30).body, 30, path)


@pytest.mark.parametrize("path", ["/v3/kv/", "/v3/watch"])
def test_huge_reply_is_not_parsed(folder, closing, start, path) -> None:
    """2 MB of empty objects would take more memory than a pod has."""
    etcd = closing(STORES["etcd"](folder + "/store"))
    huge = json.dumps({"header": [{}] * 660_000}, separators=(",", ":")).encode() + b"\n"

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            status, reply = 200, huge
            if not self.path.startswith(path):
                status, answer = request(connect(etcd.server.port, None), "POST", self.path, body, {})
                reply = json.dumps(answer).encode()
            with contextlib.suppress(OSError):
                self.send_response(status)
                self.send_header("Content-Length", str(len(reply)))
                self.end_headers()
                self.wfile.write(reply)

        def log_message(self, *_: object) -> None:
            pass

    options = ("--ttl", "30s", "--mode", "efficiency", "--drain", "none", "--members", "off")
    start("leader", *options, store=etcd.route(direct=True).url).wait_leader(60)  # only followers watch
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            pod = start("a", *options, store=f"etcd://127.0.0.1:{server.server_port}")
            wait_log(pod, "the reply is too large", timeout=60)
            pod.stop()
        finally:
            server.shutdown()


def test_large_failures_do_not_add_up(start) -> None:
    """Parsed, this reply takes 7 MB. Each election pauses after it."""
    large = json.dumps({"a": [{}] * 32_000}, separators=(",", ":")).encode()

    class Stranger(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            with contextlib.suppress(OSError):
                self.send_response(200)
                self.send_header("Content-Length", str(len(large)))
                self.end_headers()
                self.wfile.write(large)

        def log_message(self, *_: object) -> None:
            pass

    def peak_kib(port: int, count: int) -> int:
        names = [f"e{i}" for i in range(count)]
        pod = start(f"pod-{count}", "--members", "off", store=f"etcd://127.0.0.1:{port}", elections=names,
                    env={"ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":quarantine_size_mb=1"})
        # With sanitizers, parsing all those replies can delay an answer for seconds.
        wait_until(lambda: all(json.loads(pod.ask(f"status {name}", 60))["reason"] in
                               ("store-refused", "store-unreachable") for name in names), 60, "all have failed")
        peak = status_field(pod.pid, "VmHWM")
        pod.stop()
        return peak

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Stranger) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            assert peak_kib(server.server_port, 16) < peak_kib(server.server_port, 1) + 40 * 1024
        finally:
            server.shutdown()
