"""Runs deploy/example/node as its README says, on two replicas. Only the sidecars' times are shorter."""

import http.client
import json
import os
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from e2e.manual.stores import start_replicated_store
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.daemon import Daemon
from kit.npm import install_pg
from kit.ports import free_port
from kit.postgres_server import Postgres, postgres_bin
from kit.readme import PATCH, ROOT, block_with, text_of
from kit.relay import Relay
from kit.sidecar import GAVELCTL, Sidecar, clean_env, run

PAGE = "deploy/example/node/README.md"
(OPTIONS,) = [line.split() for line in re.findall(r"^    gavel run (.*)", text_of(PAGE), re.MULTILINE)]


class Payments(ThreadingHTTPServer):
    """A payment service that charges once for each idempotency key. Its replies wait for `may_reply`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Payment)
        self.requests: list[tuple[int, object]] = []  # invoice and key
        self.may_reply = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def keys_of(self, invoice: int) -> list[object]:
        return [key for number, key in self.requests if number == invoice]

    def close(self) -> None:
        self.may_reply.set()
        self.shutdown()
        self.server_close()


class Payment(BaseHTTPRequestHandler):
    server: Payments

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append((body["invoice"], self.headers["Idempotency-Key"] or object()))
        self.server.may_reply.wait()
        self.send_response(200)
        self.end_headers()


class Service(Daemon):
    def __init__(self, sidecar: Sidecar, database: Relay, payments: Payments, **env: str) -> None:
        self.sidecar, self.database, self.port = sidecar, database, free_port()
        log = f"{sidecar.folder}/{self.port}.log"
        super().__init__(["node", "service.mjs"], log, cwd=sidecar.folder, env=clean_env({
            "GAVEL_SOCKET": sidecar.socket_path, "DATABASE_URL": f"postgres://app@127.0.0.1:{database.port}/app",
            "PAYMENTS_URL": f"http://127.0.0.1:{payments.server_port}", "PORT": str(self.port), **env}))
        self.wait_ready(self.is_healthy, 30)

    def request(self, method: str, path: str) -> int | None:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=40)
        try:
            connection.request(method, path)
            return connection.getresponse().status
        except ConnectionError:
            return None
        finally:
            connection.close()

    def is_healthy(self) -> bool:
        return self.request("GET", "/health") == 200


def follow_the_first_steps(folder: str, postgres: Postgres) -> None:
    install_pg(folder)  # so that the page's command finds a known version
    subprocess.run(["sh", "-ec", block_with("npm install", PAGE)], cwd=folder, check=True, timeout=150, env=clean_env({
        "CLIENTS": f"{ROOT}/sidecar/clients", "DATABASE_URL": postgres.url, "npm_config_prefer_offline": "true",
        "npm_config_audit": "false", "PATH": f"{postgres_bin()}:{os.environ['PATH']}"}))
    Path(folder, "service.mjs").write_text(text_of("deploy/example/node/service.mjs"))


@pytest.mark.parametrize("kind, failover", [("sentinel", "acknowledged"),
                                            pytest.param("postgres", "synchronous", marks=pytest.mark.long)])
def test_a_deploy_a_crash_and_a_freeze_charge_nothing_twice(kind: str, failover: str, folder: str, postgres: Postgres,
                                                            closing: Closing) -> None:
    store, env = start_replicated_store(kind, folder, closing)
    options = [option.replace("10s", "4s") for option in OPTIONS] + ["--ttl", "4s"]
    sidecars = [closing(Sidecar(folder, store, name, elections=(), options=options, env=env)) for name in "ab"]
    follow_the_first_steps(folder, postgres)
    payments = closing(Payments())
    services = [closing(Service(sidecar, closing(Relay(postgres.port)), payments, REPORT_MS="2000"))
                for sidecar in sidecars]

    def leader_and_follower() -> list[Service]:
        leader = wait_until(lambda: [service for service in services if service.sidecar.leads()], 30, "a leader")[0]
        return [leader, *(service for service in services if service is not leader)]

    def replace(old: Service) -> None:
        """The new process has the page's period, so no job runs any more."""
        services[services.index(old)] = closing(Service(old.sidecar, old.database, payments))

    def add_invoice(number: int, due: str = "now") -> None:
        postgres.sql(f"INSERT INTO invoice VALUES ({number}, '{due}')")

    def is_paid(number: int) -> bool:
        return bool(postgres.sql(f"SELECT 1 FROM invoice WHERE id = {number} AND paid"))

    assert services[0].request("POST", "/pay/1") == 404
    wait_until(lambda: postgres.sql("SELECT 1 FROM report"), 30, "the job has run")
    leader, follower = leader_and_follower()
    wait_until(lambda: re.search(rf"failover +{failover}",
                                 run(GAVELCTL, "status", "--socket", leader.sidecar.socket_path).stdout), 20, failover)

    # A deploy, between the payment of a locked request and its record.
    add_invoice(1, "infinity")
    with ThreadPoolExecutor() as threads:
        first = threads.submit(leader.request, "POST", "/pay/1")
        wait_until(lambda: payments.keys_of(1), 30, "the request pays")
        second = threads.submit(follower.request, "POST", "/pay/1")
        leader.process.terminate()
        wait_until(lambda: not leader.is_healthy(), 10, "the shutdown begins")
        payments.may_reply.set()
        assert (first.result(), second.result()) == (204, 204), leader.log() + follower.log()
    assert is_paid(1) and len(payments.keys_of(1)) == 1
    assert leader.process.wait(20) == 0
    replace(leader)
    follower.stop()
    assert follower.process.returncode == 0
    replace(follower)

    # A crash at the same point. The caller doesn't retry, so the loop sends the payment again, with the same key.
    payments.may_reply.clear()
    add_invoice(2, "infinity")
    leader, _ = leader_and_follower()
    with ThreadPoolExecutor() as threads:
        threads.submit(leader.request, "POST", "/pay/2")
        wait_until(lambda: payments.keys_of(2), 30, "the request pays")
        leader.kill()
    payments.may_reply.set()
    wait_until(lambda: is_paid(2), 30, "the next leader records the payment")
    assert len(payments.keys_of(2)) == 2 and len(set(payments.keys_of(2))) == 1
    replace(leader)

    # A freeze after require(), and before the guard.
    leader, _ = leader_and_follower()
    leader.database.hold_request_when(lambda data: b"BEGIN" in data)
    add_invoice(3)
    wait_until(lambda: leader.database.holding, 30, "the loop begins its transaction")
    leader.freeze()
    wait_until(lambda: is_paid(3), 30, "the next leader pays")
    sent = bytearray()
    leader.database.tap = lambda _direction, data, _time: sent.extend(data)
    leader.database.thaw_connections()
    leader.thaw()
    wait_until(lambda: b"COMMIT" in sent or "stale fencing token" in leader.log(), 10, "the late transaction ends")
    assert b"COMMIT" not in sent
    assert len(payments.keys_of(3)) == 1 and leader.is_healthy()
    assert "without gavel_guard" in postgres.psql("UPDATE invoice SET paid = false", check=False).stderr


def test_hosts_and_pods_get_the_command_s_options() -> None:
    assert f"args: [run, {', '.join(OPTIONS)}" in text_of(PATCH)
    hosts = block_with("GAVEL_STORE=", "deploy/docs/start/hosts.md#run-your-own-service")
    for option, value in zip(OPTIONS[::2], OPTIONS[1::2]):
        assert f"GAVEL_{option[2:].upper().replace('-', '_')}={value}\n" in hosts
