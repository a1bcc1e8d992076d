"""Elections with a local lock file."""

import os
from pathlib import Path

import pytest

from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.sidecar import SLACK_MS, TIMING
from kit.violation import in_time

pytestmark = pytest.mark.quick


@pytest.fixture
def store(folder):
    os.mkdir(folder + "/locks")
    return f"local:{folder}/locks"


def start_three(start, store, *options):
    return [start(f"pod-{i}", *options, store=store, fixed_port=True) for i in "abc"]


def wait_leader(pods, sampler, since=0):
    change = sampler.wait_for_leader(since)
    return next(p for p in pods if p.identity == change.replica), change


@pytest.mark.parametrize("mode,bound_ms", [("correctness", 1000 + 300), ("efficiency", 300)])
def test_takeover_after_kill(start, sample, quick_store, mode, bound_ms, timely):
    pods = start_three(start, quick_store, "--ttl", "1s", "--mode", mode, "--drain", "none")
    sampler = sample(pods)
    raw, took = [], []
    for _ in range(3):
        wait_until(lambda: sum(p.leads() for p in pods) == 1)
        leader = next(p for p in pods if p.leads())
        wait_until(lambda: all(p.state() == "follower" for p in pods if p is not leader))
        since = boottime_ns()
        leader.kill9()
        change = sampler.wait_for_leader(since, besides=(leader.identity,))
        raw.append((change.receive - since) // MS)
        took.append(raw[-1] - sampler.stalled_ns(since, change.receive) // MS)
        leader.wait()
        leader.start()
    print(f"\n{mode}: taken over after {took} ms")
    # In efficiency mode, the next leader does not wait for the killed one's validity.
    sampler.stop(allowed=() if mode == "correctness" else ("two leaders",))
    if mode == "correctness":
        assert min(raw) >= 1000, "an answer of the killed leader may still have been trusted"
    if TIMING:
        in_time(max(took) <= bound_ms + SLACK_MS, took)


def test_planned_handovers(start, sample, quick_store, timely):
    pods = start_three(start, quick_store, "--ttl", "1s", "--drain", "none")
    sampler = sample(pods)
    leader, change = wait_leader(pods, sampler)
    for act in ("terminate", "resign", "terminate"):
        if act == "terminate":
            sampler.readers("stop", leader)
        since = boottime_ns()
        if act == "terminate":
            leader.terminate()
            bound_ms = 500
        else:
            assert leader.ask("resign") == "ok"
            bound_ms = 800 + 500  # the longest possible validity, a whole lease, plus the takeover
        old = leader
        change = sampler.wait_for_leader(since, besides=(old.identity,))
        leader = next(p for p in pods if p.identity == change.replica)
        if TIMING:
            took = change.receive - since - sampler.stalled_ns(since, change.receive)
            in_time(took < (bound_ms + SLACK_MS) * MS, act)
        if act == "terminate":
            assert old.wait() == 0
            old.start()
            sampler.readers("resume", old)
    sampler.stop()


def holds_file_lock(pid: int, store: str) -> bool:
    """Asks the kernel. The process must be stopped. The lock on its shared page doesn't count."""
    folder = Path(store.removeprefix("local:")).resolve()
    numbers = [fd.name for fd in Path(f"/proc/{pid}/fd").iterdir() if fd.readlink().is_relative_to(folder)]
    return any("OFDLCK" in Path(f"/proc/{pid}/fdinfo/{number}").read_text() for number in numbers)


def test_frozen_holder_keeps_the_lock(start, sample, quick_store):
    pods = start_three(start, quick_store, "--ttl", "1s", "--mode", "efficiency")
    sampler = sample(pods)
    leader, first = wait_leader(pods, sampler)
    leader.freeze()
    os.waitid(os.P_PID, leader.process.pid, os.WSTOPPED | os.WNOWAIT)
    in_time(holds_file_lock(leader.process.pid, quick_store), "its lease ended before the freeze")
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > 3 * S)
    assert sampler.leaders_since(since, besides=(leader.identity,)) == []
    with leader.connection() as waiting:
        waiting.sendall(b"check\n")
        leader.thaw()
        assert waiting.recv(200).startswith(b"follower ")
    # The old grant has ended and its lock was released, so the next leader has a higher token.
    again = wait_until(lambda: [c for c in sampler.changes if c.token > first.token], 10)[0]
    assert again.token > first.token


def test_first_start_waits_but_not_after_a_clean_stop(start, quick_store):
    began = boottime_ns()
    a = start("pod-a", "--ttl", "2s", store=quick_store)
    a.wait_state("pending")
    assert a.status()["reason"] == "waiting-for-old-lease"
    first = a.wait_leader()
    assert first.receive - began >= 2 * S
    assert a.stop() == 0
    b = start("pod-b", "--ttl", "20s", store=quick_store)
    assert b.wait_leader(5).token > first.token


def test_deleted_lock_file_ends_the_grant(start, store, folder):
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", store=store)
    first = a.wait_leader()
    os.unlink(f"{folder}/locks/default/a.lock")
    wait_stopped(lambda: not a.check().leader or a.check().token > first.token, 3)
    assert a.wait_leader().token > first.token


def test_record_survives_a_crash(start, store, folder):
    a = start("pod-a", "--mode", "efficiency", store=store)
    token = a.wait_leader().token
    a.kill9()
    a.wait()
    names = set(os.listdir(folder + "/locks/default")) - {"a.jobs"}  # the history has the token too
    assert "a.lock" in names and len(names) >= 2
    text = "".join(open(f"{folder}/locks/default/{n}", errors="replace").read() for n in names)
    assert str(token) in text


def test_status_names_the_store(start, store):
    a = start("pod-a", "--mode", "efficiency", store=store)
    a.wait_leader()
    status = a.status()
    assert status["store"] == "local" and status["lock_space"]
