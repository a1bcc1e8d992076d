"""Redis over TLS: certificates, error messages, and no data in plain text."""

import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.takeovers import outlast_doubt
from kit.certificates import Authority
from kit.clock import wait_stopped, wait_until
from kit.ports import free_port
from kit.sentinel import MASTER, Sentinel
from kit.sidecar import GAVEL, Sidecar, run
from kit.tls_redis import TlsRedis
from kit.violation import TooSlow

FAST = ("--ttl", "1s", "--mode", "efficiency")


@pytest.fixture(scope="module")
def certs():
    """Creates all certificates once."""
    folder = tempfile.mkdtemp(prefix="gv-crt-")
    certs = Authority(folder + "/one")
    certs.server = certs.issue("server")
    certs.named = certs.issue("named", "DNS:localhost,DNS:redis.example")
    certs.expired = certs.issue("expired", days=-1)
    certs.client = certs.issue("client", "DNS:client")
    certs.other = Authority(folder + "/two", "other-ca")
    certs.other_server = certs.other.issue("server")
    certs.other_client = certs.other.issue("client", "DNS:client")
    yield certs
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def redis(folder, closing, certs):
    return closing(TlsRedis(folder + "/redis", certs, certs.server))


def wait_problem(sidecar, *words, timeout=20):
    """Waits until the log reports a store problem with these words."""
    def told():
        texts = [e["why"] for e in sidecar.event("store-connect-failed")] + \
                [e["problem"] for e in sidecar.event("store")]
        return next((t for t in texts if all(w in t for w in words)), None)
    try:
        return wait_until(told, timeout)
    except TooSlow:
        assert sidecar.state() == "unknown", f"it uses the server, instead of reporting {words}"
        raise TooSlow(f"{words} not in:\n{sidecar.log()}") from None


def test_tls_takeover(redis, start, certs):
    options = (*FAST, "--tls-ca", certs.file)
    a = start("pod-a", *options)
    token = a.wait_leader().token
    b = start("pod-b", *options)
    b.wait_state("follower")

    def connections():
        return len(re.findall(rf"laddr=127\.0\.0\.1:{redis.tls_port} ", redis.cli("CLIENT", "LIST")))
    wait_until(lambda: connections() == 4, 5, "each has a command and a subscriber connection")
    assert a.stop() == 0
    assert b.wait_leader().token > token
    assert b.stop() == 0


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_client_certificates(redis, start, certs, protocol):
    redis.cli("CONFIG", "SET", "tls-protocols", protocol)
    redis.cli("CONFIG", "SET", "tls-auth-clients", "yes")

    def client(identity, certificate):
        return start(identity, *FAST, "--tls-ca", certs.file, "--tls-cert",
                     certificate.certificate, "--tls-key", certificate.key)
    known = client("known", certs.client)
    known.wait_leader()
    stranger = client("stranger", certs.other_client)
    nobody = start("nobody", *FAST, "--tls-ca", certs.file)
    assert re.search("rejected the client certificate|does the server accept",
                     wait_problem(stranger, "certificate"))
    wait_problem(nobody, "--tls-cert and --tls-key")
    assert stranger.state() == "unknown" and nobody.state() == "unknown"


@pytest.mark.quick
def test_names_and_chains(redis, start, certs):
    by_name = start("by-name", *FAST, "--tls-ca", certs.file,
                    store=f"rediss://localhost:{redis.tls_port}")
    wait_problem(by_name, "not for localhost")
    unknown = start("unknown", *FAST)  # the system's CAs do not include the test CA
    wait_problem(unknown, "not trusted", "--tls-ca")
    redis.set_certificate(certs.expired)
    expired = start("expired", *FAST, "--tls-ca", certs.file)
    wait_problem(expired, "expired")
    for sidecar in (by_name, unknown, expired):
        assert sidecar.state() == "unknown" and sidecar.probe("/livez").status == 200
    redis.set_certificate(certs.named)  # all of them keep trying
    by_name.wait_leader(5)
    wait_problem(expired, "not for 127.0.0.1")


def test_system_cas(redis, start, certs):
    a = start("pod-a", *FAST, env={"SSL_CERT_FILE": certs.file})
    a.wait_leader()


@pytest.mark.quick
def test_system_cas_do_not_count_beside_tls_ca(redis: TlsRedis, start: Callable[..., Sidecar], certs: Any) -> None:
    wait_problem(start("pod-a", *FAST, "--tls-ca", certs.other.file, env={"SSL_CERT_FILE": certs.file}), "not trusted")


def test_untrusted_certificate_ends_leadership_at_the_deadline(redis, start, certs):
    a = start("pod-a", *FAST, "--tls-ca", certs.file)
    token = a.wait_leader().token
    redis.set_certificate(certs.other_server)
    redis.disconnect_clients()
    wait_problem(a, "not trusted")
    wait_stopped(lambda: a.event("state", **{"from": "leader", "to": "unknown"}), 20)
    assert not a.check().leader
    outlast_doubt(a)
    redis.set_certificate(certs.server)
    assert a.wait_leader(20).token > token


def test_without_tls_openssl_is_not_initialized(redis, folder, start):
    """OpenSSL would block when reading this FIFO as its configuration."""
    os.mkfifo(folder + "/openssl.cnf")
    a = start("pod-a", *FAST, store=f"redis://127.0.0.1:{redis.port}",
              env={"OPENSSL_CONF": folder + "/openssl.cnf"})
    a.wait_leader()


class Peer:
    """Accepts connections, records what it receives, and sends the same reply to everything."""

    def __init__(self, answer=b""):
        self.answer = answer
        self.received = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self._open = []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            self._open.append(client)
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        try:
            while data := client.recv(65536):
                self.received.append(data)
                client.sendall(self.answer)
        except OSError:
            pass

    def close(self):
        for end in (self._listener, *self._open):
            end.close()


@pytest.mark.parametrize("answer,words", [
    (b"", "the TLS handshake timed out"),
    (b"\x16\x03\x03\x00\x7a\x02\x00\x00\x76\x03\x03", "the TLS handshake timed out"),
    (b"-ERR unknown command\r\n", "does not speak TLS"),
    (bytes(range(256)), "does not speak TLS"),
])
def test_nothing_is_sent_in_plain_text(start, closing, certs, answer, words):
    peer = closing(Peer(answer))
    a = start("pod-a", *FAST, "--tls-ca", certs.file, store=f"rediss://127.0.0.1:{peer.port}",
              env={"GAVEL_STORE_PASSWORD": "clear-secret"})
    wait_problem(a, words)
    wait_until(lambda: peer.received, 5)
    assert all(data[:2] in (b"\x16\x03", b"\x15\x03") for data in peer.received)
    assert b"clear-secret" not in b"".join(peer.received)


def test_wrong_kind_of_port(redis, start, certs):
    plain = start("pod-a", *FAST, store=f"redis://127.0.0.1:{redis.tls_port}")
    wait_problem(plain, "rediss://")
    tls = start("pod-b", *FAST, "--tls-ca", certs.file, store=f"rediss://127.0.0.1:{redis.port}")
    wait_problem(tls, "TLS")


def test_sighup_reloads_the_files(redis, folder, start, certs):
    ca = folder + "/ca.pem"
    shutil.copy(certs.file, ca)
    # The ttl is much longer than the test.
    a = start("pod-a", "--ttl", "30s", "--mode", "efficiency", "--tls-ca", ca)
    token = a.wait_leader().token

    def reconnects():
        return a.metrics()["gavel_store_reconnects_total"]

    def wait_reconnect(do):
        before = reconnects()
        do()
        wait_until(lambda: reconnects() > before, 20, "it connects again")

    def reload_files():
        shutil.copy(certs.other.file, ca)
        a.signal(signal.SIGHUP)
        wait_until(lambda: a.event("reloaded", what="TLS files"), 5)
    redis.set_certificate(certs.other_server)
    redis.disconnect_clients()
    wait_problem(a, "not trusted")
    wait_reconnect(reload_files)
    with open(ca, "w") as f:
        f.write("nonsense")
    a.signal(signal.SIGHUP)
    failed = wait_until(lambda: a.event("reload-failed"), 5)[0]
    assert "--tls-ca" in failed["error"] and ca in failed["error"]
    wait_reconnect(redis.disconnect_clients)  # with the files read before
    assert a.check().token == token
    assert a.stop() == 0


def test_tls_with_sentinels(redis, folder, closing, start, certs):
    port = free_port()
    sentinel = closing(Sentinel(folder + "/sentinel", redis.tls_port, lines=[
        f"tls-port {port}", f"tls-cert-file {certs.server.certificate}",
        f"tls-key-file {certs.server.key}", f"tls-ca-cert-file {certs.file}",
        "tls-auth-clients no", "tls-replication yes"]))
    wait_until(lambda: sentinel.details()["flags"] == "master", 20, "the Sentinel finds the master")
    a = start("pod-a", *FAST, "--tls-ca", certs.file,
              store=f"rediss+sentinel://127.0.0.1:{port}/{MASTER}")
    a.wait_leader()
    b = start("pod-b", *FAST, store=f"rediss+sentinel://127.0.0.1:{port}/{MASTER}")
    wait_problem(b, "not trusted")
    assert a.stop() == 0


def config(certs, *options, store="rediss://h", env=None):
    return run(GAVEL, "config", "--store", store, "--election", "a", *options,
               env={"XDG_RUNTIME_DIR": "/tmp", **(env or {})})


def test_invalid_files_are_configuration_errors(folder, certs):
    key = folder + "/encrypted.key"
    subprocess.run(["openssl", "pkey", "-in", certs.client.key, "-aes256", "-passout",
                    "pass:secret", "-out", key], check=True, capture_output=True)
    certificate = certs.client.certificate
    for options, words in [
            (("--tls-ca", "/nonexistent/ca.pem"), ("--tls-ca", "/nonexistent/ca.pem", "No such")),
            (("--tls-ca", certs.client.key), ("--tls-ca", certs.client.key, "no certificate")),
            (("--tls-cert", certificate, "--tls-key", key), ("--tls-key", key, "encrypted")),
            (("--tls-cert", certificate, "--tls-key", certs.server.key),
             ("--tls-key", certs.server.key, "does not match")),
            (("--tls-cert", certificate), ("--tls-cert", "--tls-key")),
            (("--tls-key", key), ("--tls-key", "--tls-cert"))]:
        done = config(certs, *options)
        assert done.returncode == 78 and all(w in done.stderr for w in words), done.stderr
    done = run(GAVEL, "run", "--store", "rediss://h", "--election", "a", "--socket", "off",
               "--tls-ca", key)
    assert done.returncode == 78 and "--tls-ca" in done.stderr
    done = config(certs, "--tls-ca", certs.file, store="redis://h")
    assert done.returncode == 78 and "--tls-ca" in done.stderr and "does not use TLS" in done.stderr


def test_config_shows_files_and_warns_about_readable_keys(folder, certs):
    key = folder + "/client.key"
    shutil.copy(certs.client.key, key)
    os.chmod(key, 0o640)
    env = {"GAVEL_TLS_CERT": certs.client.certificate, "GAVEL_TLS_KEY": key}
    done = config(certs, "--tls-ca", certs.file, env=env)
    assert done.returncode == 0
    for option, path in (("tls-ca", certs.file), ("tls-cert", certs.client.certificate),
                         ("tls-key", key)):
        assert re.search(rf"^{option} +{re.escape(path)} ", done.stdout, re.MULTILINE)
    assert "--tls-key" in done.stderr and key in done.stderr and "warning" in done.stderr
    assert "PRIVATE KEY" not in done.stdout + done.stderr
    os.chmod(key, 0o600)
    assert config(certs, env=env).stderr == ""
