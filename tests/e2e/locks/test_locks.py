"""Named locks on the socket: callers, their connections, and a Redis that fails."""

import socket
import time
from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from kit.clock import MS, S, boottime_ns, wait_until
from kit.clockshim import ClockShim
from kit.locker import Locker
from kit.monitor import Monitor
from kit.redis_server import Redis
from kit.relay import REPLY, Relay
from kit.sidecar import Sidecar
from kit.violation import Violation, in_time

pytestmark = pytest.mark.quick

Start = Callable[..., Sidecar]
Connect = Callable[[Sidecar], Locker]
TABLE = "gavel:{default}:locks"
AT_ONCE = ("--mode", "efficiency")  # no wait for a new table
SHORT = ("--ttl", "3s")
PATIENCE_S = 30


@pytest.fixture
def connect(closing: Closing) -> Connect:
    return lambda pod: closing(Locker(pod.socket_path))


def locks_in(redis: Redis) -> dict[str, str]:
    fields = redis.cli("HGETALL", TABLE)
    return {name[2:]: text for name, text in zip(fields[::2], fields[1::2]) if name.startswith("l:")}


def wait_waiters(redis: Redis, name: str, count: int) -> None:
    wait_until(lambda: sum(":" not in word for word in locks_in(redis).get(name, "").split()[1:]) == count, PATIENCE_S)


def assert_after(granted_ns: int, old: Locker) -> None:
    if granted_ns < old.deadline_ns:
        raise Violation(f"granted {(old.deadline_ns - granted_ns) // MS} ms before the last holder's deadline")


def test_each_call_is_an_owner_and_sidecars_take_turns(start: Start, connect: Connect, redis: Redis) -> None:
    a, b, c = (connect(start(name, *AT_ONCE)) for name in "abc")
    grant = a.lock("x")
    assert a.attempt("x") == "busy" and b.attempt("x") == "busy" and b.attempt("x", 0.05) == "busy"
    wait_waiters(redis, "x", 0)
    b_calls = b.ask_all(["x", "x"])
    wait_waiters(redis, "x", 1)
    c_call = c.ask("x")
    wait_waiters(redis, "x", 2)
    a_call = a.ask("x")
    wait_waiters(redis, "x", 3)
    holder = a
    for locker, call in ((b, b_calls[0]), (c, c_call), (a, a_call), (b, b_calls[1])):
        holder.unlock(grant.call)
        holder, before, grant = locker, grant, locker.granted(call)
        assert grant.token > before.token
    b.close()
    wait_until(lambda: not locks_in(redis), PATIENCE_S)


def test_slots(start: Start, connect: Connect, redis: Redis) -> None:
    a, b = (connect(start(name, *AT_ONCE)) for name in "ab")
    grants = [a.lock("api", slots=3), b.lock("api", slots=3), a.lock("api", slots=3)]
    assert [grant.slot for grant in grants] == [0, 1, 2]
    assert b.attempt("api", slots=3) == "busy"
    a.unlock(grants[0].call, grants[0].call)
    assert b.lock("api", slots=3).slot == 0 and a.attempt("api", slots=3) == "busy"
    a.unlock(grants[2].call)
    for locker in (a, b):
        assert locker.attempt("api", slots=2).startswith("failed other-slots the lock is in use with slots=3, not 2")
    b.close()
    wait_until(lambda: not locks_in(redis), PATIENCE_S)
    assert a.lock("api", 0, slots=2).slot == 0


def test_an_election_alone_never_touches_the_table(start: Start, monitor: Monitor) -> None:
    pod = start("a", *AT_ONCE)
    pod.wait_leader()
    pod.metrics()
    assert pod.stop() == 0
    monitor.catch_up()
    assert monitor.scripts("lease") and not [command for command in monitor.commands if ":locks" in command.rest]


def test_requests_do_not_grow_with_waiters_or_held_locks(start: Start, connect: Connect, redis: Redis,
                                                         monitor: Monitor) -> None:
    a, b = (connect(start(name, *AT_ONCE)) for name in "ab")
    a.granted(a.ask_all(["x", *map(str, range(1000))])[-1])
    b.ask("x")
    wait_waiters(redis, "x", 1)
    wait_until(lambda: redis.cli("PUBSUB", "NUMSUB", TABLE)[1] == 1, PATIENCE_S)
    monitor.catch_up()
    before, began_ns = len(monitor.scripts(TABLE)), boottime_ns()
    calls = [b.ask("x", 1 + i / 500) for i in range(500)]
    assert {b.told(call) for call in calls} == {"busy"}
    monitor.catch_up()
    assert len(monitor.scripts(TABLE)) - before <= 12 + (boottime_ns() - began_ns) / S


def test_a_grant_that_nobody_waits_for_is_released(start: Start, connect: Connect, redis: Redis, relay: Relay) -> None:
    pod, other = start("a", *AT_ONCE, store=relay.url), connect(start("b", *AT_ONCE))
    stayer = connect(pod)
    stayer.lock("first")
    for way in ("unlock", "close"):
        leaver, name = connect(pod), f"left-by-{way}"
        # If we froze the reply to an earlier step, the sidecar would never send this one.
        relay.hold_request_when(lambda data: name.encode() in data)
        call = leaver.ask(name)
        wait_until(lambda: relay.holding, PATIENCE_S)
        relay.freeze((REPLY,))
        relay.thaw_connections()
        wait_until(lambda: name in locks_in(redis), PATIENCE_S)
        leaver.unlock(call) if way == "unlock" else leaver.close()
        relay.thaw()
        other.lock(name)
    assert not stayer.has(1, "lost")


def test_a_release_is_confirmed_by_the_step_that_carries_it(start: Start, connect: Connect, redis: Redis,
                                                            relay: Relay) -> None:
    a = connect(start("a", *AT_ONCE, store=relay.url))
    first, second = a.lock("x", slots=2), a.lock("x", slots=2)
    relay.delay(request_ms=150, reply_ms=150)
    a.send(f"unlock {first.call}\n")
    wait_until(lambda: locks_in(redis)["x"].count(" ") == 1, PATIENCE_S)  # the reply is on its way
    a.send(f"unlock {second.call}\n")
    a.release(second.call)
    assert a.has(first.call, "released") and not locks_in(redis)
    a.release(first.call)  # an unknown ID
    a.send("lock 9 - 1 y\n")
    a.granted(9)
    a.send("unlock 9\nlock 9 0 0 y\n")
    assert a.told(9, "failed").startswith("failed bad-request"), "an ID is free at once"


def test_a_poll_covers_a_lost_message(start: Start, connect: Connect, redis: Redis) -> None:
    redis.cli("ACL", "SETUSER", "default", "-publish")
    a, b = (connect(start(name, *AT_ONCE, *SHORT)) for name in "ab")
    grant = a.lock("x")
    # Open the table now, because waiters also poll when it opens.
    redis.cli("HSET", TABLE, "table", redis.cli("HGET", TABLE, "table").replace(" 0 ", " 1 ", 1))
    call = b.ask("x")
    wait_until(lambda: redis.cli("PUBSUB", "NUMSUB", TABLE)[1] == 1, PATIENCE_S)
    for name in "yz":  # after two more steps, the poll that follows a new subscription is over
        b.lock(name)
    a.unlock(grant.call)
    b.granted(call)


def test_a_cut_off_holder_hears_of_its_loss_first(start: Start, connect: Connect, relay: Relay) -> None:
    a, b = connect(start("a", *AT_ONCE, *SHORT, store=relay.url)), connect(start("b", *AT_ONCE))
    old, call = a.lock("x"), b.ask("x")
    relay.freeze()
    waiter = a.ask("y")
    new = b.granted(call)
    assert_after(new.at_ns, a)
    assert a.told(old.call, "lost").startswith("lost expired") and new.token > old.token
    assert a.attempt("z", 0.1).startswith("failed store-unavailable")
    assert a.told(waiter, "wait").startswith("wait store-unavailable")
    relay.thaw()
    a.unlock(old.call)
    a.granted(waiter)
    assert a.deadline_ns > new.at_ns and a.attempt("x") == "busy"


def test_a_new_or_lost_table_waits_for_every_lease(start: Start, connect: Connect, redis: Redis, relay: Relay) -> None:
    """The first holder doesn't wait, so this takes one wait of 10 s, and not two."""
    a, b = connect(start("a", *AT_ONCE, store=relay.url)), connect(start("b", *SHORT))
    old = a.lock("x")
    assert b.attempt("x") == "busy"
    relay.freeze()
    redis.cli("DEL", TABLE)
    call = b.ask("x", 0)
    assert b.told(call, "wait").startswith("wait table-new")
    new = b.granted(call)
    assert_after(new.at_ns, a)
    assert new.token > old.token
    assert not b.has(b.lock("a new name").call, "wait")


def test_a_restart_that_keeps_the_data_keeps_the_locks(start: Start, connect: Connect, folder: str,
                                                       closing: Closing) -> None:
    redis = closing(Redis(folder + "/kept", ["--appendonly", "yes", "--appendfsync", "always"]))
    pod = start("a", *AT_ONCE, store=redis.url)
    a = connect(pod)
    grant, epoch = a.lock("x"), redis.cli("HGET", TABLE, "table").split()[1]
    redis.kill()
    redis.start()
    a.lock("y")
    assert redis.cli("HGET", TABLE, "table").split()[1] != epoch
    assert not a.has(grant.call, "lost") and connect(pod).attempt("x") == "busy"


def test_tokens_rise_when_table_and_clock_go_back(start: Start, connect: Connect, folder: str,
                                                  closing: Closing) -> None:
    clock = ClockShim(folder)
    redis = closing(Redis(folder + "/shimmed", env=clock.env))
    a = connect(start("a", *AT_ONCE, store=redis.url))
    tokens = []
    for fault in (lambda: None, lambda: clock.step(-3600), lambda: redis.cli("DEL", TABLE)):
        fault()
        for _ in range(100):
            grant = a.lock("x")
            a.unlock(grant.call)
            tokens.append(grant.token)
    assert tokens == sorted(set(tokens))


@pytest.mark.parametrize("end", ["bad line", "half close"])
def test_a_connection_that_gavel_closes_keeps_its_locks(end: str, start: Start, connect: Connect) -> None:
    pod = start("a", *AT_ONCE, *SHORT)
    a, b = connect(pod), connect(pod)
    a.lock("x")
    a.send("lock 1 - 1 the same ID\n") if end == "bad line" else a.half_close()
    assert_after(b.lock("x").at_ns, a)
    assert a.error is not None


@pytest.mark.parametrize("end", ["unlock", "close", "nothing"])
def test_a_broken_lock_keeps_its_slot(end: str, start: Start, connect: Connect) -> None:
    pod = start("a", *AT_ONCE, *(SHORT if end == "nothing" else ()))
    holder, waiter = connect(pod), connect(pod)
    grant, other = holder.lock("x"), holder.lock("y")
    assert pod.ask("break z").strip() == "broken 0" and pod.ask("break").startswith("error bad-request")
    deadline_ns = holder.deadline_ns
    assert pod.ask("break x").strip() == pod.ask("break x").strip() == "broken 1"
    assert holder.told(grant.call, "lost").startswith("lost broken ")
    assert waiter.attempt("x") == "busy"
    call = waiter.ask("x")
    {"unlock": lambda: holder.release(grant.call), "close": holder.close, "nothing": lambda: None}[end]()
    granted_ns = waiter.granted(call).at_ns
    if end == "nothing" and granted_ns < deadline_ns:
        raise Violation("granted before the deadline of the broken lock")
    in_time(granted_ns < deadline_ns + (2 * S if end == "nothing" else 0))
    assert not holder.has(other.call, "lost") and pod.metrics()["gavel_locks_lost_total"] == 1


def test_shutdown_waits_for_holders(start: Start, connect: Connect, redis: Redis) -> None:
    pod = start("a", *AT_ONCE, *SHORT, "--drain", "30s")
    quick, stubborn, other = connect(pod), connect(pod), connect(start("b", *AT_ONCE))
    first, second, waiter = quick.lock("x"), stubborn.lock("y"), stubborn.ask("x")
    calls = other.ask_all(["x", "y"])
    wait_waiters(redis, "x", 2)
    pod.terminate()
    assert stubborn.told(waiter).startswith("failed shutting-down")
    assert quick.attempt("z").startswith("failed shutting-down")
    quick.unlock(first.call)
    assert_after(other.granted(calls[1]).at_ns, stubborn)
    assert other.granted(calls[0]).at_ns < other.granted(calls[1]).at_ns
    assert stubborn.told(second.call, "lost").startswith("lost shutting-down")
    assert pod.wait() == 0 and len(redis.cli("HGET", TABLE, "sessions")) == 16, "it has deleted its session"


def test_bad_values_fail_only_their_call(start: Start, connect: Connect) -> None:
    a = connect(start("a", *AT_ONCE))
    for name in ("", "x" * 201, "a\tb", "\x7f", "\x85", "\udcff", "\udcc3"):
        assert a.attempt(name).startswith("failed bad-request the lock's name"), name
        a.lock("valid " + name.encode(errors="surrogateescape").hex()[:20])
    for slots in (0, 65):
        assert a.attempt("x", slots=slots).startswith("failed bad-request the number of slots")
    for name in (" x", "x ", "x", "ä" * 100):
        a.lock(name, 0)


def test_a_client_that_does_not_read_is_closed(start: Start, connect: Connect) -> None:
    pod = start("a", *AT_ONCE)
    good = connect(pod)
    good.lock("x")
    with socket.socket(socket.AF_UNIX) as deaf, pytest.raises(ConnectionError):
        deaf.connect(pod.socket_path)
        for _ in range(1000):
            deaf.sendall(b"lock 1 0 0 x\n" * 1000)
    good.lock("y")


def test_waiters_leave_connections_for_the_election(start: Start, connect: Connect) -> None:
    pod = start("a", *AT_ONCE, prefix=["prlimit", "--nofile=128"])
    pod.wait_leader(PATIENCE_S)
    for _ in range(32):  # all that it serves
        last = connect(pod)
        last.send("lock 1 - 1 x\nlock 2 0 0 x\n")
        wait_until(lambda: last.has(2, "failed") or last.error is not None, PATIENCE_S)
    assert pod.ask("check").startswith("leader ")
    assert str(last.error).startswith("error too-many too many connections hold or wait")


def test_a_client_that_lags_is_not_closed(start: Start) -> None:
    """It always has megabytes to read, and reads more in all than the sidecar would ever keep."""
    with socket.socket(socket.AF_UNIX) as slow:
        slow.connect(start("a", *AT_ONCE).socket_path)
        replies = slow.makefile("rb")
        slow.sendall(b"lock 1 0 0 x\n" * 40000)
        assert replies.readline().startswith(b"features table=")
        for _ in range(150):
            slow.sendall(b"lock 1 0 0 x\n" * 1000)
            assert all(replies.readline().startswith(b"failed 1 ") for _ in range(1000))


@pytest.mark.parametrize("sessions", ["0" * 16, "f" * 16, "no sessions"])
def test_a_damaged_list_of_sessions_does_no_harm(sessions: str, start: Start, connect: Connect, redis: Redis) -> None:
    redis.cli("HSET", TABLE, "sessions", sessions)
    pod = start("a", *AT_ONCE)
    connect(pod).lock("x", 0)
    assert len(pod.event("store-connected")) == 1


REFUSALS = {
    "hscan": (("ACL", "SETUSER", "default", "-hscan"),
              "store-refused locks need HSCAN in scripts: permit it with +hscan"),
    "key": (("ACL", "SETUSER", "default", "resetkeys", "~gavel:{default/*"), "store-refused gavel needs EVAL"),
    "type": (("SET", TABLE, "x"), f"store-refused key {TABLE} was not written by gavel: delete it"),
    "table": (("HSET", TABLE, "table", "x"), "store-refused field table of"),
    "lock": (("HSET", TABLE, "l:x", "x"), "store-refused the store holds something for this lock"),
    "identity": (("ACL", "SETUSER", "default", "-info"), "unsupported the store hides its identity, so gavel could not "
                 "notice a failover; allow INFO in scripts"),
}


@pytest.mark.parametrize("kind", REFUSALS)
def test_a_refusal_names_its_cure_and_spares_the_election(kind: str, start: Start, connect: Connect,
                                                          redis: Redis) -> None:
    command, text = REFUSALS[kind]
    redis.cli(*command)
    pod = start("a", *(SHORT if kind == "identity" else AT_ONCE))
    token = pod.wait_leader(PATIENCE_S).token
    assert connect(pod).attempt("x", None).startswith("failed " + text)
    assert pod.check().token == token and len(pod.event("store-connected")) == 1
    assert pod.metrics()["gavel_store_up"] == 1


def test_a_refused_removal_is_made_later(start: Start, connect: Connect, redis: Redis) -> None:
    pod, other = start("a", *AT_ONCE, *SHORT), start("b", *AT_ONCE)
    connect(pod).lock("x")
    redis.cli("ACL", "SETUSER", "default", "-hdel")
    pod.kill9()
    b = connect(other)
    b.lock("y")
    assert "+hdel" in b.attempt("y", None)
    other.kill9()
    redis.cli("ACL", "SETUSER", "default", "+hdel")
    connect(start("c", *AT_ONCE)).lock("x")


def leave_removal_unfinished(start: Start, connect: Connect, redis: Redis, cursor: int, names: list[str]) -> None:
    """Creates the table, with a dead session that still holds these locks."""
    creator = start("creator", *AT_ONCE)
    locker = connect(creator)
    locker.release(locker.lock("x").call)
    creator.kill9()
    dead = "d" * 16
    locks = [word for name in names for word in (f"l:{name}", f"1 0:{dead}:1")]
    redis.cli("HSET", TABLE, "sessions", dead, f"s:{dead}", f"1 0 {cursor}", *locks)


@pytest.mark.parametrize("hidden", [False, True])
def test_a_removal_starts_over_after_a_restart(hidden: bool, start: Start, connect: Connect, redis: Redis) -> None:
    """The cursor 1 is in the middle of a scan."""
    leave_removal_unfinished(start, connect, redis, 1, [str(number) for number in range(1500)])
    redis.cli("SAVE")
    redis.stop()
    redis.start()
    assert len(locks_in(redis)) == 1500
    if hidden:
        redis.cli(*REFUSALS["identity"][0])
    connect(start("a", *AT_ONCE)).lock("x")
    wait_until(lambda: not redis.cli("HEXISTS", TABLE, "s:" + "d" * 16), PATIENCE_S, "the session is removed")
    assert list(locks_in(redis)) == ["x"]


@pytest.mark.parametrize("cursor, used", [(2**32, 2**32), (2**64 - 2**32, 2**64 - 2**32), (2**64, 0)])
def test_a_removal_goes_on_at_any_cursor(cursor: int, used: int, start: Start, connect: Connect, redis: Redis) -> None:
    """Dragonfly's cursors mostly have ten digits or more. To Redis, these all mean the beginning."""
    leave_removal_unfinished(start, connect, redis, cursor, ["x"])
    redis.cli("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "10000")
    connect(start("a", *AT_ONCE)).lock("x")
    commands = [entry[3] for entry in redis.cli("SLOWLOG", "GET", "-1")]
    assert [words[2] for words in commands if words[0] == "HSCAN" and words[-1] == "500"] == [str(used)]


@pytest.mark.full
def test_an_idle_sidecar_reopens_the_table_after_a_restart(start: Start, connect: Connect, redis: Redis) -> None:
    """A step that fails after the last call ends the requests for locks, as a minute without calls does."""
    pod = start("a", *AT_ONCE, "--ttl", "1s", "--no-election", elections=())
    locker = connect(pod)
    locker.unlock(locker.lock("x").call)
    redis.stop()
    wait_until(lambda: pod.event("locks"), PATIENCE_S, "the outage is noticed")
    time.sleep(3)  # until the session has expired
    redis.start()
    wait_until(lambda: (redis.cli("HGET", TABLE, "table") or "").split()[2:3] == ["1"], PATIENCE_S, "it is open",
               poll=0.2)


def test_full_memory_costs_no_lock(start: Start, connect: Connect, redis: Redis) -> None:
    a, b = (connect(start(name, *AT_ONCE)) for name in "ab")
    grant, call = a.lock("x"), b.ask("x")
    wait_waiters(redis, "x", 1)
    redis.cli("CONFIG", "SET", "maxmemory", "1")
    a.unlock(grant.call)
    b.granted(call)
