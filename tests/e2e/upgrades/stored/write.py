"""Runs a built release on each store that it has, and writes what it stores to VERSION.json in this folder.

    cd tests && python3 -m e2e.upgrades.stored.write FOLDER_WITH_GAVEL
"""

import contextlib
import json
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from e2e.support.crew import PATIENCE_S, read_listing, wait_change
from e2e.upgrades.mixed_members import steer, wait_member
from e2e.upgrades.stored.dumps import (DUE_MS, FOLDER, HOLDER, LOCK, LOST, LOST_MS, NAMED, PAUSED, PERIOD_MS, REPEATED,
                                       VOTERS, WRITTEN_S, empty_store, listed, replicated, save, wait_outvoted,
                                       wall_clock)
from kit.builds import Build
from kit.clock import wait_until
from kit.locker import Locker
from kit.schedule import RawCall
from kit.sidecar import Sidecar

# The first release with each store or feature. Redlock got its jobs and named locks later.
STORES = {"redis": (0, 1), "redlock": (0, 1), "postgres": (0, 1), "local": (0, 1), "etcd": (0, 2), "kubernetes": (0, 2)}
FEATURES = {"jobs": (0, 2), "members": (0, 3), "runs": (0, 3), "locks": (0, 3), "retries": (0, 16),
            "due": (0, 17), "vote": (0, 17), "lost": (0, 18)}
ON_REDLOCK = {**FEATURES, "jobs": (0, 5), "runs": (0, 5), "locks": (0, 5)}


def run_job(pod: Sidecar, name: str, due_ms: int, status: int, retries: int = 0, due: str = "") -> int:
    with contextlib.closing(RawCall(pod)) as call:
        call.ask(name, PERIOD_MS, due_ms, retries, due)
        token = int(call.answer().removeprefix("run ").split()[0])
        call.end(status)
    return token


def dump(build: Build, store: str, clock: dict[str, str], features: list[str]) -> dict[str, Any]:
    """PAUSED leads first. HOLDER takes over, runs the jobs, and is killed while it leads and holds LOCK."""
    facts: dict[str, Any] = {}
    with empty_store(store, clock) as (crew, stack):
        first = crew.add(PAUSED, binary=build.gavel)
        first_token = first.wait_leader(PATIENCE_S).token
        if "members" in features:
            holder = crew.add(HOLDER, "--priority", "7", "--address", "http://pod-b:8080", binary=build.gavel)
            wait_member(first, holder, "condition", "ready")
            wait_change(holder, first_token)
            steer(first, f"pause {PAUSED} {PERIOD_MS} 0")
            wait_change(holder, holder.wait_leader(PATIENCE_S).token)
            facts["history"] = listed(holder, "history", "history")
            facts |= {member: listed(holder, "read-members", member) for member in ("members", "pauses")}
        else:
            holder = crew.add(HOLDER, binary=build.gavel)
            first.stop()
        facts["token"] = holder.wait_leader(PATIENCE_S).token
        if "jobs" in features:
            facts["job_tokens"] = {}
            for name in ["import", "Prüfung::Daily"] if "runs" in features else ["import"]:  # the second is hashed
                run_job(holder, name, DUE_MS - PERIOD_MS, 3)
                facts["job_tokens"][name] = run_job(holder, name, DUE_MS, 0)
        if "runs" in features:
            facts["runs"] = {name: listed(holder, f"runs {name}", "runs") for name in facts["job_tokens"]}
        if "retries" in features:
            facts["failed_token"] = run_job(holder, REPEATED, DUE_MS, 3, retries=1)
        if "due" in features:
            for _ in range(2):
                run_job(holder, NAMED, DUE_MS, 3, due=str(DUE_MS // 1000))
            facts["named_runs"] = listed(holder, f"runs {NAMED}", "runs")
        if "lost" in features:
            for due_ms, status in (LOST_MS, 3), (DUE_MS, 0):
                run_job(holder, LOST, due_ms, status, due=str(due_ms // 1000))
            facts["lost"] = read_listing(holder, f"runs {LOST}")["lost"]
        if "locks" in features:  # a new table stays closed for 10 s, and the jobs' details are stored meanwhile
            facts["lock_token"] = stack.enter_context(contextlib.closing(Locker(holder.socket_path))).lock(LOCK).token
        assert holder.check().token == facts["token"], "the leader has changed; try again on a quieter machine"
        for pod in crew.running():
            pod.kill9()
            pod.wait()
        return {"facts": facts, "data": save(crew)}


def dump_vote(build: Build) -> dict[str, Any]:
    """The vote has to begin before the time at which the test loads it, so this has an earlier clock."""
    with wall_clock(WRITTEN_S - 3600) as clock, empty_store("redis", clock) as (crew, _), replicated(crew) as replica:
        holder = crew.add(HOLDER, binary=build.gavel)
        holder.wait_leader(PATIENCE_S)
        survivor = crew.add(PAUSED, binary=build.gavel)
        wait_until(lambda: replica.cli("HLEN", VOTERS) == 2, PATIENCE_S, "both have a vote")
        replica.freeze()
        holder.kill9()
        wait_outvoted(survivor)
        survivor.kill9()
        survivor.wait()
        return {"data": save(crew)}


def main(folder: str) -> None:
    build = Build(os.path.abspath(folder))
    version = tuple(map(int, build.version.split(".")))

    def have(table: dict[str, tuple[int, int]]) -> list[str]:
        return [name for name, since in table.items() if version >= since]

    with wall_clock(WRITTEN_S) as clock, ThreadPoolExecutor(len(STORES)) as pool:
        futures = {store: pool.submit(dump, build, store, clock, have(ON_REDLOCK if store == "redlock" else FEATURES))
                   for store in have(STORES)}
    dumps = {store: future.result() for store, future in futures.items()}
    if "vote" in have(FEATURES):
        dumps["pair"] = dump_vote(build)
    text = json.dumps(dumps, indent=1, ensure_ascii=False)
    (FOLDER / f"{build.version}.json").write_text(text + "\n", "utf-8")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
