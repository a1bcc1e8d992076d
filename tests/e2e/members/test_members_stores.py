"""What members must do on every store."""

import collections
import time

import pytest

from e2e.support.crew import PATIENCE_S, Crew, ctl, ctl_ok, members_of, wait_change
from e2e.support.levels import only_main_quick
from e2e.support.replicas import Closing, seconds_since
from kit.clock import boottime_ns, wait_until
from kit.sampler import Sampler
from kit.sidecar import LONG, SOAK, TIMING, Sidecar
from kit.violation import in_time

pytestmark = pytest.mark.quick

STORES = ["redis", "redlock", "postgres", "local", "etcd", "kubernetes",
          *(["sentinel", "cluster", "kube-apiserver"] * LONG)]
TWELVE = [f"e{i}" for i in range(12)]


@pytest.mark.parametrize("store", only_main_quick(STORES))
def test_transfer_reaches_its_target(store: str, folder: str, closing: Closing) -> None:
    """The command runs on the leader, the target and the third replica in turn."""
    crew = Crew(store, folder, closing)
    pods = [crew.add(name) for name in "abc"]
    closing(Sampler(pods, ways=("socket",), every_ms=20))
    leader = crew.leader()
    crew.wait_acquainted()
    crew.wait_listed(leader)
    rounds = 12 * SOAK if LONG else 3
    for i in range(rounds):
        target, third = (pods[(pods.index(leader) + k) % 3] for k in ((1, 2) if i % 2 else (2, 1)))
        ctl_ok((leader, target, third)[i % 3], "transfer", target.identity)
        token = target.check().token
        assert token, "the command has returned before the target leads"
        before, leader = leader, target
    change = wait_change(before, token)
    assert (change["holder"], change["previous_lease"], change["why"]) == (target.identity, "released", "transferred")
    assert sum(len(pod.event("state", to="leader")) for pod in pods) == rounds + 1

    assert target.stop() == 0
    wait_until(lambda: target.identity not in members_of(before), PATIENCE_S, "its record is deleted")


@pytest.mark.full
def test_grace_includes_a_poll_if_not_all_elections_are_watched(folder: str, closing: Closing) -> None:
    """A sidecar watches only 32 of them, so a successor may notice the release only at its next poll."""
    crew = Crew("etcd", folder, closing, [f"e{i}" for i in range(33)])
    pod = crew.add("a")
    token = pod.wait_leader(PATIENCE_S, "e0").token
    since_ns = boottime_ns()
    ctl_ok(pod, "resign", "--leaving")
    crew.leader(token, "e0")
    assert seconds_since(since_ns) >= 2 * (crew.ttl_s / 10 + crew.ttl_s / 3)


@pytest.mark.parametrize("store", only_main_quick(STORES if LONG else ["redis", "postgres", "etcd"]))
def test_second_priority_follows_the_first(store: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing)
    first = crew.add("first", "--priority", "200")
    first.wait_leader(PATIENCE_S)
    crew.add("last", "--priority", "10", "--preempt", "0s")
    second = crew.add("second", "--priority", "150")
    for end in ("resign", "kill", "stop") * (2 * SOAK if LONG else 1):
        crew.wait_acquainted()
        token = first.check().token
        if end == "resign":
            ctl_ok(first, "resign")
        else:
            first.kill9() if end == "kill" else first.terminate()
            first.wait()
        in_time(crew.leader(token) is second, f"{end}: the second priority did not use its head start")
        if end != "resign":
            first.start()
        wait_until(lambda: first.status()["competes"], PATIENCE_S, "it competes again")
        crew.wait_acquainted()
        ctl_ok(first, "transfer", "first")
    assert not crew.pods["last"].event("state", to="leader")


@pytest.mark.full
@pytest.mark.parametrize("store", STORES if LONG else ["redlock", "kubernetes"])
def test_pause_outlasts_a_restart(store: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing)
    a = crew.add("a")
    a.wait_leader(PATIENCE_S)
    b = crew.add("b")
    crew.wait_acquainted()
    crew.wait_listed(a)
    ctl_ok(b, "pause", "a")
    assert not a.leads()
    assert wait_change(a, b.wait_leader(PATIENCE_S).token)["why"] == "paused"

    refused = ctl(a, "pause", "b")
    assert refused.returncode == 1 and "--force" in refused.stderr, refused
    assert a.stop() == b.stop() == 0
    a.start()
    wait_until(lambda: a.state() == "follower" and a.status()["sits_out"] == "paused", PATIENCE_S, "a sits out")
    assert "gavelctl resume" in a.status()["detail"]
    ctl_ok(a, "resume")
    a.wait_leader(PATIENCE_S)


def count_slow_requests(pod: Sidecar, limit_s: float) -> int:
    """`limit_s` must be a bound of the histogram."""
    buckets = {name: count for name, count in pod.metrics().items() if name.startswith("gavel_store_request_duration")}
    return int(sum(count - buckets[name.replace("+Inf", str(limit_s))]
                   for name, count in buckets.items() if "+Inf" in name))


@pytest.mark.full
@pytest.mark.parametrize("store", STORES if LONG and TIMING else ["redis"])
def test_twelve_elections_are_spread(store: str, folder: str, closing: Closing, timely: object) -> None:
    crew = Crew(store, folder, closing, TWELVE)

    def holders() -> dict[str, tuple[str, int]]:
        checks = [(name, pod.identity, pod.check(name).token) for pod in crew.running() for name in TWELVE]
        return {name: (identity, token) for name, identity, token in checks if token}

    def wait_shares(*shares: int) -> None:
        wait_until(lambda: tuple(collections.Counter(h for h, _ in holders().values()).values()) == shares,
                   PATIENCE_S, f"shares of {shares}", poll=0.1)

    crew.add("a", "--spread")
    wait_shares(12)
    crew.add("b", "--spread")
    c = crew.add("c", "--spread")
    wait_shares(4, 4, 4)
    assert c.stop() == 0
    wait_until(lambda: len(holders()) == 12, PATIENCE_S, "all have a leader again", poll=0.1)
    returned_ns = boottime_ns()
    c.start()
    wait_shares(4, 4, 4)
    took_ttls = seconds_since(returned_ns) / crew.ttl_s
    # After one request that took more than ttl/20, a member spares the store and beats a third as often.
    slow = sum(count_slow_requests(pod, crew.ttl_s / 20) for pod in crew.running())
    result = f"{store}: 4/4/4 after {took_ttls:.1f} ttl, with {slow} slow requests"
    print(result)
    in_time(took_ttls <= (18 if slow else 6), result)

    settled = holders()
    time.sleep((10 if LONG else 1) * crew.ttl_s)  # nothing must happen
    assert holders() == settled
