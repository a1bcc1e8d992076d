"""This version opens what each release has stored.

Tokens follow the clock, so they would grow even if the stored ones were ignored. The servers and sidecars therefore
run with a clock that is a few minutes before the dumps were written. Today's date plays no part."""

import contextlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from typing import Any

import pytest

from e2e.support.crew import PATIENCE_S, read_listing
from e2e.upgrades.mixed_locks import users
from e2e.upgrades.mixed_members import steer
from e2e.upgrades.stored.dumps import (DUE_MS, FOLDER, HOLDER, LOCK, LOST, LOST_MS, NAMED, PAUSED, PERIOD_MS, REPEATED,
                                       WRITTEN_S, empty_store, listed, load, replicated, wait_outvoted, wall_clock)
from kit.builds import OLD, require
from kit.locker import Locker
from kit.schedule import RawCall
from kit.sidecar import Sidecar

EARLIER_S = 480  # a job's record is ignored if it is over ten minutes ahead
STARTING = threading.Lock()  # dozens of servers that start at once would starve other tests
DUMPS = {f"{file.stem}-{store}": dump for file in sorted(FOLDER.glob("*.json"))
         for store, dump in json.loads(file.read_text("utf-8")).items()}


def check_members(pod: Sidecar, facts: dict[str, Any]) -> None:
    (holder,) = (member for member in facts["members"] if member.startswith(HOLDER))
    assert holder in listed(pod, "read-members", "members")
    assert listed(pod, "read-members", "pauses") == facts["pauses"]
    assert listed(pod, "history", "history") == facts["history"]
    assert pod.status()["sits_out"] == "paused"
    steer(pod, f"resume {PAUSED}")


def check_job(pod: Sidecar, name: str, token: int, runs: list[str] | None) -> None:
    """`runs` is None if the release has kept only the last one."""
    with contextlib.closing(RawCall(pod)) as call:
        call.ask(name, PERIOD_MS, DUE_MS)
        assert call.answer().split()[:2] == ["done", HOLDER]
        before = listed(pod, f"runs {name}", "runs")
        assert before[0].startswith(f"{token} {HOLDER} succeeded 0 ") and runs in (None, before)
        call.ask(name, PERIOD_MS, DUE_MS + PERIOD_MS)
        verdict, new_token = call.answer().split(" ", 1)
        assert verdict == "run" and int(new_token) > token
        call.end()
    assert listed(pod, f"runs {name}", "runs")[1:] == before


def check_repeat(pod: Sidecar, failed_token: int) -> None:
    """The repeat fails too, so only the stored number keeps the second call from making another."""
    with contextlib.closing(RawCall(pod)) as call:
        call.ask(REPEATED, PERIOD_MS, DUE_MS + 60_000, retries=9)
        verdict, token = call.answer().split(" ", 1)
        assert verdict == "run" and int(token) > failed_token
        call.end(3)
        call.ask(REPEATED, PERIOD_MS, DUE_MS + 120_000, retries=9)
        assert call.answer().split()[:2] == ["done", PAUSED]


def check_named_due(pod: Sidecar, runs: list[str]) -> None:
    """The stored repeat has doubled the pause from 5 s to 10 s."""
    assert listed(pod, f"runs {NAMED}", "runs") == runs
    failed_token, _, _, _, started, _ = runs[0].split()
    started_ms = round(datetime.fromisoformat(started).timestamp() * 1000)
    with contextlib.closing(RawCall(pod)) as call:
        call.ask(NAMED, PERIOD_MS, started_ms + 9_000, due=str(DUE_MS // 1000))
        assert call.answer().split()[:2] == ["busy", HOLDER]
        call.ask(NAMED, PERIOD_MS, started_ms + 10_000, due=str(DUE_MS // 1000))
        verdict, token = call.answer().split()[:2]
        assert verdict == "run" and int(token) > int(failed_token)


def check_lost(pod: Sidecar, lost: list[str]) -> None:
    """The job has succeeded since, so its record no longer shows the failure."""
    assert [datetime.fromisoformat(due).timestamp() * 1000 for due in lost] == [LOST_MS]
    assert read_listing(pod, f"runs {LOST}")["lost"] == lost


def check_vote(dump: dict[str, Any], clock: dict[str, str]) -> None:
    """The stored tie holds until a third sidecar starts."""
    with contextlib.ExitStack() as case:
        with STARTING:
            crew, _ = case.enter_context(empty_store("redis", clock))
            with replicated(crew):
                load(crew, dump["data"])
            pod = crew.add(PAUSED)
        wait_outvoted(pod)
        assert not pod.leads()
        crew.add("pod-c")
        crew.leader()


def check(store: str, dump: dict[str, Any], clock: dict[str, str]) -> None:
    if store == "pair":
        check_vote(dump, clock)
        return
    facts = dump["facts"]
    with contextlib.ExitStack() as case:
        with STARTING:
            crew, stack = case.enter_context(empty_store(store, clock))
            load(crew, dump["data"])
            pod = crew.add(PAUSED)
        if "members" in facts:
            check_members(pod, facts)
        if "lock_token" in facts:
            assert users(pod, LOCK) == ([(HOLDER, 0)], [])
            locker = stack.enter_context(contextlib.closing(Locker(pod.socket_path)))
            lock_call = locker.ask(LOCK)
        jobs = facts.get("job_tokens", {})
        others = [name for name, fact in ((REPEATED, "failed_token"), (NAMED, "named_runs"), (LOST, "lost"))
                  if fact in facts]
        assert {job["name"] for job in read_listing(pod, "read-jobs")["jobs"]} == {*jobs, *others}
        if REPEATED in others:
            check_repeat(pod, facts["failed_token"])
        if NAMED in others:
            check_named_due(pod, facts["named_runs"])
        if LOST in others:
            check_lost(pod, facts["lost"])
        for name, token in jobs.items():
            check_job(pod, name, token, facts.get("runs", {}).get(name))
        assert pod.wait_leader(PATIENCE_S).token > facts["token"]
        if "lock_token" in facts:
            assert locker.granted(lock_call).token > facts["lock_token"]
            assert users(pod, LOCK) == ([(PAUSED, 0)], [])


@pytest.fixture(scope="module")
def checks(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[None]]]:
    """Each case mostly waits for leases, so all that were selected run at once."""
    names = [item.callspec.id for item in request.session.items if "checks" in getattr(item, "fixturenames", ())]
    with wall_clock(WRITTEN_S - EARLIER_S) as clock, ThreadPoolExecutor(len(names)) as pool:
        yield {name: pool.submit(check, name.split("-")[1], DUMPS[name], clock) for name in names}


@pytest.mark.parametrize("name", DUMPS)
def test_dump_opens(checks: dict[str, Future[None]], name: str) -> None:
    checks[name].result()


def test_the_previous_release_has_its_dump() -> None:
    require(OLD)
    assert f"{OLD.version}-redis" in DUMPS
