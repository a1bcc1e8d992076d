"""Hosts that lack something which gavel's libraries rely on: a provider of OpenSSL, or the name of the user."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from kit.clock import wait_until
from kit.ports import free_port
from kit.postgres_server import Postgres
from kit.sidecar import BUILD, GAVEL, Sidecar, run

DYNAMIC = f"{BUILD}/gavel"  # the static file ignores openssl.cnf, as deploy/test_static.py checks
MISSING_PROVIDER = """\
openssl_conf = init
[init]
providers = providers
[providers]
missing = missing
[missing]
activate = 1
"""


@pytest.fixture(params=["", "config_diagnostics = 1\n"], ids=["lenient", "strict"])
def no_provider(request: pytest.FixtureRequest, tmp_path: Path) -> dict[str, str]:
    (tmp_path / "openssl.cnf").write_text(request.param + MISSING_PROVIDER)
    return {"OPENSSL_CONF": str(tmp_path / "openssl.cnf")}


def wait_detail(pod: Sidecar, words: str) -> None:
    wait_until(lambda: words in (pod.status()["detail"] or ""), 20, f"the detail has {words}")
    assert pod.status()["reason"] == "store-refused"


@pytest.mark.parametrize("command", ["config", "run", "status"])
def test_tls_without_a_provider_names_the_file(command: str, no_provider: dict[str, str]) -> None:
    done = run(DYNAMIC, command, "--store", f"rediss://127.0.0.1:{free_port()}", "--election", "a", env=no_provider)
    assert done.returncode == 78 and no_provider["OPENSSL_CONF"] in done.stderr, done


def test_libcurl_without_a_provider(no_provider: dict[str, str]) -> None:
    """Whether it starts at all depends on its version."""
    done = run(GAVEL, "status", "--store", f"etcd://127.0.0.1:{free_port()}", env=no_provider)
    assert no_provider["OPENSSL_CONF"] in done.stderr or "connect" in done.stderr.lower(), done


def test_postgres_without_a_provider(no_provider: dict[str, str], postgres: Postgres,
                                     start: Callable[..., Sidecar]) -> None:
    Path(postgres.data, "pg_hba.conf").write_text("host all super all trust\nhost all all all scram-sha-256\n")
    postgres.sql("ALTER ROLE app PASSWORD 'Qzxv'; SELECT pg_reload_conf()")
    wait_detail(start(binary=DYNAMIC, store=postgres.url, env={**no_provider, "PGPASSWORD": "Qzxv"}), "openssl.cnf")


def test_names_are_hashed_without_a_provider(no_provider: dict[str, str], folder: str) -> None:
    assert run(GAVEL, "key", "a", env=no_provider).stdout == run(GAVEL, "key", "a").stdout != ""
    job = (GAVEL, "job", "--store", f"local:{folder}", "--election", "a", "--mode", "efficiency", "größe",
           "--once-per", "24h", "--", "echo", "ran")
    assert run(*job, env=no_provider).stdout == "ran\n"
    again = run(*job)
    assert (again.returncode, again.stdout) == (0, ""), "it must find the same record"


def test_user_without_a_name_is_asked_for_one(start: Callable[..., Sidecar]) -> None:
    """That is how the static file sees a user from SSSD."""
    nameless = ["unshare", "--map-user=1234567"]
    if subprocess.run([*nameless, "true"], capture_output=True).returncode != 0:
        pytest.skip("needs root, or user namespaces")
    wait_detail(start(store=f"postgres://127.0.0.1:{free_port()}/db", prefix=nameless), "postgres://USER@")
