"""What a private sidecar does about the dead. It lives for one call, so it has watched nobody."""

import json
import os
import subprocess
from typing import Any

import pytest

from e2e.jobs.test_job_records import KEY, record
from e2e.locks.test_locks_stores import AT_ONCE, STORES, crew_of
from e2e.support.crew import PATIENCE_S, Crew
from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.locker import Locker
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sidecar import GAVEL, LONG, clean_env, run
from kit.stores import Route
from kit.violation import Violation, in_time

Done = subprocess.CompletedProcess[str]
JOB = ("--election", "a", "--ttl", "2s")


def gavel(route: Route, verb: str, *words: str) -> Done:
    done: Done = run(GAVEL, verb, "--store", route.url, *words, env=route.env, timeout=PATIENCE_S)
    return done


def listing(route: Route, verb: str, *words: str) -> list[dict[str, Any]]:
    done = gavel(route, verb, "--json", *words)
    assert done.returncode == 0, done
    rows: list[dict[str, Any]] = json.loads(done.stdout)[verb]
    return rows


@pytest.mark.parametrize("store", STORES if LONG else ["redis", "local"])
def test_a_live_holder_is_busy_and_a_dead_one_is_removed(store: str, folder: str, closing: Closing) -> None:
    crew = crew_of(store, folder, closing, ttl_s=5)
    pod = crew.add("a", *AT_ONCE)
    holder = closing(Locker(pod.socket_path))
    holder.lock("x")
    attempt = ("-n", *AT_ONCE, "x", "--", "echo", "ran")
    assert gavel(crew.route, "lock", *attempt).returncode == 1
    pod.kill9()
    assert gavel(crew.route, "lock", *attempt).returncode == 1, "its beat is still fresh, so nobody waits for the next"
    wait_until(lambda: gavel(crew.route, "lock", *attempt).stdout == "ran\n", PATIENCE_S, "it is removed", poll=1)
    if boottime_ns() < holder.deadline_ns:
        raise Violation("it ran before the last holder's deadline")
    assert listing(crew.route, "locks") == [], "the release is in the store"


@pytest.mark.parametrize("store", STORES if LONG else ["redis"])
def test_short_calls_get_past_a_dead_holder(store: str, folder: str, closing: Closing) -> None:
    """Each call is stopped before it has watched the holder for a lease."""
    crew = crew_of(store, folder, closing, ttl_s=5)
    pod = crew.add("a", *AT_ONCE)
    holder = closing(Locker(pod.socket_path))
    holder.lock("x")
    pod.kill9()
    call = ("timeout", "--foreground", "2", GAVEL, "lock", "--store", crew.route.url, "-w", "1", *AT_ONCE, "x",
            "--", "echo", "ran")
    wait_until(lambda: run(*call, env=crew.route.env, timeout=PATIENCE_S).stdout == "ran\n", PATIENCE_S,
               "a call gets the lock", poll=1)
    if boottime_ns() < holder.deadline_ns:
        raise Violation("it ran before the last holder's deadline")


def test_the_release_does_not_depend_on_the_drain(redis: Redis, relay: Relay) -> None:
    relay.delay(request_ms=50)
    done = gavel(Route(relay.url), "lock", "--drain", "none", *AT_ONCE, "x", "--", "true")
    assert done.returncode == 0, done
    assert [key for key in redis.cli("HKEYS", "gavel:{default}:locks") if key[:2] in ("l:", "s:")] == []


@pytest.mark.parametrize("is_silent", [False, True])
def test_the_release_gets_half_a_lease(is_silent: bool, redis: Redis, relay: Relay) -> None:
    """Nobody would repeat it after the exit, so one second is not enough."""
    call = [GAVEL, "lock", "--store", relay.url, "--ttl", "2s" if is_silent else "10s", *AT_ONCE, "x",
            "--", "sh", "-c", "echo; read line; exit 7"]
    with subprocess.Popen(call, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=clean_env()) as command:
        assert command.stdout and command.stdout.readline()
        relay.delay(request_ms=60_000 if is_silent else 1300)
        began_ns = boottime_ns()
        command.communicate(timeout=PATIENCE_S)
    assert command.returncode == 7
    assert redis.cli("HEXISTS", "gavel:{default}:locks", "l:x") == is_silent
    in_time(boottime_ns() - began_ns < 4 * S)


@pytest.mark.parametrize("store", STORES if LONG else ["local"])
def test_the_first_call_opens_a_new_table(store: str, folder: str, closing: Closing) -> None:
    done = gavel(crew_of(store, folder, closing, ttl_s=5).route, "lock", "-n", "x", "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (0, "ran\n"), done


@pytest.mark.parametrize("store", STORES if LONG else ["redis", "local"])
def test_a_new_job_runs_once_and_its_result_is_stored(store: str, folder: str, closing: Closing) -> None:
    route = Crew(store, folder, closing).route
    call = ("import", *JOB, "--once-per", "1h", "-c", "exit 7")
    assert [gavel(route, "job", *call).returncode for _ in range(2)] == [7, 0]
    assert [(job["state"], job["exit_status"]) for job in listing(route, "jobs", *JOB)] == [("failed", 7)]


def test_a_dead_run_is_unknown_until_a_call_has_watched_it(redis: Redis) -> None:
    route, dead = Route(redis.url), record(1, lease_ms=3000, ended=False)
    redis.cli("HSET", KEY, "jobs.0", "import retired", "job.import", dead, "job.retired", dead)
    assert [job["state"] for job in listing(route, "jobs", *JOB)] == ["unknown", "unknown"]
    assert gavel(route, "jobs", *JOB, "--forget", "retired").returncode == 0
    assert gavel(route, "job", "import", *JOB, "--once-per", "1m", "-c", "exit 7").returncode == 7
    assert [job["state"] for job in listing(route, "jobs", *JOB)] == ["failed"]


def test_a_dead_member_is_unknown_and_no_cover_for_a_pause(folder: str, closing: Closing) -> None:
    crew = Crew("local", folder, closing, ttl_s=3)
    here = os.uname().nodename  # the identity of the private sidecars too

    def members() -> dict[str, str]:
        return {row["identity"]: row["condition"] for row in listing(crew.route, "members", *JOB)}

    dead = crew.add("dead")
    wait_until(lambda: members() == {"dead": "ready"}, PATIENCE_S, poll=0.2)
    dead.kill9()
    wait_until(lambda: members() == {"dead": "unknown"}, PATIENCE_S, poll=0.5)
    crew.add(here).wait_leader(PATIENCE_S)
    wait_until(lambda: members().get(here) == "ready", PATIENCE_S, poll=0.2)
    done = gavel(crew.route, "pause", here, *JOB)
    assert done.returncode == 1 and "is the last member that can lead" in done.stderr, done
