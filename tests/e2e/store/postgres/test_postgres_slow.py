"""PostgreSQL far away: the modes that need several messages, and connections that go silent."""

import contextlib
import os
import signal
import socket
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.takeovers import wait_log, wait_status
from kit.certificates import Authority
from kit.clock import MS, S, boottime_ns, wait_until
from kit.pgbouncer import PgBouncer
from kit.postgres_server import Postgres, standby_of
from kit.relay import Relay
from kit.schedule import job
from kit.sidecar import LONG, Check, Sidecar

Pods = Callable[..., list[Sidecar]]
Closing = Callable[[Any], Any]
# Two of the slowest round trips in a row leave ttl/20 of the lease. That must be well above what `timely` excuses.
TTL_S = 5


def url_of(port: int) -> str:
    return f"postgres://app@127.0.0.1:{port}/app"


def start_secure_server(folder: str, closing: Closing) -> Postgres:
    """It has a synchronous standby. Logins with TLS need SCRAM."""
    shown = Authority(folder + "/pg/certificates").issue("server", "DNS:localhost")
    postgres: Postgres = closing(Postgres(
        folder + "/pg", ["ssl=on", f"ssl_cert_file={shown.certificate}", f"ssl_key_file={shown.key}"]))
    closing(standby_of(postgres, folder + "/sb"))
    with open(postgres.data + "/pg_hba.conf", "w", encoding="ascii") as f:
        f.write("hostssl all app all scram-sha-256\nhost all,replication all all trust\n")
    postgres.sql("ALTER ROLE app PASSWORD 'secret'")
    postgres.sql("ALTER SYSTEM SET synchronous_standby_names = 's1'")
    postgres.sql("SELECT pg_reload_conf()")
    return postgres


def test_every_mode_gets_and_keeps_a_leader(start: Callable[..., Sidecar], folder: str, closing: Closing,
                                            timely: object) -> None:
    postgres = start_secure_server(folder, closing)
    poolers = [closing(PgBouncer(f"{folder}/{mode}", postgres, mode, options=["server_tls_sslmode = disable"]))
               for mode in ("session", "transaction")]
    cases = [(postgres, (), ["first", "second", "third"]), (postgres, ("--pg-synchronous",), ["synchronous"]),
             (postgres, ("--pg-lock", "transaction"), ["transaction"]),
             (poolers[0], ("--pg-pooler", "session"), ["session-pooler"]),
             (poolers[1], ("--pg-lock", "transaction"), ["transaction-pooler"])]
    relays, candidates = [], {}
    for server, options, elections in cases:
        relays.append(closing(Relay(server.port)))
        relays[-1].slow(TTL_S / 5)
        pod = start(elections[0], "--ttl", f"{TTL_S}s", *options, store=url_of(relays[-1].port), elections=elections,
                    env={"PGPASSWORD": "secret"})
        candidates.update(dict.fromkeys(elections, pod))
    tokens = {name: pod.wait_leader(20 * TTL_S, name).token for name, pod in candidates.items()}
    for relay in relays:
        relay.slow(TTL_S / 4)
    # Their records must not hold up the renewals.
    calls = [job(candidates[name], "report", "1h", "--", "sleep", str(2.5 * TTL_S))
             for name in ("synchronous", "transaction")]
    until = boottime_ns() + (20 if LONG else 4) * TTL_S * S
    wait_until(lambda: boottime_ns() > until, 30 * TTL_S, poll=0.1)
    for call in calls:
        call.terminate()
        call.communicate()
    assert {name: pod.check(name).token for name, pod in candidates.items()} == tokens


def test_renewal_does_not_wait_behind_another_election(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    relay = closing(Relay(postgres.port))
    pod, = pods("a", "--mode", "efficiency", "--valid-for", "6s", ttl="6s", store=url_of(relay.port),
                elections=["stays", "leaves"])
    pod.wait_state("leader", election="leaves")
    pod.wait_leader(election="stays")
    relay.delay(reply_ms=600)
    slow_ns = boottime_ns()
    wait_until(lambda: pod.check("stays").deadline > slow_ns + 4800 * MS, 20, "a slow renewal", poll=0.05)
    relay.hold_request_when(lambda data: b" AS unlocked" in data)
    with pod.connection() as connection:
        connection.sendall(b"resign leaves\n")
        wait_until(lambda: relay.holding, 30, "the other election has a message in flight", poll=0.05)
    before = pod.check("stays").deadline
    wait_until(lambda: boottime_ns() > before - 2600 * MS, 20, "the renewal is due", poll=0.05)
    relay.hold_request_when(lambda data: b" AS key," in data)
    relay.thaw_connections()
    wait_until(lambda: pod.check("stays").deadline > before + 300 * MS, 10, "that message renews the lease",
               poll=0.05)


def test_first_lease_is_not_spent_waiting_for_other_tokens(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """After the wait for an old lease, the elections get their new tokens one after another."""
    names, round_trip_ms, lease_ms = ["first", "second", "third"], 600, 4800
    relay = closing(Relay(postgres.port))
    raises: list[int] = []
    relay.tap = lambda _, data, arrived_ns: b"AS raised" in data and raises.append(arrived_ns)
    pod, = pods("a", "--valid-for", "6s", ttl="6s", store=url_of(relay.port), elections=names)
    for name in names:
        pod.wait_state("pending", election=name)
    relay.delay(reply_ms=round_trip_ms)
    first: dict[str, Check] = {}

    def all_lead() -> bool:
        first.update({name: check for name in names if name not in first and (check := pod.check(name)).leader})
        return len(first) == len(names)

    wait_until(all_lead, 60, poll=0.05)
    assert max(check.deadline for check in first.values()) >= raises[1] + (round_trip_ms // 2 + lease_ms) * MS


def test_follower_leaves_a_silent_connection_but_not_a_slow_one(pods: Pods, postgres: Postgres, closing: Closing,
                                                                timely: object) -> None:
    leader, = pods("a", "--mode", "efficiency", ttl="6s")
    leader.wait_leader()
    relays = [closing(Relay(postgres.port)) for _ in range(2)]
    silent, slow = (pods([relay.port], ttl="6s", store=url_of(relay.port))[0] for relay in relays)
    for pod in (silent, slow):
        wait_status(pod, holder="pod-a")
    relays[0].freeze_connections()
    relays[1].delay(reply_ms=2100)  # overdue after a third of the ttl
    postgres.sql("UPDATE gavel_election SET holder = 'next'")
    for pod in (silent, slow):
        wait_status(pod, holder="next", timeout=20)
        assert not pod.event("store", reason="store-unreachable"), "a request has failed"
    wait_log(silent, "store-connection-lost", "answers on a new one")
    assert not slow.event("store-connection-lost")


def test_slow_host_is_reached_although_others_follow_it(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    relay = closing(Relay(postgres.port))
    relay.delay(reply_ms=2300)
    pods("a", ttl="12s", store=f"postgres://app@127.0.0.1:{relay.port},127.0.0.1:1/app?sslmode=disable")
    wait_until(lambda: postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND query <> ''")
               != "0", 20, "it gets past the login", poll=0.25)


def test_timeout_names_the_step(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    mute = closing(socket.create_server(("127.0.0.1", 0)))
    relay = closing(Relay(postgres.port))
    relay.hold_request_when(lambda data: b"SELECT" in data)
    steps = {mute.getsockname()[1]: "the first message", relay.port: "a check of the new session"}
    for port, step in steps.items():
        pod, = pods([port], store=url_of(port) + "?connect_timeout=1")
        assert "pooler" not in wait_log(pod, "store-connect-failed", f"no reply to {step} within 1000 ms")


@pytest.mark.parametrize("silent", ["idle", "login"])
def test_grant_leaves_a_silent_second_connection(pods: Pods, postgres: Postgres, closing: Closing, silent: str) -> None:
    """Nobody leads while the holder of the lock waits for it."""
    leader, = pods("a", "--mode", "efficiency", ttl="60s")
    leader.wait_leader()
    relay = closing(Relay(postgres.port))
    follower, = pods("b", "--mode", "efficiency", ttl="60s", store=url_of(relay.port))
    wait_status(follower, holder="pod-a")
    pid = int(wait_until(lambda: postgres.sql(
        "SELECT pid FROM pg_stat_activity WHERE application_name LIKE '%pod-b'"
        f" AND pid <> {follower.event('store-connected')[-1]['backend']}"
        " AND state_change < now() - interval '2 s'"), 20, "the second connection is idle", poll=0.25))
    with contextlib.ExitStack() as cleanup:
        if silent == "idle":
            os.kill(pid, signal.SIGSTOP)
            cleanup.callback(os.kill, pid, signal.SIGCONT)
        else:
            relay.hold_request_when(lambda data: b"user\0app\0" in data)
            postgres.terminate_backend(pid)
        leader.kill9()
        follower.wait_leader(15)
