"""PostgreSQL with TLS and libpq's own options and files. Configuration errors are reported
clearly."""

import os
import signal
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.faults import assert_hidden
from e2e.support.takeovers import wait_status
from kit.certificates import Authority
from kit.clock import S, boottime_ns, wait_until
from kit.postgres_server import Postgres
from kit.sidecar import Sidecar

SECRET = "hunter2-Zq"
# The tests themselves use the superuser, who needs no password.
RULES = {"trust": "host all all all trust\n",
         "scram": "host all super all trust\nhost all all all scram-sha-256\n",
         "tls-scram": "host all super all trust\nhostssl all all all scram-sha-256\n"}


@pytest.fixture
def server(folder, closing):
    """server(tls, rules): starts PostgreSQL. With TLS, its certificate is for localhost."""
    def one(tls, rules="trust", days=1):
        top = folder + ("/tls" if tls else "/plain")
        options = []
        if tls:
            authority = Authority(top + "/certificates")
            shown = authority.issue("server", "DNS:localhost", days)
            options = ["ssl=on", f"ssl_cert_file={shown.certificate}", f"ssl_key_file={shown.key}"]
        postgres = closing(Postgres(top, options))
        postgres.authority = top + "/certificates/ca.crt"
        postgres.sql(f"ALTER ROLE app PASSWORD '{SECRET}'")
        with open(postgres.data + "/pg_hba.conf", "w", encoding="ascii") as f:
            f.write(RULES[rules])
        postgres.sql("SELECT pg_reload_conf()")
        return postgres
    return one


def write(path, text, mode=0o600):
    with open(path, "w", encoding="ascii") as f:
        f.write(text)
    os.chmod(path, mode)
    return path


def check_refused(pod, *words):
    """The sidecar never leads, and reports why. Only an operator can correct this."""
    wait_status(pod, leader=False, reason="store-refused", timeout=30)
    wait_until(lambda: all(w in pod.status()["detail"] for w in words), 30,
               f"{words} in {pod.status()}")
    assert not pod.leads() and not pod.event("state", to="leader")


def test_expired_certificate(start, server) -> None:
    postgres = server(tls=True, days=-1)
    url = f"postgres://app@localhost:{postgres.port}/app?sslmode=verify-full&sslrootcert={postgres.authority}"
    check_refused(start("a", store=url), "has expired; renew it")


def test_sslrootcert_system(start, server) -> None:
    """libpq knows it from version 16 on. Providers write it into their URLs."""
    postgres = server(tls=True)
    url = f"postgres://app@localhost:{postgres.port}/app?sslmode=verify-full&sslrootcert=system"
    start("a", "--mode", "efficiency", store=url, env={"SSL_CERT_FILE": postgres.authority}).wait_leader(60)
    check_refused(start("b", store=url), "certificate")


def test_jdbc_checks_the_name_if_it_has_a_ca(start, server) -> None:
    postgres = server(tls=True, rules="tls-scram")
    postgres.sql("ALTER ROLE app PASSWORD 'a+b=='")
    rest = f"{postgres.port}/app?user=app&password=a+b==&options=-c+work_mem=5MB&ssl&sslrootcert={postgres.authority}"
    start("a", "--mode", "efficiency", store=f"jdbc:postgresql://localhost:{rest}").wait_leader(60)
    check_refused(start("b", store=f"jdbc:postgresql://127.0.0.1:{rest}"), "does not match host name")


def test_jdbc_refuses_a_certificate_without_its_ca(start: Callable[..., Sidecar], server: Callable[..., Any],
                                                   folder: str) -> None:
    postgres = server(tls=True)
    url = f"jdbc:postgresql://localhost:{postgres.port}/app?user=app&ssl=true"
    for name, more in ("a", ""), ("b", "&sslrootcert=/only/in/the/application.crt"):
        check_refused(start(name, store=url + more, env={"HOME": folder}), "certificate")
    for name, more, env in ("c", "&sslmode=require", {}), ("d", "", {"PGSSLROOTCERT": postgres.authority}):
        start(name, "--mode", "efficiency", store=url + more, env=env, elections=(name,)).wait_leader(60)


def test_server_certificate_is_verified(start, server, folder):
    postgres = server(tls=True)
    full = f"postgres://app@localhost:{postgres.port}/app?sslmode=verify-full&sslrootcert="
    names = [f"{'e' * 80}{i}" for i in range(40)]  # replies longer than one TLS record
    pod = start("pod-a", "--ttl", "6s", "--mode", "efficiency", store=full + postgres.authority,
                elections=names)
    for name in names:
        pod.wait_leader(60, name)
    tokens = [pod.check(n).token for n in names]
    assert postgres.sql("SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) "
                        "WHERE usename = 'app'") == "t"
    other = Authority(folder + "/other")
    by_number = full.replace("localhost", "127.0.0.1")
    wrong = {full + other.file: ("certificate verify failed", "sslrootcert"),
             by_number + postgres.authority: ("does not match host name", "connect by"),
             full + folder + "/none.crt": ("does not exist",),
             full + postgres.authority + "&channel_binding=maybe": ("invalid channel_binding",)}
    pods = [(start(f"wrong-{i}", "--ttl", "1s", store=url, http="off", health="off"), words)
            for i, (url, words) in enumerate(wrong.items())]
    for other_pod, words in pods:
        check_refused(other_pod, *words)
    until = boottime_ns() + 2 * S
    wait_until(lambda: boottime_ns() > until)
    assert [pod.check(n).token for n in names] == tokens, "a lease was lost meanwhile"


def test_server_without_the_required_tls(start, server, folder):
    postgres = server(tls=False, rules="scram")
    passfile = write(folder + "/pass", f"127.0.0.1:{postgres.port}:app:app:{SECRET}\n")
    url = postgres.url + f"?passfile={passfile}&"
    check_refused(start("pod-a", "--ttl", "1s", store=url + "sslmode=require"),
                  "does not support SSL", "turn ssl on")
    check_refused(start("pod-b", "--ttl", "1s", store=url + "channel_binding=require"),
                  "channel binding", "scram-sha-256")
    assert postgres.locks() == []
    start("pod-c", "--ttl", "1s", store=url + "sslmode=prefer").wait_leader(60)


def test_service_file_and_password_file(start, server, folder):
    postgres = server(tls=True, rules="tls-scram")
    # libpq looks up the password by the host name, even if gavel has resolved it before.
    passfile = write(folder + "/pass", f"localhost:{postgres.port}:app:app:{SECRET}\n")
    common = (f"host=localhost\nport={postgres.port}\nuser=app\npassfile={passfile}\n"
              f"sslmode=verify-full\nsslrootcert={postgres.authority}\nchannel_binding=require\n")
    services = write(folder + "/services", f"[good]\n{common}dbname=app\n[vague]\n{common}")
    env = {"PGSERVICEFILE": services}
    pod = start("pod-a", "--ttl", "1s", store="postgres:///?service=good", env=env)
    pod.wait_leader(60)
    assert postgres.sql("SELECT count(*) > 0 AND bool_and(ssl) FROM pg_stat_ssl JOIN "
                        "pg_stat_activity USING (pid) WHERE usename = 'app'") == "t"
    vague = start("pod-b", "--ttl", "1s", store="postgres:///?service=vague", env=env)
    check_refused(vague, "names no database")
    none = start("pod-c", "--ttl", "1s", store="postgres:///?service=none", env=env)
    check_refused(none, "no such service")
    write(passfile, f"localhost:{postgres.port}:app:app:wrong-Zq-7\n")
    postgres.terminate_backend(postgres.locks()[0])
    refused_again = wait_until(lambda: "28P01" in pod.log(), 30)
    assert refused_again and not pod.leads()
    pod.signal(signal.SIGHUP)
    assert_hidden(pod, SECRET, "wrong-Zq-7")
    write(passfile, f"localhost:{postgres.port}:app:app:{SECRET}\n")
    pod.wait_leader(60)  # the file is read again for each attempt
    for one in (pod, vague, none):
        assert_hidden(one, SECRET, "wrong-Zq-7")
