"""What sidecars cost a PostgreSQL server: probes, the polls of followers, connections and new tables."""

import re
import signal
import statistics
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.takeovers import wait_log, wait_settled, wait_status
from kit.clock import wait_until
from kit.locker import Locker
from kit.pgpool import Pgpool
from kit.postgres_server import Postgres, standby_of
from kit.readme import text_of
from kit.relay import REQUEST, Relay
from kit.schedule import end_of, job
from kit.sidecar import GAVEL, Sidecar, run
from kit.violation import in_time

Pods = Callable[..., list[Sidecar]]
Closing = Callable[[Any], Any]
LOCKS = ("session", "transaction")
TABLES = ("gavel_election", "gavel_job", "gavel_lock")


def record_requests(relay: Relay) -> list[bytes]:
    requests: list[bytes] = []
    relay.tap = lambda direction, data, _: requests.append(data) if direction == REQUEST else None
    return requests


def test_polls_do_not_read_pg_locks(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """Yet they see a new holder without a notification."""
    cases = [((), (), ["a", "b", "c"]), ((), ("--require-app",), ["d"]),
             ((), ("--pg-lock", "transaction"), ["e"]), (("--pg-key=-1,-2",), (), ["f"]), (("--pg-key=-5",), (), ["g"])]
    followers = []
    for i, (key, options, elections) in enumerate(cases):
        leader, = pods([f"leader{i}"], *key, "--mode", "efficiency", ttl="5s", elections=elections)
        for election in elections:
            leader.wait_leader(30, election)
        relay = closing(Relay(postgres.port))
        follower, = pods([f"follower{i}"], *key, *options, ttl="5s", elections=elections,
                         store=f"postgres://app@127.0.0.1:{relay.port}/app")
        for election in elections:
            wait_status(follower, election, holder=leader.identity)
        followers.append((follower, elections[-1], record_requests(relay)))
    wait_until(lambda: all(len(requests) >= 12 for _, _, requests in followers), 30, "all have polled")
    assert [pod.identity for pod, _, requests in followers if b"pg_locks" in b"".join(requests)] == []
    postgres.sql("UPDATE gavel_election SET holder = 'next'")
    for follower, election, _ in followers:
        wait_status(follower, election, holder="next", timeout=5)


def test_most_polls_for_one_election_do_not_read_its_row(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """With log_statement, each poll that reads it logs the whole prepared statement."""
    pods("a", "--mode", "efficiency", ttl="10s")[0].wait_leader(30)
    relay = closing(Relay(postgres.port))
    follower, = pods("b", "--members", "off", ttl="10s", store=f"postgres://app@127.0.0.1:{relay.port}/app")
    wait_status(follower, holder="pod-a")
    requests = record_requests(relay)
    wait_until(lambda: len(requests) >= 20, 30, "it has polled")
    reads = sum(b"EXECUTE gavel_poll" in data for data in requests[:20])
    assert reads > 0
    in_time(reads < 12, f"{reads} of 20 polls have read the row")


@pytest.mark.long
def test_polls_behind_pgpool_reach_the_primary(pods: Pods, postgres: Postgres, folder: str, closing: Closing) -> None:
    """On a standby, the key would always look free."""
    standby = closing(standby_of(postgres, folder + "/standby", options=["log_statement=all"]))
    pool = closing(Pgpool(folder + "/pgpool", postgres, standby, allow_sql_comments="on"))
    pods("a", "--mode", "efficiency", ttl="10s")[0].wait_leader(30)
    relay = closing(Relay(pool.port))
    follower, = pods("b", "--members", "off", ttl="10s", store=f"postgres://app@127.0.0.1:{relay.port}/app")
    wait_status(follower, holder="pod-a")
    requests = record_requests(relay)
    wait_until(lambda: len(requests) >= 12, 30, "it has polled")
    assert not re.search("statement: (?!.*PREPARE).*pg_try_advisory_xact_lock_shared", standby.log())


def test_probes_do_not_read_pg_locks(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    relay = closing(Relay(postgres.port))
    leader, = pods("a", "--mode", "efficiency", ttl="3s", elections=["a", "b"],
                   store=f"postgres://app@127.0.0.1:{relay.port}/app")
    for election in leader.elections:
        leader.wait_leader(30, election)
    requests = record_requests(relay)
    wait_until(lambda: sum(b" AS key," in data for data in requests) >= 3, 30, "it has probed")
    assert b"pg_locks" not in b"".join(requests)


def use_all_tables(pod: Sidecar, closing: Closing) -> None:
    pod.wait_leader(30)
    assert end_of(job(pod, "mail", "1h", "--", "true")) == (0, "")
    closing(Locker(pod.socket_path)).lock("invoice")


@pytest.mark.parametrize("lock", LOCKS)
def test_statements_on_the_tables_run_without_jit(pods: Pods, postgres: Postgres, closing: Closing, lock: str) -> None:
    """A large table makes a plan look dear enough to compile. Here a policy logs the setting at each use of a row."""
    postgres.sql("CREATE FUNCTION log_jit(text) RETURNS bool LANGUAGE plpgsql AS"
                 " $$ BEGIN RAISE LOG 'jit is % for %', current_setting('jit'), $1; RETURN true; END $$")
    for table in TABLES:
        postgres.sql(f"{text_of(f'deploy/sql/{table}.sql')}; GRANT ALL ON {table} TO app;"
                     f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY;"
                     f"CREATE POLICY logs ON {table} USING (log_jit('{table}'))")
    pod, = pods("a", "--pg-lock", lock, ttl="2s")
    use_all_tables(pod, closing)
    assert set(re.findall(r"jit is (\w+) for (\w+)", postgres.log())) == {("off", table) for table in TABLES}


@pytest.mark.parametrize("scope, warns", [
    ("ALL TABLES", True), ("TABLES IN SCHEMA public", True), ("TABLES IN SCHEMA other", False),
    ("ALL TABLES; REVOKE EXECUTE ON FUNCTION pg_get_publication_tables FROM PUBLIC;"
     "REVOKE SELECT ON pg_publication_namespace FROM PUBLIC", True),
    ("ALL TABLES; REVOKE SELECT ON pg_publication FROM PUBLIC", False)])
def test_new_table_in_a_publication_is_logged(pods: Pods, postgres: Postgres, closing: Closing, scope: str,
                                              warns: bool) -> None:
    postgres.sql(f"CREATE SCHEMA other; CREATE TABLE other.gavel_job (); CREATE PUBLICATION reports FOR {scope}")
    closing(postgres.session()).ask("BEGIN; LOCK other.gavel_job; SELECT 1")  # a migration must not hold up gavel
    pod, = pods("a", "--mode", "efficiency", ttl="2s")
    use_all_tables(pod, closing)
    assert pod.stop() == 0
    logged = [(event["table"], event["publications"]) for event in pod.event("table-published")]
    assert logged == [(f"public.{table}", "reports") for table in TABLES if warns]


def test_follower_notices_a_foreign_successor(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """A session that waits for the lock gets it without a gap, and writes no row."""
    leader, follower = wait_settled(pods("ab", "--pg-key", "42", "--mode", "efficiency", ttl="3s"))
    waiter = closing(postgres.session())
    print("SELECT pg_advisory_lock(42);", file=waiter.process.stdin, flush=True)
    wait_until(lambda: postgres.sql("SELECT count(*) FROM pg_locks WHERE NOT granted") == "1")
    pid = postgres.sql("SELECT pid FROM pg_locks WHERE NOT granted")
    leader.kill9()
    wait_status(follower, holder=f"session-{pid}", timeout=30)


def test_followers_take_over_if_the_cheap_poll_is_refused(pods: Pods, postgres: Postgres) -> None:
    postgres.sql("REVOKE EXECUTE ON FUNCTION pg_try_advisory_xact_lock_shared(bigint) FROM PUBLIC")
    leader, follower = wait_settled(pods("ab", "--mode", "efficiency", ttl="3s"))
    wait_log(follower, "store-limited", "42501")
    leader.kill9()
    follower.wait_leader()


@pytest.mark.parametrize("lock", LOCKS)
def test_two_connections_per_replica_are_enough(pods: Pods, postgres: Postgres, lock: str) -> None:
    postgres.sql("ALTER ROLE app CONNECTION LIMIT 6")
    replicas = pods("abc", "--pg-lock", lock, "--valid-for", "1ms", ttl="2s")
    for turn in range(3):
        leader = wait_settled(replicas)[0]
        calls = [job(pod, f"job{turn}", "1h", "--", "echo", "ran") for pod in replicas]
        assert sorted(end_of(call) for call in calls) == [(0, ""), (0, ""), (0, "ran\n")]
        assert leader.ask("resign") == "ok"
        assert wait_settled(replicas)[0] is not leader
        assert postgres.row()["prior"] == "clean"


def backends(postgres: Postgres, age_s: int = 0) -> int:
    return int(postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'gavel/%' AND"
                            f" backend_start < now() - interval '{age_s} s'"))


def test_handover_works_on_a_full_server(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """The second connections must outlast both the role's idle timeout and their own, which is three ttls."""
    postgres.sql("ALTER ROLE app SET idle_session_timeout = '1500ms'")
    leader, follower = wait_settled(pods("ab", "--members", "off", "--valid-for", "1ms", ttl="2s"))
    wait_until(lambda: backends(postgres, age_s=2) == 4, 30, poll=0.2)
    for _ in range(8):
        closing(postgres.session("app")).ask("SET idle_session_timeout = 0")
    postgres.sql("ALTER ROLE app CONNECTION LIMIT 8")
    wait_until(lambda: backends(postgres, age_s=7) == 4, 30, poll=0.2)
    assert leader.stop() == 0
    follower.wait_leader()
    assert postgres.row()["prior"] == "clean"


@pytest.mark.parametrize("limited", ["ROLE", "DATABASE"])
def test_second_connections_leave_room_for_more_replicas(pods: Pods, postgres: Postgres, limited: str) -> None:
    postgres.sql(f"ALTER {limited} app CONNECTION LIMIT 6")
    pods("a", "--members", "off")
    wait_until(lambda: backends(postgres, age_s=2) == 2, 30, poll=0.2)
    for name in "bcde":
        pods(name, "--members", "off")[0].wait_state("follower", 30)


@pytest.mark.parametrize("setting", ["x.served_connections", "rds.rds_reserved_connections",
                                     "rds.rds_superuser_reserved_connections"])
def test_reserved_connections_are_no_room(pods: Pods, postgres: Postgres, closing: Closing, setting: str) -> None:
    """PostgreSQL 15 has no reserved_connections, so the relay puts a custom setting in its place."""
    postgres.sql(f"ALTER DATABASE app SET {setting} = {int(postgres.sql('SHOW max_connections')) - 6}")
    relay = closing(Relay(postgres.port))
    relay.edit = lambda _, data: data.replace(b"'reserved_connections'", b"'x.served_connections'")
    requests = record_requests(relay)
    pods("a", "--members", "off", store=f"postgres://app@127.0.0.1:{relay.port}/app")[0].wait_leader(30)
    wait_until(lambda: any(b" AS room" in data for data in requests), 30)
    wait_until(lambda: backends(postgres) == 1, 10, poll=0.2)


def test_commands_do_not_fill_pg_stat_statements(folder: str, closing: Closing) -> None:
    """The ttl sets the timeouts, which otherwise differ only by chance."""
    server = closing(Postgres(folder + "/counted", ["shared_preload_libraries=pg_stat_statements"]))
    server.sql("CREATE EXTENSION pg_stat_statements")

    def entries_after_lock(ttl: str) -> set[str]:
        done = run(GAVEL, "lock", "--store", server.url, "--mode", "efficiency", "--ttl", ttl, "x", "--", "true")
        assert done.returncode == 0, done.stderr
        return set(server.sql("SELECT queryid, left(query, 60) FROM pg_stat_statements"
                              " WHERE userid = 'app'::regrole").splitlines())

    entries_after_lock("10s")  # creates the table
    before = entries_after_lock("9s")
    assert entries_after_lock("8s") == before


def test_only_the_oldest_of_a_crowd_poll_often(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    """Only the leader and the newest replica compete, so the latter has to answer the release."""
    options = ("--members", "off", "--mode", "efficiency", "--drain", "none")

    def join(name: str, *more: str, election: str = "a") -> tuple[Sidecar, Relay]:
        relay = closing(Relay(postgres.port))
        pod, = pods([name], *options, *more, ttl="6s", elections=[election],
                    store=f"postgres://app@127.0.0.1:{relay.port}/app")
        wait_until(lambda: pod.state() in ("leader", "follower"), 30)
        return pod, relay

    leader, _ = join("leader")
    relays = [join(str(i), "--require-app")[1] for i in range(22)]
    newest, newest_relay = join("newest")
    _, apart_relay = join("apart", "--require-app", election="b")
    wait_until(lambda: backends(postgres) == 24 + 2, 60, "only election b has a second connection", poll=0.2)
    old, new, apart = (record_requests(relay) for relay in (relays[0], newest_relay, apart_relay))
    wait_until(lambda: len(new) >= 5, 30)
    in_time(len(old) >= 9 and len(apart) >= 9, f"{len(old)} and {len(apart)} polls beside 5")
    leader.terminate()
    newest.wait_leader()


def start_crowd(pods: Pods, postgres: Postgres, closing: Closing, count: int) -> dict[Sidecar, Relay]:
    """Oldest first. The first one leads, and all have counted the crowd."""
    crowd = {}
    for i in range(count):
        relay = closing(Relay(postgres.port))
        pod, = pods([i], "--members", "off", "--valid-for", "1ms", ttl="6s",
                    store=f"postgres://app@127.0.0.1:{relay.port}/app")
        pod.wait_state("follower" if i else "pending", 30)
        crowd[pod] = relay
    next(iter(crowd)).wait_leader(30)
    postgres.sql("UPDATE gavel_election SET holder = 'counted'")  # causes a full check
    for pod in list(crowd)[1:]:
        wait_status(pod, holder="counted")
    return crowd


def test_crowd_believes_the_clean_mark_and_not_a_notification(pods: Pods, postgres: Postgres, closing: Closing) -> None:
    follower, relay = list(start_crowd(pods, postgres, closing, 9).items())[1]
    postgres.sql(f"NOTIFY gavel_released, '{run(GAVEL, 'key', 'a').stdout.strip()} clean'")
    requests = record_requests(relay)
    wait_until(lambda: len(requests) >= 5, 30, "it has asked again")
    assert follower.status()["holder"] == "counted"
    requests.clear()
    postgres.sql("UPDATE gavel_election SET clean = true")
    wait_until(lambda: not follower.status()["holder"], 10, "it expects a successor")
    assert b"pg_locks" not in b"".join(requests)


@pytest.mark.parametrize("clean", [True, False], ids=["release", "crash"])
def test_crowd_only_polls_until_the_winner_has_its_token(pods: Pods, postgres: Postgres, closing: Closing,
                                                         clean: bool) -> None:
    crowd = start_crowd(pods, postgres, closing, 12)
    leader, *followers = crowd
    relays = [crowd[pod] for pod in followers]
    for relay in relays:
        relay.hold_request_when(lambda data: b" AS minted" in data and b"EXPLAIN" not in data)
    leader.signal(signal.SIGTERM if clean else signal.SIGKILL)
    winner, = wait_until(lambda: [relay for relay in relays if relay.holding], 30, "one has the lock")
    records = [record_requests(relay) for relay in relays if relay is not winner]
    wait_until(lambda: all(len(requests) >= 5 for requests in records), 30, "the others have asked again")
    readers = [sum(b"pg_locks" in data for data in requests[:5]) for requests in records]
    # Only the clean mark spares a follower its one full check. A few may have found the lock free.
    in_time(statistics.median(readers) <= (0 if clean else 1), f"requests that read pg_locks: {readers}")
    for relay in relays:
        relay.thaw()
    wait_settled(followers)
