"""Redlock on real servers: there is one leader as long as a majority works."""

import pytest

from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.nameshim import NameShim
from kit.redlock import Nodes
from kit.sidecar import SLACK_MS, TIMING, leaders_at_most
from kit.violation import in_time

TTL_NS = 1 * S
TTL = ("--ttl", "1s", "--drain", "none")
SLACK_NS = SLACK_MS * MS
CHANNEL = "gavel:{default/a}:released"


# A host that wakes up late cannot keep a lease of one second.
pytestmark = pytest.mark.usefixtures("timely")


@pytest.fixture
def nodes(folder, closing):
    return lambda count: closing(Nodes(folder, count))


@pytest.fixture
def start_pods(start):
    """start_pods(nodes, "pod-a", ...): starts sidecars that use all these nodes."""
    def some(nodes, *identities, options=TTL, among=None):
        return [start(i, *options, store=nodes.url(i, among), fixed_port=True)
                for i in identities]
    return some


def wait_one_leader(pods):
    def one():
        leads = [p for p in pods if p.process.poll() is None and p.leads()]
        return leads if len(leads) == 1 else None
    with leaders_at_most(1, pods):
        return wait_until(one, 15, "one leader")[0]


def wait_since(since, ns):
    wait_until(lambda: boottime_ns() - since > ns, 20)


def break_nodes(kind, pair):
    for node in pair:
        if kind == "down":
            node.redis.kill()
        elif kind == "frozen":
            node.redis.freeze()
        elif kind == "slow":
            node.relay.delay(reply_ms=400)
        else:
            node.relay.freeze()


def repair_nodes(kind, pair):
    for node in pair:
        if kind == "down":
            node.redis.start()
        elif kind == "frozen":
            node.redis.thaw()
        elif kind == "slow":
            node.relay.delay()
        else:
            node.relay.thaw()


def test_any_two_of_five_nodes_may_fail(nodes, start_pods, sample, timely):
    """Each kind of failure hits a different pair. The leader keeps leading, and when it is killed
    another replica leads once its lease has expired."""
    five = nodes(5)
    pods = start_pods(five, "pod-a", "pod-b", "pod-c")
    sampler = sample(pods)
    wait_one_leader(pods)
    pairs = [(0, 1), (2, 3), (4, 0), (1, 3)]
    for kind, pair in zip(("frozen", "slow", "unreachable", "down"), pairs):
        pair = [five[i] for i in pair]
        wait_since(boottime_ns(), 2.5 * TTL_NS)  # until all nodes count and followers watch their stamps
        leader = wait_one_leader(pods)
        token = leader.check().token
        broken = boottime_ns()
        break_nodes(kind, pair)
        wait_since(broken, 1.1 * TTL_NS)
        assert leader.check().token == token, f"{kind}: the leader lost its lease"
        killed = boottime_ns()
        leader.kill9()
        change = sampler.wait_for_leader(killed, besides=(leader.identity,))
        took = change.receive - killed - sampler.stalled_ns(killed, change.receive)
        assert change.token > token
        # A sidecar that wakes up late sees the last stamp late, and has to wait longer.
        late = timely.worst_ns(broken - 2 * TTL_NS, change.receive)
        print(f"{kind}: taken over after {took / MS:.0f} ms; the host was late by "
              f"{late / MS:.0f} ms")
        if TIMING and late < 20 * MS:
            in_time(took <= TTL_NS + 100 * MS + SLACK_NS, f"{kind}: {took / MS} ms")
        in_time(took <= 3 * TTL_NS + 2 * late, f"{kind}: {took / MS} ms")
        repair_nodes(kind, pair)
        leader.wait()
        leader.start()
    sampler.stop()


def test_no_leader_while_three_of_five_nodes_are_down(nodes, start_pods, sample, timely):
    five = nodes(5)
    pods = start_pods(five, "pod-a", "pod-b")
    sampler = sample(pods)
    token = wait_one_leader(pods).check().token
    down = boottime_ns()
    for node in five.all[:3]:
        node.redis.freeze()
    wait_stopped(lambda: not any(p.leads() for p in pods), 5, "nobody leads")
    if TIMING:
        ended = boottime_ns()
        assert ended - down <= TTL_NS + sampler.stalled_ns(down, ended)
    wait_since(down, 1.5 * TTL_NS)
    assert not any(p.leads() for p in pods)
    wait_until(lambda: "2 of 5 nodes answer" in pods[0].status()["detail"], 5)
    verbose = pods[0].probe("/readyz?verbose").body.decode()
    assert "store redlock: down" in verbose and "3 of 5 nodes; " in verbose, verbose
    for node in five.all[:3]:
        node.redis.thaw()
    back = wait_one_leader(pods)
    assert back.check().token > token
    sampler.stop()


def test_renewals_are_on_time_with_two_frozen_nodes(nodes, start_pods, sample, timely):
    five = nodes(5)
    a, = start_pods(five, "pod-a")
    token = a.wait_leader(10).token
    wait_since(boottime_ns(), 1.5 * TTL_NS)
    sampler = sample([a])
    five[1].redis.freeze()
    five[4].redis.freeze()
    frozen = boottime_ns()
    before = a.metrics()
    wait_since(frozen, 3 * TTL_NS)  # about nine renewals, a bit less than one per ttl/3
    after = a.metrics()
    yes = 'gavel_store_requests_total{op="renew",result="yes"}'
    unsure = 'gavel_store_requests_total{op="renew",result="unsure"}'
    assert a.check().token == token
    assert after.get(unsure, 0) == before.get(unsure, 0), a.log()[-2000:]
    assert after[yes] - before[yes] >= 7
    if TIMING:
        total, count = ("gavel_store_request_duration_seconds_" + x + '{op="renew"}'
                        for x in ("sum", "count"))
        mean = (after[total] - before[total]) / (after[count] - before[count])
        in_time(mean < 0.05 + SLACK_NS / 3 / S, f"a renewal took {mean} s on average")
    sampler.stop()
    assert not [c for c in sampler.changes if not c.leader]


def test_new_cluster_elects_after_the_wait(nodes, start_pods):
    three = nodes(3)
    began = boottime_ns()
    a, = start_pods(three, "pod-a", options=("--ttl", "2s"))
    a.wait_state("pending", 5)
    assert a.status()["reason"] == "waiting-for-old-lease"
    check = a.wait_leader(10)
    assert check.receive - began >= 2 * S
    status = a.status()
    assert status["store"] == "redlock" and status["lock_space"].startswith("redlock-3-")
    # After a clean end, the next leader does not have to wait.
    assert a.stop() == 0
    b, = start_pods(three, "pod-b", options=("--ttl", "20s"))
    assert b.wait_leader(5).token > check.token
    assert not b.event("state", to="pending")


def test_nodes_restarted_empty_one_by_one(nodes, start_pods, sample, timely):
    """The leader restores its missing keys and keeps its lease with the votes of the other
    nodes."""
    three = nodes(3)
    ttl_ns = 1500 * MS
    a, = start_pods(three, "pod-a", options=("--ttl", "1500ms"))
    token = a.wait_leader(10).token
    sampler = sample([a])
    for node in three.all:
        wait_since(boottime_ns(), 1.7 * ttl_ns)
        node.restart_empty()
        wait_until(lambda n=node: n.redis.lease(), 5, "the key is restored")
        assert str(token) in node.redis.lease()
        assert node.redis.record()["tok"] == str(token)
    wait_since(boottime_ns(), 1.1 * ttl_ns)
    assert a.check().token == token
    sampler.stop()
    assert not [c for c in sampler.changes if not c.leader]


def test_majority_without_data_ends_the_lease(nodes, start_pods, timely):
    three = nodes(3)
    a, = start_pods(three, "pod-a", options=("--ttl", "2s"))
    token = a.wait_leader(20).token
    since = boottime_ns()
    for node in three.all[:2]:
        node.redis.cli("DEL", node.redis.lease_key("a"))
    wait_stopped(lambda: a.event("state", reason="renewal-refused"), 8)
    if TIMING:
        assert boottime_ns() - since < 1200 * MS + SLACK_NS  # after ttl/3, not at the deadline
    assert a.wait_leader(20).token > token


def test_locks_without_a_majority_are_released(nodes, start_pods):
    """Two locks out of five are no majority and must be released."""
    five = nodes(5)
    for node in five.all[:3]:
        node.redis.freeze()
    a, = start_pods(five, "pod-a", options=("--ttl", "12s"))
    wait_until(lambda: five[4].redis.cli("EXISTS", five[4].redis.record_key("a")), 20)
    # The round waits 9.6 s for the silent nodes, and the next one locks again at once. Only a release is announced.
    wait_until(lambda: all("cmdstat_publish" in five[n].redis.cli("INFO", "commandstats") for n in (3, 4)), 15)
    assert a.state() == "unknown"


def test_followers_react_only_to_releases_by_a_majority(nodes, start_pods):
    """Candidates that collide release and announce single nodes, which must not cause new
    attempts."""
    three = nodes(3)
    slow = ("--ttl", "60s", "--mode", "efficiency", "--drain", "none")
    a, = start_pods(three, "pod-a", options=slow)
    a.wait_leader(10)
    b, = start_pods(three, "pod-b", options=slow)
    b.wait_state("follower", 10)

    def attempts():
        return b.metrics().get('gavel_store_requests_total{op="acquire",result="no"}', 0)

    def publish(node, nonce):
        return three[node].redis.cli("PUBLISH", CHANNEL, f"7 clean {nonce}".rstrip())

    for node in three.all:
        wait_until(lambda n=node: n.redis.cli("PUBSUB", "NUMSUB", CHANNEL)[1] == 2, 5, "both listen")
    before = attempts()
    publish(0, "4" * 32)
    publish(1, "5" * 32)
    publish(2, "5" * 32)
    wait_until(lambda: attempts() > before, 5, "an attempt")
    publish(0, "6" * 32)
    publish(1, "7" * 32)
    publish(0, "8" * 32)
    publish(2, "8" * 32)
    wait_until(lambda: attempts() > before + 1, 5, "a second attempt")
    publish(0, "")
    publish(1, "")
    wait_until(lambda: attempts() > before + 2, 5, "an attempt after a message without a nonce")
    assert attempts() == before + 3


def test_backs_off_if_a_majority_is_impossible(start, redis):
    """All three URLs lead to one server. Each attempt announces a release, which both this sidecar
    and another one with the same mistake receive."""
    port = redis.port
    store = ",".join(f"redis://{host}:{port}" for host in ("127.0.0.1", "localhost", "127.0.0.2"))
    pods = [start(i, "--ttl", "3s", "--drain", "none", store="redlock:" + store)
            for i in ("pod-a", "pod-b")]
    for pod in pods:
        wait_until(lambda p=pod: p.status()["reason"] == "store-refused", 10)

    def attempts():
        return sum(p.metrics()['gavel_store_requests_total{op="acquire",result="no"}']
                   for p in pods)

    before = attempts()
    wait_since(boottime_ns(), 2 * S)
    assert attempts() - before <= 10  # one attempt per second each


def test_names_that_hang_do_not_affect_the_other_nodes(nodes, start, folder):
    """Two of five names never get an answer. The others are looked up at each connect."""
    names = NameShim(folder, "127.0.0.1")
    five = nodes(5)
    hosts = ("hanging1.test", "hanging2.test", "redis.test", "redis.test", "redis.test")
    urls = [n.url("pod-a").replace("127.0.0.1", host) for n, host in zip(five, hosts)]
    pod = start("pod-a", "--ttl", "2s", "--drain", "none", store="redlock:" + ",".join(urls),
                env=names.env)
    token = pod.wait_leader().token
    looked_up = names.lookups()[0]
    for node in five[2:]:
        node.redis.cli("CLIENT", "KILL", "TYPE", "normal")
    since = boottime_ns()
    while boottime_ns() - since < 2.5 * S:
        assert pod.check().token == token
    assert names.lookups()[0] > looked_up
    assert pod.stop(5) == 0
