"""A leader on PostgreSQL whose lease connection works, while its other connections can't open."""

import socket
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e.support.replicas import Closing
from e2e.support.ways import NEW_ADDRESS, OLD_ADDRESS, PostgresWay
from kit.clock import wait_until
from kit.http_jobs import post, verdict
from kit.pgbouncer import PgBouncer
from kit.postgres_server import Postgres, Session, standby_of
from kit.relay import Relay
from kit.sidecar import Sidecar

THIRD_ADDRESS = "127.0.0.3"
OVER_A_TTL = "5s"


@pytest.fixture
def way(folder: str, closing: Closing) -> PostgresWay:
    return PostgresWay(Path(folder), closing)


@pytest.fixture
def pod(way: PostgresWay, start: Callable[..., Sidecar]) -> Sidecar:
    return start("pod-a", "--ttl", "4s", "--mode", "efficiency", "--http-jobs", "--http-locks", env=way.env)


def close_until_logged(close: Callable[[], None], pod: Sidecar, text: str) -> None:
    """Closing once would miss a connection that is just logging in."""
    def logged() -> bool:
        close()
        return text in pod.log()
    wait_until(logged, 30, text, poll=0.5)


def test_leader_keeps_its_token_on_a_full_server(folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
    postgres = closing(Postgres(folder + "/pg", ["max_connections=10", "superuser_reserved_connections=6"]))
    pod = start("pod-a", "--ttl", "4s", "--mode", "efficiency", "--http-jobs", "--http-locks", store=postgres.url)
    token = pod.wait_leader(60).token
    others = [closing(postgres.session()) for _ in range(4)]
    for session in others:
        session.ask("SELECT 1")
    assert b"raise max_connections" in pod.request("/v1/locks/x?id=test&ttl=1m", "POST", timeout=30).body
    postgres.terminate_lockless_backends()
    assert verdict(post(pod, wait=OVER_A_TTL)) == "503 undecided"
    for session in others:
        session.close()
    assert verdict(post(pod)) == "200"
    assert pod.check().token == token


@pytest.mark.parametrize("kind", ["standby", "primary"])
def test_address_of_another_server_is_not_used(way: PostgresWay, pod: Sidecar, closing: Closing, kind: str) -> None:
    folder = str(way.folder / "other")
    other = closing(standby_of(way.postgres, folder) if kind == "standby" else Postgres(folder))
    closing(Relay(other.port, THIRD_ADDRESS, way.old_proxies[0].port))
    token = pod.wait_leader(60).token
    way.names.resolve_to(THIRD_ADDRESS)
    way.old_proxies[0].drain()
    close_until_logged(way.close_side_connections, pod, "not the server that has the leases")
    assert verdict(post(pod, wait=OVER_A_TTL)) == "503 undecided"
    way.names.resolve_to(OLD_ADDRESS, THIRD_ADDRESS, NEW_ADDRESS)
    assert verdict(post(pod)) == "200"
    assert pod.check().token == token


def test_clone_of_a_server_that_hides_its_identity_is_not_used(way: PostgresWay, start: Callable[..., Sidecar],
                                                               closing: Closing) -> None:
    """Only its start time would tell the clone apart. Other sidecars would not see a job's record there."""
    way.postgres.sql("REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time(), pg_current_wal_lsn() FROM PUBLIC")
    pod = start("pod-a", "--ttl", "4s", "--mode", "efficiency", "--http-jobs", env=way.env)
    pod.wait_leader(60)
    assert verdict(post(pod, "earlier")) == "200"
    clone = closing(standby_of(way.postgres, str(way.folder / "clone")))
    clone.promote()
    closing(Relay(clone.port, THIRD_ADDRESS, way.old_proxies[0].port))
    way.names.resolve_to(THIRD_ADDRESS)
    way.old_proxies[0].drain()
    close_until_logged(way.close_side_connections, pod, "store-other-address")
    assert verdict(post(pod, "later", wait=OVER_A_TTL)) == "503 undecided"
    assert "hides its identity" in pod.log()


def test_name_moves_away_from_a_silent_proxy_and_back(way: PostgresWay, pod: Sidecar) -> None:
    token = pod.wait_leader(60).token
    old = way.old_proxies[0]
    with socket.create_server((OLD_ADDRESS, 0)) as silent:
        old.backend_port = silent.getsockname()[1]
        way.names.resolve_slowly_to(NEW_ADDRESS)
        way.close_side_connections()
        assert verdict(post(pod, "away")) == "200"
    old.backend_port = way.postgres.port
    way.names.resolve_to(OLD_ADDRESS)
    way.new_proxies[0].refuse()
    assert verdict(post(pod, "back")) == "200"
    assert pod.check().token == token


def test_found_address_is_left_when_it_leads_elsewhere(way: PostgresWay, pod: Sidecar, closing: Closing) -> None:
    other = closing(Postgres(way.folder / "other"))
    token = pod.wait_leader(60).token
    way.names.resolve_to(OLD_ADDRESS, NEW_ADDRESS)
    way.old_proxies[0].drain()
    close_until_logged(way.close_side_connections, pod, "new connections use this address")
    way.old_proxies[0].accept_again()
    way.new_proxies[0].switch(other.port)
    assert verdict(post(pod, wait="20s")) == "200"
    assert pod.check().token == token


def test_found_pooler_keeps_its_settings(folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
    postgres = closing(Postgres(folder + "/pg"))
    proxy, pooler = closing(Relay(postgres.port)), closing(PgBouncer(folder + "/pooler", postgres, size=1))
    pod = start("pod-a", "--ttl", "2s", "--mode", "efficiency", "--http-jobs",
                store=f"postgres://app@127.0.0.1:{proxy.port},127.0.0.1:{pooler.port}/app")
    pod.wait_leader(60)
    proxy.drain()
    close_until_logged(postgres.terminate_lockless_backends, pod, "new connections use this address")
    assert verdict(post(pod)) == "200"
    time.sleep(3)  # a held connection gets its timeout once per ttl
    assert closing(Session(pooler.port, "app", "app")).ask("SHOW idle_session_timeout") == ["0"]


def test_lock_without_a_wait_outlasts_a_slow_lookup(way: PostgresWay, start: Callable[..., Sidecar]) -> None:
    """The connection for locks closes when it is idle, so rare calls always need a lookup."""
    pod = start("pod-a", "--mode", "efficiency", "--http-locks", env=way.env)
    pod.wait_leader(60)
    way.slow_down_lookups()
    reply = pod.request("/v1/locks/x?id=test&ttl=1m", "POST", timeout=30)
    assert reply.status == 200, reply.body


def test_refusal_names_the_file_with_the_url(way: PostgresWay, pod: Sidecar) -> None:
    pod.wait_leader(60)
    way.set_password("unknown")
    close_until_logged(way.close_side_connections, pod, f"check the password in {way.url_file}")
