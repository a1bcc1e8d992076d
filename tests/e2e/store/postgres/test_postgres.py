"""Takeovers on PostgreSQL, as an unprivileged role, and the ways in which a session can be lost."""

import contextlib
import os
import signal

import pytest

from e2e.support.takeovers import wait_takeover
from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.gavel_exec import is_running
from kit.latency import Latency
from kit.sidecar import GAVEL, LONG, SLACK_MS, TIMING, leaders_at_most, run
from kit.violation import TooSlow, in_time

BOUNDS = TIMING and LONG  # PostgreSQL's time bounds need a quiet machine


def wait_one_leader(pods):
    """Waits until one sidecar leads and all others follow. Returns the leader."""
    def measure():
        leaders = [p for p in pods if p.leads()]
        rest = [p for p in pods if p not in leaders]
        return leaders if len(leaders) == 1 and all(p.state() == "follower" for p in rest) else None
    with leaders_at_most(1, pods):
        return wait_until(measure, 30, "one leader and followers")[0]


# A takeover wakes about ten processes one after another, and a busy host delays each of them.
WAKE_UPS = 10


class Takeovers:
    """Measures takeovers and collects those that exceeded their time bound on this host."""

    def __init__(self, sampler, latency, bound_ms):
        self.sampler, self.latency, self.bound_ms = sampler, latency, bound_ms
        self.raw, self.took, self.late = [], [], []

    def add(self, since, change):
        raw = change.receive - since
        took = raw - self.sampler.stalled_ns(since, change.receive)
        allowed = (self.bound_ms + SLACK_MS) * MS + WAKE_UPS * self.latency.worst_ns(since, change.receive)
        self.raw.append(raw // MS)
        self.took.append(took // MS)
        if took > allowed:
            self.late.append((took // MS, allowed // MS))


def backend_of(postgres, election="a"):
    return int(postgres.row(election)["backend"])


@pytest.mark.parametrize("mode,bound_ms", [("correctness", 1000 + 400), ("efficiency", 400)])
def test_takeover_after_kill(pods, sample, closing, mode, bound_ms):
    pods = pods("abc", "--mode", mode, "--drain", "none")
    sampler = sample(pods)
    takeovers = Takeovers(sampler, closing(Latency()), bound_ms)
    for _ in range(3):
        leader = wait_one_leader(pods)
        since = boottime_ns()
        leader.kill9()
        change = sampler.wait_for_leader(since, besides=(leader.identity,))
        takeovers.add(since, change)
        leader.wait()
        leader.start()
    print(f"\nPostgreSQL, {mode}: kill -9 taken over after {takeovers.took} ms")
    # In efficiency mode, an answer of the killed leader may still be valid.
    sampler.stop(allowed=("two leaders",) if mode == "efficiency" else ())
    if mode == "correctness":
        assert min(takeovers.raw) >= 1000, "an answer of the killed leader was still valid"
    if TIMING:
        in_time(len(takeovers.late) <= 1, f"too slow more than once: {takeovers.late}")


@pytest.mark.parametrize("mode", ["correctness", "efficiency"])
def test_takeover_after_drain(pods, sample, postgres, closing, mode):
    pods = pods("abc", "--mode", mode, "--drain", "none")
    sampler = sample(pods)
    takeovers = Takeovers(sampler, closing(Latency()), 100)
    for _ in range(3):
        leader = wait_one_leader(pods)
        sampler.readers("stop", leader)
        since = boottime_ns()
        leader.terminate()
        try:
            change = sampler.wait_for_leader(since, besides=(leader.identity,))
        except TooSlow:
            raise TooSlow("\n".join(p.log()[-4000:] for p in pods))
        takeovers.add(since, change)
        assert leader.wait() == 0
        # On a slow host the only attempt to release may time out.
        if mode == "correctness" and not leader.event("left-to-lapse"):
            assert postgres.row()["prior"] == "clean", "\n".join(p.log()[-3000:] for p in pods)
        leader.start()
        sampler.readers("resume", leader)
    sampler.stop()
    print(f"\nPostgreSQL, {mode}: SIGTERM taken over after {takeovers.took} ms")
    if TIMING:
        in_time(len(takeovers.late) <= 1, f"too slow more than once: {takeovers.late}")


@pytest.mark.quick
def test_terminated_session_is_noticed_at_once(pods, sample, postgres, closing):
    pods = pods("ab")
    latency = closing(Latency())
    sampler = sample(pods)
    for _ in range(3):
        leader = wait_one_leader(pods)
        token = leader.check().token
        known = len(leader.event("store-connection-lost"))
        since = boottime_ns()
        postgres.terminate_backend(backend_of(postgres))
        ended = boottime_ns()
        wait_stopped(lambda: not leader.leads(), 5)
        took = boottime_ns() - ended
        late = latency.worst_ns(since, boottime_ns())
        wait_until(lambda: len(leader.event("store-connection-lost")) > known, 5)
        assert leader.event("store-connection-lost")[known]["why"].startswith("57P01")
        wait_takeover(sampler, token, 60)
        if BOUNDS:
            assert took < 100 * MS + WAKE_UPS * late
    sampler.stop()


@pytest.mark.quick
def test_terminated_session_ends_the_grant_without_a_renewal(pods, postgres) -> None:
    """With this ttl, no renewal is due during the test."""
    pod, = pods("a", "--mode", "efficiency", ttl="10m")
    token = pod.wait_leader(30).token
    postgres.terminate_backend(backend_of(postgres))
    wait_stopped(lambda: pod.check().token != token, 20, "the grant has ended")


@pytest.mark.parametrize("mode", ["fast", "immediate", "crash"])
def test_server_restart_ends_the_grant(pods, sample, postgres, closing, mode):
    pods = pods("ab")
    sampler = sample(pods)
    leader = wait_one_leader(pods)
    token = leader.check().token
    since = boottime_ns()
    valid_ms = leader.request("/v1/leader").json()["valid_for_ms"]
    if mode == "crash":  # of another session, after which the server ends all sessions
        session = closing(postgres.session())
        os.kill(int(session.ask("SELECT pg_backend_pid()")[0]), signal.SIGKILL)
        wait_stopped(lambda: leader.check().token != token, 5)
    else:
        postgres.stop(mode)
        wait_stopped(lambda: not leader.leads(), 5)
        postgres.start()
    change = wait_takeover(sampler, token, 60)
    came_back = change.replica == leader.identity and leader.event("took-over", previous_lease="comeback")
    wait_ns = valid_ms * MS if came_back else 1 * S
    assert change.receive - since > wait_ns, "an older lease may still have been trusted"
    assert postgres.row()["prior"] in ("other-server", "unclean")
    sampler.stop()


def test_smart_shutdown_waits_for_the_leader(pods, postgres):
    pod, = pods("a", "--drain", "none", ttl="3s")
    pod.wait_leader(60)
    postgres.process.send_signal(signal.SIGTERM)
    until = boottime_ns() + 3 * S
    wait_until(lambda: boottime_ns() > until)
    token = pod.check().token
    assert token, "the session and its lease were lost"
    pod.terminate()
    assert pod.wait() == 0
    postgres.process.wait(20)


@pytest.mark.quick
def test_frozen_sidecar_loses_the_lock(pods, sample, postgres):
    a, = pods("a")
    old = a.wait_leader(60)
    b, = pods("b")
    sampler = sample([a, b])
    since = boottime_ns()
    a.freeze()
    change = sampler.wait_for_leader(since, besides=("pod-a",))
    assert change.token > old.token
    if BOUNDS:  # the server ends the session after ttl + margin, then the new leader waits W
        in_time(change.receive - since - sampler.stalled_ns(since, change.receive) < 3.5 * S)
    with contextlib.ExitStack() as stack:  # sent while it is frozen, answered after the thaw
        connections = [stack.enter_context(a.connection()) for _ in range(20)]
        for connection in connections:
            connection.sendall(b"check\n")
        a.thaw()
        answers = [c.makefile("rb").readline() for c in connections]
    assert all(answer.startswith(b"follower ") for answer in answers), answers
    wait_until(lambda: a.state() == "follower" and a.status()["holder"] == "pod-b")
    sampler.stop()


def test_frozen_server_never_causes_two_leaders(pods, sample, postgres):
    pods = pods("ab")
    sampler = sample(pods)
    leader = wait_one_leader(pods)
    postgres.freeze()
    wait_stopped(lambda: not leader.leads(), 5)
    until = boottime_ns() + 2 * S
    wait_until(lambda: boottime_ns() > until)
    for pod in pods:
        assert pod.state() != "leader"
        assert pod.probe("/livez").status == 200
    since = boottime_ns()
    postgres.thaw()
    sampler.wait_for_leader(since)
    sampler.stop()


@pytest.mark.quick
def test_frozen_backend_leaves_no_leader(pods, sample, postgres):
    pods = pods("ab")
    sampler = sample(pods)
    leader = wait_one_leader(pods)
    pid = backend_of(postgres)
    since = leader.status()["holder_since"]
    os.kill(pid, signal.SIGSTOP)
    wait_stopped(lambda: not leader.leads(), 5)
    other = next(p for p in pods if p is not leader)  # still sees the old holder
    status = other.status()
    assert (status["holder"], status["holder_since"]) == (leader.identity, since), status
    until = boottime_ns() + 2 * S
    while boottime_ns() < until:
        assert not any(p.leads() for p in pods)
    since = boottime_ns()
    os.kill(pid, signal.SIGCONT)
    sampler.wait_for_leader(since)
    sampler.stop()


def test_drain_with_a_silent_server(pods, sample, postgres):
    pods = pods("ab", "--drain", "2s")
    leader = wait_one_leader(pods)
    sampler = sample(pods)
    token, backend = leader.check().token, backend_of(postgres)
    postgres.freeze()
    since = boottime_ns()
    leader.terminate()
    assert leader.wait(30) == 0
    in_time(not BOUNDS or boottime_ns() - since < 4 * S)
    # A late mark may be waiting on the second connection. It is valid while the leader's session holds the lock.
    with contextlib.suppress(ProcessLookupError):
        os.kill(backend, signal.SIGCONT)
    wait_until(lambda: not is_running(backend), 30, "the leader's session ends")
    postgres.thaw()
    assert sampler.wait_for_leader(since, besides=(leader.identity,), timeout=30).token > token
    assert postgres.row()["prior"] != "clean", "a mark was written after both the lease and the session had ended"
    sampler.stop()


def test_role_settings_have_no_effect(pods, sample, postgres, timely):
    for setting in ("statement_timeout = '200ms'", "lock_timeout = '1ms'",
                    "idle_session_timeout = '1s'", "synchronous_commit = off",
                    "default_transaction_isolation = serializable",
                    "idle_in_transaction_session_timeout = '200ms'",
                    "standard_conforming_strings = off", "search_path = nowhere"):
        postgres.sql(f"ALTER ROLE app SET {setting}")
    pods = pods("ab", ttl="3s")
    sampler = sample(pods)
    leader = wait_one_leader(pods)
    token = leader.check().token
    until = boottime_ns() + 3 * S
    while boottime_ns() < until:
        assert leader.check().token == token, leader.log()[-3000:]
    since = boottime_ns()
    leader.kill9()
    sampler.wait_for_leader(since, besides=(leader.identity,))
    sampler.stop()


@pytest.mark.quick
def test_crash_loses_no_token(pods, sample, postgres):
    postgres.sql("ALTER ROLE app SET synchronous_commit = off")
    postgres.sql("ALTER SYSTEM SET wal_writer_delay = '10s'")
    postgres.sql("SELECT pg_reload_conf()")
    last = 0
    pod, = pods("a", "--mode", "efficiency", "--drain", "none")
    for _ in range(3):
        check = pod.wait_leader(60)
        assert check.token > last
        last = check.token
        postgres.stop("immediate")
        postgres.start()
        assert int(postgres.row()["token"]) >= last, "a published token was lost"
        wait_stopped(lambda: not pod.leads() or pod.check().token > last, 10)


@pytest.mark.quick
def test_missing_clean_mark_proves_nothing(pods, sample, postgres):
    """The row is missing, or a table created by hand contains NULLs."""
    pods = pods("ab", "--drain", "none")
    sampler = sample(pods)
    for change, prior in (("UPDATE gavel_election SET clean = NULL", "unclean"),
                          ("UPDATE gavel_election SET clean = true, server = NULL", "other-server"),
                          ("DELETE FROM gavel_election", "no-record")):
        leader = wait_one_leader(pods)
        token = leader.check().token
        if prior == "unclean":
            for column in ("clean", "server"):
                postgres.sql(f"ALTER TABLE gavel_election ALTER {column} DROP NOT NULL")
        since = boottime_ns()
        leader.freeze()
        postgres.sql(change)
        leader.kill9()
        sampler.wait_for_leader(since, besides=(leader.identity,))
        assert boottime_ns() - since >= 1 * S, "an older lease may still have been trusted"
        row = postgres.row()
        first = int(row["token"]) == token + 1  # otherwise an earlier grant was too late to lead
        assert row["prior"] == prior if first else int(row["token"]) > token
        leader.wait()
        leader.start()
    # The row is missing when the leader wants to set the mark.
    leader = wait_one_leader(pods)
    postgres.sql("DELETE FROM gavel_election")
    since = boottime_ns()
    leader.terminate()
    assert leader.wait() == 0
    assert (postgres.row() or {"prior": "no-record"})["prior"] == "no-record"
    sampler.wait_for_leader(since, besides=(leader.identity,))
    sampler.stop()


def test_lock_without_a_token_is_released(pods, postgres, closing):
    pod, = pods("a", ttl="3s")
    pod.wait_leader(60)
    pod.stop()
    session = closing(postgres.session())
    session.ask("BEGIN")
    session.ask("SELECT 1 FROM gavel_election FOR UPDATE")
    pod.start()
    wait_until(lambda: "55P03" in pod.log() or "57014" in pod.log(), 30)
    assert not pod.leads()
    session.ask("ROLLBACK")
    pod.wait_leader(60)
    postgres.sql("REVOKE UPDATE ON gavel_election FROM app")
    pod.stop()
    postgres.sql("ALTER TABLE gavel_election OWNER TO super")
    pod.start()
    wait_until(lambda: "deploy/sql/grants.sql" in pod.log(), 30)
    assert postgres.locks() == []
    postgres.sql("GRANT SELECT, INSERT, UPDATE ON gavel_election TO app")
    pod.wait_leader(60)


@pytest.mark.parametrize("lock", ["session", "transaction"])
@pytest.mark.quick
def test_failing_probes_do_not_renew(pods, postgres, lock):
    pod, = pods("a", "--pg-lock", lock)
    pod.wait_leader(60)
    postgres.sql("REVOKE EXECUTE ON FUNCTION pg_catalog.pg_backend_pid() FROM PUBLIC")
    wait_stopped(lambda: not pod.leads(), 5)
    until = boottime_ns() + 2 * S
    while boottime_ns() < until:
        assert not pod.leads()
    postgres.sql("GRANT EXECUTE ON FUNCTION pg_catalog.pg_backend_pid() TO PUBLIC")
    pod.wait_leader(60)


def test_shadowed_functions_are_not_called(pods, postgres):
    postgres.sql("CREATE SCHEMA shim; GRANT USAGE ON SCHEMA shim TO app; CREATE FUNCTION "
                 "shim.pg_try_advisory_lock(bigint) RETURNS bool LANGUAGE sql AS 'SELECT true'; "
                 "ALTER ROLE app SET search_path = shim, pg_catalog, public")
    a, b = pods("ab")
    leader = wait_one_leader([a, b])
    assert len(postgres.locks()) == 1
    assert leader.leads()


def test_followers_do_not_block_maintenance(pods, postgres):
    pods = pods("ab")
    wait_one_leader(pods)
    postgres.sql("CREATE TABLE t (x int); INSERT INTO t SELECT generate_series(1, 1000)")
    postgres.sql("CREATE INDEX CONCURRENTLY i ON t (x)", timeout=10)
    out = postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND "
                       "backend_xmin IS NOT NULL AND state <> 'active'")
    assert out == "0"


def test_elections_share_one_connection(start, postgres, sample):
    names = [f"e{i}" for i in range(20)]
    pod = start("pod-a", "--ttl", "2s", "--members", "off", store=postgres.url, elections=names, fixed_port=True)
    for name in names:
        pod.wait_leader(60, name)
    assert len(set(postgres.locks())) == 1 and len(postgres.locks()) == 20
    tokens = {n: pod.check(n).token for n in names}
    done = run(GAVEL, "resign", "e3", "--socket", pod.socket_path)
    assert done.returncode == 0, done.stderr
    assert len(postgres.locks()) == 19, pod.log()[-6000:]
    assert all(pod.check(n).token == tokens[n] for n in names if n != "e3")
    wait_until(lambda: postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'")
               == "2", 10, "they also share the second connection")
    postgres.terminate_backend(backend_of(postgres, "e0"))
    wait_stopped(lambda: not any(pod.leads(n) for n in names), 5)


def resident_kib(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as f:
        return int(next(line for line in f if line.startswith("VmRSS:")).split()[1])


def test_many_grants_leak_nothing(pods, postgres):
    rounds = 1000 if LONG else 50
    pod, = pods("a", "--mode", "efficiency", "--valid-for", "1ms", ttl="300ms")

    def win_and_resign(times):
        for _ in range(times):
            pod.wait_leader(60)
            assert pod.ask("resign") == "ok"
            assert len(postgres.locks()) <= 1
        pod.wait_leader(60)
        wait_until(lambda: postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = "
                                        "'app'") in ("1", "2"), 10)  # one is for the members' records

    def measure():
        # Without a lock there is no backend to measure. That happens on a busy host.
        with contextlib.suppress(FileNotFoundError, IndexError):
            return pod.open_files(), resident_kib(pod.pid), resident_kib(postgres.locks()[0])

    def wait_measured():
        return wait_until(measure, 60)

    win_and_resign(rounds // 10)  # warm up
    since, before = boottime_ns(), wait_measured()
    win_and_resign(rounds)
    after = wait_measured()
    print(f"\n{rounds} elections in {(boottime_ns() - since) // S} s: (files, KiB, KiB of the "
          f"server's process) {before}, then {after}; "
          f"{pod.metrics()['gavel_store_reconnects_total']:.0f} connections more")
    wait_until(lambda: len(postgres.locks()) == 1, 60)
    assert after[0] <= before[0] + 1
    # Sanitizers keep freed memory.
    assert not BOUNDS or after[1] <= before[1] + 2048, "memory leaked"
