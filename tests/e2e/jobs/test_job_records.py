"""What scheduled jobs keep in the store: formats, limits, losses and damage."""
from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import re
import time
from collections.abc import Callable
from typing import Any

import pytest

from e2e.support.replicas import Closing
from kit.clock import S, boottime_ns, wait_until
from kit.http_jobs import delete, post
from kit.kubernetes import Kubernetes
from kit.many_jobs import HOUR_MS, LIMIT, calling, end_all, run_all, verdicts
from kit.redis_server import Redis
from kit.relay import Relay
from kit.schedule import RawCall, end_of, job
from kit.sidecar import GAVELCTL, Sidecar, run
from kit.violation import in_time

Start = Callable[..., Sidecar]
KEY = "gavel:{default/a}:jobs"
DAY_MS = 24 * HOUR_MS
MANY = [f"tenant-{i}" if i % 2 else f"Tenant::{i}" for i in range(LIMIT)]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def hash_of(name: str) -> str:
    return "_" + hashlib.sha256(name.encode()).hexdigest()[:24]


def records(redis: Redis) -> dict[str, str]:
    """Without the members' records, and without empty pages of the list, which stay."""
    words = redis.cli("HGETALL", KEY)
    return {name: text for name, text in zip(words[::2], words[1::2])
            if text and not name.startswith(("member.", "leader."))}


def record(days_ago: float, period_ms: int = HOUR_MS, lease_ms: int = 60_000, ended: bool = True) -> str:
    at = now_ms() - round(days_ago * DAY_MS)
    return f"1 {at} x {at} {at} {at * ended} {at * ended} {period_ms} {lease_ms} {int(ended)} 0 1 5 pod-x"


def remembered(pod: Sidecar) -> dict[str, Any]:
    return {one["name"]: one for one in pod.request("/v1/elections/a/jobs").json()["jobs"]}


def read_now(pod: Sidecar) -> dict[str, Any]:
    done = run(GAVELCTL, "jobs", "--json", "--socket", pod.socket_path)
    assert done.returncode == 0, done.stderr
    return {one["name"]: one for one in json.loads(done.stdout)["jobs"]}


def forget(pod: Sidecar, name: str) -> str:
    """Returns the error."""
    return str(run(GAVELCTL, "jobs", "--forget", name, "--socket", pod.socket_path).stderr)


def wait_told(call: RawCall, text: str) -> None:
    while text not in (line := call.lines.readline().decode()):
        assert line.startswith("wait "), line


@pytest.mark.quick
def test_stored_formats(redis: Redis, start: Start) -> None:
    """Other versions read the job's record and the list, and drop any word that they don't know."""
    names = ["x" * 59, "x" * 60, "Prüfung::Daily"]
    keys = [names[0], *map(hash_of, names[1:])]
    assert run_all(start("pod-a", "--ttl", "500ms"), names) == 3
    stored = records(redis)
    assert sorted(stored.pop("jobs.0").split(" ")) == sorted(keys)
    for name, key in zip(names, keys):
        assert re.fullmatch(r"1 \d{13} [0-9a-f]{32} (\d{13} ){4}3600000 60000 1 0 \d \d+ pod-a",
                            stored.pop("job." + key))
        assert re.fullmatch(r"1 0 (\d{13} ){3}1 \d{13} 0 \d+ 2 0 pod-a", stored.pop("runs." + hash_of(name)))
    assert stored == {"name." + hash_of(name): base64.b64encode(name.encode()).decode() for name in names[1:]}


@pytest.mark.parametrize("pattern", ["{:058}_", "ü" * 98 + "{:04}"], ids=["plain", "hashed"])
def test_all_jobs_fit_into_a_lease(kubernetes: Kubernetes, start: Start, pattern: str) -> None:
    """With the longest names and identity, and five runs each."""
    names = [pattern.format(i) for i in range(LIMIT)]
    pod = start("pod-a", "--ttl", "2s", store=kubernetes.url)
    pod.stop()
    pod.identity = "p" * 128  # too long for the path of a socket
    pod.start()
    for hours in range(5, 0, -1):
        assert run_all(pod, names, now_ms() - hours * HOUR_MS) == LIMIT
    notes = kubernetes.lease("gavel-jobs.a")["metadata"]["annotations"]
    assert [text.split()[5] for name, text in notes.items() if "/runs." in name] == ["5"] * LIMIT
    longer_numbers = 20 * LIMIT  # of period, lease, status, beats and mark
    assert sum(len(name) + len(text) for name, text in notes.items()) + longer_numbers <= 190 * 1024


@pytest.mark.usefixtures("timely")
def test_many_jobs_at_rest_and_after_a_loss(redis: Redis, relay: Relay, start: Start) -> None:
    far = start("pod-a", "--ttl", "2s", store=relay.url)
    assert run_all(far, MANY) == LIMIT
    before = records(redis)

    def scripts() -> int:
        return sum(map(int, re.findall(r"cmdstat_eval\w*:calls=(\d+)", redis.cli("INFO", "commandstats"))))
    first, began = scripts(), boottime_ns()
    wait_until(lambda: scripts() > first + 10, 20)
    assert boottime_ns() - began > 2 * S, "10 requests per ttl are 1 a second by default"

    relay.slow(0.04)
    redis.cli("FLUSHALL")
    assert run_all(start("pod-b", "--ttl", "2s"), MANY) == 0
    wait_until(lambda: records(redis).keys() == before.keys(), 10, "names and runs are back too")


@pytest.mark.usefixtures("timely")
@pytest.mark.parametrize("kind", ["redis", "postgres", "etcd", "kubernetes"])
def test_a_silent_connection_and_a_slow_store(kind: str, request: pytest.FixtureRequest, start: Start,
                                              closing: Closing) -> None:
    """After a failover, others wait for only one ttl until lost records are back."""
    server = request.getfixturevalue(kind)
    way = closing(Relay(server.port))
    pod = start("pod-a", "--ttl", "3s", store=re.sub(r":\d+", f":{way.port}", server.url))
    assert run_all(pod, ["import"], now_ms() - HOUR_MS) == 1
    way.freeze_connections()
    began = boottime_ns()
    assert run_all(pod, ["import"], now_ms() - HOUR_MS) == 0
    in_time(boottime_ns() - began < 2 * S)
    way.slow(0.6, 0)
    with calling(pod, ["import"]) as calls:
        assert verdicts(calls) == ["run"]


@pytest.mark.quick
def test_replicas_agree_on_the_limit(redis: Redis, start: Start) -> None:
    pods = [start(f"pod-{i}", "--ttl", "1s") for i in range(3)]
    with contextlib.ExitStack() as stack:
        redis.freeze()  # so that all find an empty list
        calls = [call for pod in pods
                 for call in stack.enter_context(calling(pod, [f"{pod.identity}.{i}" for i in range(80)]))]
        redis.thaw()
        words = verdicts(calls)
        assert (words.count("run"), words.count("error")) == (LIMIT, 40)
        end_all([call for call, word in zip(calls, words) if word == "run"])
    names = sorted(name[4:] for name in records(redis) if name.startswith("job."))
    assert len(names) == LIMIT and all(list(read_now(pod)) == names for pod in pods)
    assert forget(pods[0], names[0]) == ""
    assert run_all(pods[1], ["the-next"]) == 1
    assert all(list(read_now(pod)) == [*names[1:], "the-next"] for pod in pods)
    wait_until(lambda: "job." + names[0] not in records(redis), 10)


@pytest.mark.quick
def test_names_that_never_ran_leave_nothing(redis: Redis, start: Start) -> None:
    """Even if their sidecar is gone too."""
    pod = start("pod-a", "--ttl", "30s")
    with calling(pod, MANY[:20], period_ms=100) as calls:
        for call in calls:
            wait_told(call, "one ttl")
    pod.kill9()
    assert len(records(redis)) > 20
    for name in "pod-b", "pod-c":
        start(name, "--ttl", "500ms")
    wait_until(lambda: not records(redis), 20)


def test_a_job_is_kept_for_three_periods(redis: Redis, start: Start) -> None:
    redis.cli("HSET", KEY, "jobs.0", "kept over", "job.kept", record(1090, 365 * DAY_MS),
              "job.over", record(1100, 365 * DAY_MS), "runs." + hash_of("over"), "1 0 0 0 0 0")
    start("pod-a", "--ttl", "500ms")
    wait_until(lambda: records(redis).get("jobs.0") == "kept", 10)
    assert sorted(records(redis)) == ["job.kept", "jobs.0"]


@pytest.mark.quick
def test_a_dead_run_is_logged_once(redis: Redis, start: Start) -> None:
    redis.cli("HSET", KEY, "jobs.0", "import", "job.import", record(1, lease_ms=500, ended=False))
    pod = start("pod-a", "--ttl", "500ms")
    wait_until(lambda: pod.event("job-vanished"), 10)
    assert read_now(pod)["import"]["state"] == "interrupted"
    assert run_all(pod, ["import"]) == 1
    assert len(pod.event("job-vanished", job="import", holder="pod-x")) == 1


@pytest.mark.quick
def test_a_forgotten_job_is_not_written_back(redis: Redis, start: Start) -> None:
    a, b = (start(name, "--ttl", "500ms") for name in ("pod-a", "pod-b"))
    with calling(a, ["trial"]) as calls:
        assert verdicts(calls) == ["run"]
        assert "running on pod-a" in forget(b, "trial")
        end_all(calls)
    a.freeze()
    assert forget(b, "trial") == ""
    b.stop()
    a.thaw()
    assert read_now(a) == {} and sorted(records(redis)) == ["job.trial", "jobs.0"]
    assert run_all(a, ["trial"]) == 0, "its due time has been served"
    assert run_all(a, ["trial"], now_ms() + HOUR_MS) == 1


@pytest.mark.quick
def test_the_success_of_an_overlapped_run_counts(start: Start) -> None:
    a, b = (start(name, "--ttl", "500ms") for name in ("pod-a", "pod-b"))
    with calling(a, ["tick"], now_ms() - HOUR_MS) as calls:
        assert verdicts(calls) == ["run"]
        assert end_of(job(b, "tick", "1h", "--overlap", "--", "false")) == (1, "")
        assert read_now(b)["tick"]["last_success"] is None
        end_all(calls)
    shown = read_now(b)["tick"]
    assert shown["state"] == "failed" and shown["last_success"] is not None


@pytest.mark.quick
@pytest.mark.usefixtures("replica")
def test_no_run_on_a_claim_that_no_replica_has(redis: Redis, link: Relay, start: Start) -> None:
    pod = start("pod-a", "--ttl", "1s", "--redis-wait-replicas", "1")
    assert run_all(pod, ["bill"], now_ms() - HOUR_MS) == 1
    link.freeze()
    with calling(pod, ["bill"]) as calls:
        wait_until(lambda: re.search(" 60000 0 0 [1-9]", records(redis)["job.bill"]), 10, "it is written again")
        assert len(pod.event("job-started")) == 1
        link.thaw()
        assert verdicts(calls) == ["run"]


def test_a_claim_on_a_cut_off_master_does_not_replace_a_run(replica: Redis, link: Relay, relay: Relay,
                                                            start: Start) -> None:
    """Its caller would find it on the new master, and run that due time again."""
    a = start("pod-a", "--ttl", "1s", "--redis-wait-replicas", "1")
    assert run_all(a, ["bill"], now_ms() - HOUR_MS) == 1
    link.freeze()
    replica.cli("REPLICAOF", "NO", "ONE")
    assert run_all(start("pod-b", "--ttl", "500ms", store=replica.url), ["bill"]) == 1
    reader = start("pod-c", "--ttl", "1s", store=relay.url)
    wait_until(lambda: remembered(reader), 10)
    with calling(a, ["bill"]):
        wait_until(lambda: read_now(reader)["bill"]["state"] == "running", 10)
        relay.switch(replica.port)
        wait_until(lambda: remembered(reader)["bill"]["state"] == "succeeded", 10)
    assert records(replica)["job.bill"].endswith(" pod-b")


def test_a_void_that_keeps_coming_back_does_not_cancel_a_lost_run(redis: Redis, start: Start) -> None:
    """The test writes for the other sidecars. One starts a run, which pod-c reads before its history is saved. A
    failover loses that run, and another sidecar's claim for the same due time is taken back, again and again."""
    running = record(0, ended=False)
    due_ms = int(running.split()[1])
    void = record(1).split()
    void[2], void[9] = str(due_ms + 500), "3"  # the token of that claim, and the state
    redis.cli("HSET", KEY, "jobs.0", "import", "job.import", running)
    witness = start("pod-c", "--ttl", "3s")
    wait_until(lambda: "import" in remembered(witness), 10, "pod-c has read the run")

    def stored() -> list[str]:
        return records(redis)["job.import"].split()

    def rewritten() -> list[str]:
        words = stored()
        return words if words != void else []

    for attempt in range(3):
        redis.cli("HSET", KEY, "job.import", " ".join(void))
        first_write = wait_until(rewritten, 10, "pod-c writes")
        if attempt > 0:
            assert first_write[:12] == void[:12], "the void should stay for a poll, with a new mark"
        wait_until(lambda: stored()[1] == str(due_ms), 10, "the run is written back")
    redis.cli("HSET", KEY, "job.import", " ".join(void))
    with contextlib.closing(RawCall(start("pod-b", "--ttl", "3s"))) as call:
        call.ask("import", HOUR_MS, due_ms)
        assert call.answer().startswith("done pod-x ")


def test_a_late_skip_is_logged_once(start: Start) -> None:
    pod = start("pod-a", "--ttl", "1s")
    due_ms = now_ms() - DAY_MS
    with contextlib.closing(RawCall(pod)) as call:
        for name, delays_ms in (("prompt", [0, HOUR_MS]), ("late", [HOUR_MS + 1, 11 * HOUR_MS]), ("last", [])):
            call.ask(name, DAY_MS, due_ms)
            assert call.answer().startswith("run ")
            call.end()
            for delay_ms in delays_ms:
                call.ask(name, DAY_MS, due_ms + delay_ms)
                assert call.answer().startswith("done ")
    wait_until(lambda: pod.event("job-ended", job="last"), 10, "the log is complete")
    assert [event["job"] for event in pod.event("job-skipped-late")] == ["late"]


@pytest.mark.quick
def test_damaged_records_name_their_cure(redis: Redis, start: Start) -> None:
    damaged = {"text": "hello", "lease": record(1, lease_ms=10**14, ended=False),
               "token": re.sub(r"\d{13}", str(10**14), record(1), count=1)}
    redis.cli("HSET", KEY, "jobs.0", "\x01", "runs." + hash_of("text"), "\x01", "runs." + hash_of("lease"), "1 x",
              *(word for name, text in damaged.items() for word in ("job." + name, text)))
    pod = start("pod-a", "--ttl", "500ms")
    with calling(pod, damaged) as calls:
        for name, call in zip(damaged, calls):
            wait_told(call, f"job.{name} is damaged")
            assert forget(pod, name) == ""
        assert verdicts(calls) == ["run"] * 3
        end_all(calls)
    assert len(pod.event("job-damaged")) == 3


def test_a_claim_that_is_edited_while_its_reply_is_lost(redis: Redis, relay: Relay, start: Start) -> None:
    def edit() -> bool:
        text = records(redis).get("job.import", "")
        if " 60000 0 " in text:
            redis.cli("HSET", KEY, "job.import", text.replace(" 60000 0 ", " 60000 2 "))
        return " 60000 0 " in text
    relay.drop_reply_when(edit)
    assert run_all(start("pod-a", "--ttl", "1s", store=relay.url), ["import"]) == 0


def test_a_started_run_resumes_at_once_after_a_restart_of_store_and_sidecar(redis: Redis, start: Start) -> None:
    """New runs wait for a ttl then. That would keep a live run from beating, and from reporting its result."""
    line = f"job report {'a' * 32} {now_ms()} {HOUR_MS} 0"
    pod = start("pod-a", "--ttl", "1s")
    with contextlib.closing(RawCall(pod)) as call:
        call.send(line)
        token = call.answer().split()[1]
        wait_until(lambda: sum(token in text for text in records(redis).values()) >= 2, what="the run's history")
        pod.kill9()
    redis.cli("SAVE")
    redis.kill()
    redis.start()
    with contextlib.closing(RawCall(start("pod-b", "--ttl", "1h"))) as call:
        call.send(line)
        assert call.answer().split()[:2] == ["run", token]


@pytest.mark.parametrize("has_dues", [True, False], ids=["killed", "older-version"])
def test_the_next_run_lists_a_lost_night_that_the_history_lacks(redis: Redis, start: Start, has_dues: bool) -> None:
    """Tonight's first sidecar has left no history. A version that drops the due times may have made the night up."""
    pod, other = (start(name, "--http-jobs", "--mode", "efficiency") for name in ("pod-a", "pod-b"))
    tonight = int(time.time()) - 3600
    last_night, key = tonight - DAY_MS // 1000, "runs." + hash_of("mail")
    assert delete(pod, post(pod, once_per="1d", due=last_night), status=3) == 204
    history = wait_until(lambda: re.fullmatch(r"(.* 2 3 pod-a) .*", records(redis).get(key, "")))
    assert post(other, once_per="1d", due=tonight, ttl="1s").status == 200
    wait_until(lambda: " 124 pod-b" in records(redis)[key])
    other.kill9()
    redis.cli("HSET", KEY, key, history[0 if has_dues else 1])
    if has_dues:
        pod.kill9()  # it may have read the newer history
        pod.start()
    assert delete(pod, post(pod, once_per="1d", due=tonight, now="true")) == 204
    lost = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(last_night))
    assert read_now(pod)["mail"]["lost"] == [lost] * has_dues


def test_a_night_that_an_older_version_made_up_unseen_is_not_lost(redis: Redis, start: Start) -> None:
    """While pod-a is frozen, that version drops the due times from the history, and pod-c begins a new list."""
    pod, older = (start(name, "--http-jobs", "--mode", "efficiency") for name in ("pod-a", "pod-b"))
    nights = [(now_ms() - HOUR_MS - days * DAY_MS) // 1000 for days in (2, 1, 0)]
    key = "runs." + hash_of("mail")
    for night, status in (nights[0], 3), (nights[1], 0):
        assert delete(pod, post(pod, once_per="1d", due=night), status=status) == 204
    wait_until(lambda: " 2 0 pod-a" in records(redis).get(key, ""))
    assert read_now(pod)["mail"]["lost"]
    pod.freeze()
    assert delete(older, post(older, once_per="1d", due=nights[0], now="true")) == 204
    history = wait_until(lambda: re.fullmatch(r"(.* 2 0 pod-b .* pod-a) .*", records(redis)[key]))
    older.kill9()
    redis.cli("HSET", KEY, key, history[1])
    third = start("pod-c", "--http-jobs", "--mode", "efficiency")
    assert delete(third, post(third, once_per="1d", due=nights[2])) == 204
    wait_until(lambda: " 2 0 pod-c" in records(redis)[key])
    pod.thaw()
    wait_until(lambda: "pod-b" in pod.ask("runs mail"), 30, "pod-a has read the history")
    assert read_now(pod)["mail"]["lost"] == []


@pytest.mark.parametrize("status", [0, 3])
def test_a_night_is_not_lost_if_only_an_older_history_has_its_success(redis: Redis, start: Start, status: int) -> None:
    """There, a late success only ends the repeats in the record, which is that of a later attempt."""
    due = (now_ms() - DAY_MS - HOUR_MS) // 1000 * 1000
    at = due + 90_000
    redis.cli("HSET", KEY, "job.mail", f"1 {at} x {due} {at} {at} 0 {DAY_MS} 60000 1 3 1 5 pod-x 0 {at} 2",
              "runs." + hash_of("mail"), f"1 0 0 {due} {(at + 9) * (not status)} 1 {due} 0 90009 2 {status} pod-y")
    pod = start("pod-a", "--http-jobs", "--mode", "efficiency")
    assert delete(pod, post(pod, once_per="1d", due=(due + DAY_MS) // 1000)) == 204
    assert len(read_now(pod)["mail"]["lost"]) == bool(status)
