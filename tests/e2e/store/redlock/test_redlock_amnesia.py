"""Known counterexamples to Redlock: a node that loses its data, changing majorities, different node
lists, and one server under several names."""

import random

import pytest

from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.redlock import Nodes
from kit.sidecar import LONG, TIMING


# A host that wakes up late cannot keep a lease of one second.
pytestmark = pytest.mark.usefixtures("timely")


@pytest.fixture
def nodes(folder, closing):
    return lambda count: closing(Nodes(folder, count))


def wait_since(since, ns):
    wait_until(lambda: boottime_ns() - since > ns, 20)


def test_node_restarted_empty_gives_no_second_majority(nodes, start, sample):
    """pod-a leads by nodes 0 and 1 and is cut off from 2. It is then cut off from 1 too, which
    restarts empty. pod-b finds 1 and 2 free. Node 2 has recorded a clean end, so only the missing
    record on 1 makes pod-b wait."""
    three = nodes(3)
    ttl = ("--ttl", "3s")
    x = start("pod-x", *ttl, "--drain", "none", store=three.url("pod-x"))
    x.wait_leader(20)
    assert x.stop() == 0  # all three record a clean end
    three[2].block("pod-a")
    three[0].block("pod-b")
    a = start("pod-a", *ttl, store=three.url("pod-a"), fixed_port=True)
    token = a.wait_leader(20).token
    b = start("pod-b", *ttl, store=three.url("pod-b"), fixed_port=True)
    b.wait_state("follower", 5)
    sampler = sample([a, b])
    wait_since(boottime_ns(), 500 * MS)
    restarted = boottime_ns()  # read before the node answers again
    three[1].restart_empty(without=["pod-a"])
    check = b.wait_leader(15)
    assert check.token > token
    assert check.receive - restarted >= 3 * S, "it led before W had passed"
    sampler.stop()


def test_tokens_rise_with_changing_majorities(nodes, start):
    """The floor is far above the clocks, so only the records can make the tokens rise."""
    rng = random.Random(7)
    three = nodes(3)
    last = 0
    order = [0, 2, 1, 2, 0, 1] + [rng.randrange(3) for _ in range(20 if LONG else 2)]
    for turn, out in enumerate(order):
        three[out].block("pod-a")
        a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", "--token-floor",
                  "50000000000000", "--drain", "none", store=three.url("pod-a"))
        token = a.wait_leader(20).token
        assert token > last, f"turn {turn} without node {out}: {token} after {last}"
        assert token >= 50000000000000
        recorded = [int(n.redis.record()["tok"]) for n in three.all
                    if n is not three[out]]
        assert min(recorded) >= token, "a node of the majority has an older token"
        last = token
        assert a.stop() == 0
        three[out].unblock("pod-a")


def test_node_lists_with_one_common_node(nodes, start, sample):
    five = nodes(5)
    ttl = ("--ttl", "1s")
    a = start("pod-a", *ttl, store=five.url("pod-a", five.all[:3]), fixed_port=True)
    token = a.wait_leader(20).token
    b = start("pod-b", *ttl, store=five.url("pod-b", five.all[2:]), fixed_port=True)
    sampler = sample([a, b])
    wait_until(lambda: "node-list-differs" in b.status()["warnings"], 5)
    wait_until(lambda: "node list" in b.status()["detail"], 5)
    wait_since(boottime_ns(), 2 * S)
    assert a.check().token == token and not b.leads()
    assert a.status()["lock_space"] != b.status()["lock_space"]
    # The other list is forgotten with its last lease.
    assert a.stop() == 0
    assert b.wait_leader(20).token > token
    wait_until(lambda: "node-list-differs" not in b.status()["warnings"], 10)
    sampler.stop()


def test_expired_lease_of_another_node_list_causes_a_warning(nodes, start):
    """Its leader may still hold the other two nodes, and only the common one shows that."""
    five = nodes(5)
    ttl = ("--ttl", "1s", "--drain", "none")
    a = start("pod-a", *ttl, store=five.url("pod-a", five.all[:3]))
    a.wait_leader(20)
    assert a.stop() == 0
    b = start("pod-b", *ttl, store=five.url("pod-b", five.all[2:]))
    b.wait_leader(20)
    wait_until(lambda: '"node-list-differs"' in b.log(), 5)
    wait_until(lambda: "node-list-differs" not in b.status()["warnings"], 10)


def test_single_server_becomes_a_redlock_node(nodes, start, sample):
    """An old replica still leads on that server alone. The new nodes must not form a majority
    without it."""
    three = nodes(3)
    ttl = ("--ttl", "1s")
    a = start("pod-a", *ttl, store=three[0].url("pod-a"), fixed_port=True)
    token = a.wait_leader(20).token
    b = start("pod-b", *ttl, store=three.url("pod-b"), fixed_port=True)
    sampler = sample([a, b])
    wait_until(lambda: "node-list-differs" in b.status()["warnings"], 5)
    wait_since(boottime_ns(), 2 * S)
    assert a.check().token == token and not b.leads()
    assert a.stop() == 0
    second = b.wait_leader(20).token
    assert second > token
    assert three[0].redis.record()["list"]
    sampler.stop()
    # Back to the single server, a leader might still hold the other nodes. An operator has to
    # confirm that none does. After that, no outdated list remains.
    assert b.stop() == 0
    a.start()
    wait_until(lambda: "node-list-differs" in a.status()["warnings"], 5)
    wait_until(lambda: "field list of gavel:{default/" in a.status()["detail"], 5)
    assert a.status()["reason"] == "store-refused" and not a.leads()
    three[0].redis.cli("HDEL", three[0].redis.record_key("a"), "list")
    assert a.wait_leader(20).token > second
    wait_until(lambda: "node-list-differs" not in a.status()["warnings"], 5)
    assert not three[0].redis.record().get("list")


def test_redlock_node_is_used_as_a_single_server(nodes, start, sample):
    """pod-a leads by two nodes and is cut off from the third, which has recorded a clean end. pod-b
    uses only that one. The node list in its record is all that keeps pod-b from leading."""
    three = nodes(3)
    ttl = ("--ttl", "1s")
    x = start("pod-x", *ttl, "--drain", "none", store=three.url("pod-x"))
    x.wait_leader(20)
    assert x.stop() == 0
    assert three[0].redis.record()["clean"] == "1"
    three[0].block("pod-a")
    a = start("pod-a", *ttl, store=three.url("pod-a"), fixed_port=True)
    token = a.wait_leader(20).token
    b = start("pod-b", *ttl, store=three[0].url("pod-b"), fixed_port=True)
    sampler = sample([a, b])
    wait_until(lambda: "node-list-differs" in b.status()["warnings"], 5)
    wait_since(boottime_ns(), 1500 * MS)
    assert a.check().token == token and not b.leads()
    # pod-b does not block the node either, so the leader gets it back.
    three[0].unblock("pod-a")
    wait_until(lambda: three[0].redis.record()["tok"] == str(token), 10)
    assert a.check().token == token and not b.leads()
    sampler.stop()


def test_three_nodes_become_five_one_at_a_time(nodes, start, sample):
    """The replicas change their lists one after another. There are never two leaders, and replicas
    with different lists get a warning."""
    five = nodes(5)
    ttl = ("--ttl", "1s")
    pods = [start(i, *ttl, store=five.url(i, five.all[:3]), fixed_port=True)
            for i in ("pod-a", "pod-b")]
    wait_until(lambda: any(p.leads() for p in pods), 20)
    sampler = sample(pods)
    tokens = [max(p.check().token for p in pods)]
    for count in (4, 5):
        for pod in pods:
            assert pod.stop() == 0
            pod.store = five.url(pod.identity, five.all[:count])
            pod.start()
            led = wait_until(lambda: [p for p in pods if p.leads()], 20, "somebody leads")
            tokens.append(led[0].check().token or tokens[-1])
            other = pods[1] if pod is pods[0] else pods[0]
            if pod is pods[0] and not pod.leads():
                assert other.leads()
                wait_until(lambda p=pod: "node-list-differs" in p.status()["warnings"], 5)
        wait_since(boottime_ns(), 1200 * MS)
        if count == 4:
            assert all("even-nodes" in p.status()["warnings"] for p in pods), \
                [p.status() for p in pods]
    assert all("even-nodes" not in p.status()["warnings"] for p in pods)
    assert tokens == sorted(tokens)
    sampler.stop()


def test_two_names_of_one_server_count_as_one_vote(nodes, start):
    two = nodes(2)
    one, other = two
    port = one.relay.port
    store = (f"redlock:{one.url('pod-a')},redis://pod-a:one4all@localhost:{port},"
             f"{other.url('pod-a')}")
    a = start("pod-a", "--ttl", "1s", store=store)
    a.wait_leader(20)  # three names, two servers
    assert f"node localhost:{port}/0: up" in a.probe("/readyz?verbose").body.decode()
    assert "same server as another node" in a.probe("/readyz?verbose").body.decode()
    other.redis.kill()
    wait_stopped(lambda: not a.leads(), 5)
    since = boottime_ns()
    wait_since(since, 2 * S)
    assert not a.leads() and a.state() in ("unknown", "follower", "pending")


def test_three_names_of_one_server_are_reported(nodes, start):
    one = nodes(1)[0].redis
    a = start("pod-a", "--ttl", "1s",
              store=f"redlock:{one.url}/0,{one.url}/1,redis+unix:{one.unix_path}")
    wait_until(lambda: "one server under several names" in a.status()["detail"], 10)
    assert a.status()["reason"] == "store-refused" and not a.leads()
    wait_until(lambda: any("one server" in e["problem"] for e in a.event("store", level="warn")), 5)


def hide_identity(nodes, *users):
    for node in nodes:
        for user in users:
            node.redis.cli("ACL", "SETUSER", user, "-info")


def test_nodes_that_hide_their_identity_elect(nodes, start):
    """They prove nothing about the last lease, so each new leader waits."""
    three = nodes(3)
    hide_identity(three.all, "pod-a", "pod-b")
    a, b = (start(i, "--ttl", "1s", "--drain", "none", store=three.url(i)) for i in ("pod-a", "pod-b"))
    wait_until(lambda: a.leads() or b.leads(), 20)
    old, new = (a, b) if a.leads() else (b, a)
    assert "each new leader waits" in old.event("store-limited")[0]["effect"]
    assert "overlap-possible" not in old.status()["warnings"]  # its nodes need no replicas
    token = old.check().token
    three[0].redis.kill()  # two servers are a majority, and not one
    assert old.stop() == 0
    assert new.wait_leader(20).token > token
    assert new.event("state", to="pending")


def test_names_of_one_server_that_hides_its_identity(nodes, start):
    node = nodes(1)[0]
    hide_identity([node], "pod-a")
    login, port = "pod-a:one4all@", node.redis.port
    for store in (f"127.0.0.1:{port},redis://{login}localhost:{port},redis://{login}127.0.0.1:{port}/1",
                  f"127.0.0.1:{port}/1,redis://{login}127.0.0.1:{port}/2,redis://{login}127.0.0.1:{port}"):
        a = start("pod-a", "--ttl", "1s", store=f"redlock:redis://{login}{store}")
        wait_until(lambda: "one server under several names" in a.status()["detail"], 10)
        since = boottime_ns()
        wait_since(since, 2 * S)
        assert not a.leads() and not a.event("state", to="leader")
        a.stop()


def test_readiness_and_status_name_failed_nodes(nodes, start):
    three = nodes(3)
    a = start("pod-a", "--ttl", "1s", "--mode", "efficiency", store=three.url("pod-a"))
    a.wait_leader(20)
    three[1].redis.kill()
    wait_until(lambda: "1 of 3 nodes" in a.probe("/readyz?verbose").body.decode(), 5)
    verbose = a.probe("/readyz?verbose").body.decode()
    assert "store redlock: up" in verbose, verbose
    assert f"node {three[0].name}: up, redis" in verbose, verbose
    assert f"node {three[1].name}: down" in verbose, verbose
    assert "one4all" not in verbose + a.log()
    assert a.leads() and a.metrics()["gavel_store_up"] == 1
    three[1].redis.start()
    wait_until(lambda: "1 of 3 nodes" not in a.probe("/readyz?verbose").body.decode(), 5)
    if TIMING:
        assert a.leads()
