"""Redis Cluster through the URL of any node: routing, failovers, migrations, other clusters, TLS and rights."""

import signal
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from e2e.support.crew import PATIENCE_S, members_of
from e2e.support.faults import pause, wait_reason
from e2e.support.replicas import Closing
from kit.certificates import Authority
from kit.clock import S, boottime_ns, wait_stopped, wait_until
from kit.clockshim import ClockShim
from kit.fake_redis import FakeRedis, bulk, error
from kit.locker import Locker
from kit.nameshim import NameShim
from kit.observer import Observer
from kit.redis_cluster import LOCKS, LOGIN, TLS_OPTIONS, RedisCluster, slot_of
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sidecar import GAVELCTL, Sidecar, run
from kit.tls_redis import TlsRedis
from kit.violation import has_risen

Start = Callable[..., Sidecar]


@pytest.fixture
def cluster(folder: str, closing: Closing) -> RedisCluster:
    return closing(RedisCluster(folder + "/cluster"))


@pytest.fixture
def masters(folder: str, closing: Closing) -> RedisCluster:
    """Two masters without replicas."""
    return closing(RedisCluster(folder + "/cluster", masters=2, replicas=0))


def eager(ttl: str = "12s") -> tuple[str, ...]:
    """Options to lead without a wait. A busy host does not end the default lease."""
    return "--ttl", ttl, "--mode", "efficiency", "--valid-for", "100ms"


def leader(pods: Sequence[Sidecar], election: str = "a", after_token: int = 0, timeout: float = PATIENCE_S) -> Sidecar:
    found: Sidecar = wait_until(lambda: [p for p in pods if has_risen(p.check(election).token, after_token)],
                                timeout, f"a leader of {election}", poll=0.02)[0]
    return found


def wait_renewal(pod: Sidecar, election: str = "a") -> None:
    """Waits for a renewal that is sent after this call, within the same grant."""
    token = pod.check(election).token

    def renewals() -> float:
        assert token and pod.check(election).token == token, pod.log()
        count: float = pod.metrics().get('gavel_store_requests_total{op="renew",result="yes"}', 0)
        return count
    before = renewals()
    wait_until(lambda: renewals() >= before + 2, PATIENCE_S, "renewals", poll=0.05)


def calls(node: Redis, command: str) -> int:
    return int(node.cli("INFO", "commandstats").partition(f"cmdstat_{command}:calls=")[2].partition(",")[0] or 0)


def test_elections_jobs_and_members(cluster: RedisCluster, start: Start, closing: Closing) -> None:
    elections = [f"e{i}" for i in range(30)]
    pods = [start(f"pod-{i}", "--ttl", "3s", store=cluster.nodes[i].url, elections=elections, env=LOGIN)
            for i in (0, 1, 5)]
    observer = closing(Observer(pods))
    for election in elections:
        leader(pods, election)
    on_each = [next(cluster.elections_on(master)) for master in cluster.masters()]

    def runs(election: str) -> list[str]:
        return sorted(run(GAVELCTL, "job", "j", "--socket", pod.socket_path, "--election", election, "--once-per", "1h",
                          "--", "echo", "ran", timeout=PATIENCE_S, check=True).stdout for pod in pods)
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(runs, on_each)) == [["", "", "ran\n"]] * 3
    wait_until(lambda: all(len(members_of(pod)) == 3 for pod in pods), PATIENCE_S, "all know each other", poll=0.1)
    assert cluster.count("MOVED") == 0
    assert len({pods[0].status(election)["lock_space"].split("/")[0] for election in on_each}) == 3
    assert not any(pod.event("clock-step") or pod.event("store-limited") for pod in pods)
    cluster.migration(on_each[0]).finish()
    assert runs(on_each[0]) == ["", "", ""]
    observer.check()


def test_frozen_master_delays_no_other_election(cluster: RedisCluster, start: Start) -> None:
    """Followers poll every 20 minutes here, so each handover needs a subscription that works."""
    names = {master: next(cluster.elections_on(master)) for master in cluster.masters()}
    pods = [start(f"pod-{i}", *eager("1h"), store=cluster.url, elections=names.values(), env=LOGIN)
            for i in "ab"]
    wait_until(lambda: sum(len(node.cli("CLIENT", "LIST", "TYPE", "pubsub").splitlines()) for node in names) == 4,
               PATIENCE_S, "each sidecar listens on two masters")
    frozen = max(names, key=lambda node: len(node.cli("CLIENT", "LIST", "TYPE", "pubsub").splitlines()))
    leaders = {name: leader(pods, name) for name in names.values()}
    frozen.freeze()
    with leaders[names[frozen]].connection() as stuck:
        stuck.sendall(f"resign {names[frozen]}\n".encode())
        for name in set(leaders) - {names[frozen]}:
            token = leaders[name].check(name).token
            assert leaders[name].ask(f"resign {name}", PATIENCE_S) == "ok"
            leader(pods, name, token, timeout=20)


def test_frozen_master_is_replaced(cluster: RedisCluster, start: Start) -> None:
    """No redirect comes, and the URL names that master."""
    old = cluster.owner()
    new = cluster.replica_of(old)
    a = start("pod-a", *eager(), store=old.url, env=LOGIN)
    token = a.wait_leader(PATIENCE_S).token
    wait_until(lambda: new.cli("DBSIZE") >= 2 and old.cli("WAIT", 1, 100) == 1, PATIENCE_S, "the lease is replicated")
    old.freeze()
    new.cli("CLUSTER", "FAILOVER", "TAKEOVER")
    wait_until(lambda: calls(new, "eval"), PATIENCE_S, "a request to the new master")
    assert a.wait_leader(PATIENCE_S).token >= token
    wait_until(lambda: new.cli("PUBSUB", "CHANNELS"), PATIENCE_S, "a subscription on the new master")


@pytest.mark.parametrize("keys", [("lease", "record"), pytest.param(("record", "lease"), marks=pytest.mark.long)])
def test_short_migration_costs_no_leader(masters: RedisCluster, start: Start, keys: Sequence[str]) -> None:
    """It stops between the keys until a renewal has failed. The target does not know the scripts."""
    a = start("pod-a", *eager("6s"), store=masters.url, env=LOGIN)
    token = a.wait_leader(PATIENCE_S).token
    migration = masters.migration()
    migration.move(keys[0])
    wait_until(lambda: masters.count("TRYAGAIN"), PATIENCE_S, "a renewal meets the migration")
    migration.move(keys[1])
    wait_renewal(a)
    assert masters.count("ASK") >= 2, "each request must go to the source first"
    assert masters.count("MOVED") == 0
    migration.finish()
    wait_renewal(a)
    assert a.check().token == token


@pytest.mark.parametrize("mode", ["efficiency", pytest.param("correctness", marks=pytest.mark.long)])
def test_named_lock_survives_a_migration(masters: RedisCluster, start: Start, closing: Closing, mode: str) -> None:
    pods = [start(f"pod-{i}", "--mode", mode, store=node.url, env=LOGIN) for i, node in enumerate(masters.nodes)]
    a = closing(Locker(pods[0].socket_path))
    grant = a.lock("orders")
    b = closing(Locker(pods[1].socket_path))
    waiting = b.ask("orders")
    migration = masters.migration(LOCKS)
    for step in (lambda: migration.move("locks"), migration.finish):
        step()
        assert a.lock(f"other-{boottime_ns()}").token
        assert b.attempt("orders").startswith("busy")
    assert not a.has(grant.call, "lost") and not b.has(waiting, "locked")
    a.unlock(grant.call)
    assert b.granted(waiting).token > grant.token


def test_another_database_is_refused_with_the_cure(masters: RedisCluster, start: Start) -> None:
    pod = start("a", store=f"redis://127.0.0.1:{masters.port}/1")
    wait_until(lambda: "only database 0" in pod.status()["detail"], PATIENCE_S)


def test_long_migration_is_named(masters: RedisCluster, start: Start) -> None:
    """Without both keys on one node, a free lock can't be taken."""
    migration = masters.migration()
    a = start("pod-a", *eager("3s"), store=masters.url, env=LOGIN)
    wait_reason(a, "store-refused", f"slot {migration.slot} is being migrated", timeout=PATIENCE_S)
    before, since = masters.count("TRYAGAIN"), boottime_ns()
    pause(1)
    assert masters.count("TRYAGAIN") - before < 40 * (boottime_ns() - since) / S
    migration.target.cli("ACL", "SETUSER", "gavel", "-asking")
    wait_reason(a, "store-refused", "ASKING was refused", "+asking", timeout=PATIENCE_S)
    migration.finish()
    a.wait_leader(PATIENCE_S)


def test_record_from_another_node_proves_nothing(folder: str, closing: Closing, start: Start) -> None:
    """The slot moves to a node whose clock is behind, and back."""
    behind = ClockShim(folder)
    behind.step(-3600)
    cluster = closing(RedisCluster(folder, masters=2, replicas=0, start=lambda at, options: Redis(
        at, options, env=behind.env if at.endswith("0") else None)))
    election = next(cluster.elections_on(cluster.nodes[1]))
    token = 0
    for i in range(3):
        pod = start(f"pod-{i}", "--ttl", "2s", "--valid-for", "100ms", store=cluster.url, elections=[election])
        last, token = token, pod.wait_leader(PATIENCE_S).token
        assert token > last and pod.stop() == 0
        assert pod.event("state", to="pending"), "it led at once"
        cluster.migration(election).finish()


def test_wait_runs_where_the_request_was_redirected(cluster: RedisCluster, start: Start) -> None:
    a = start("pod-a", *eager("3s"), "--redis-wait-replicas", "1", store=cluster.url, env=LOGIN)
    a.wait_leader(PATIENCE_S)
    migration = cluster.migration()
    cluster.replica_of(migration.target).freeze()
    migration.move("lease", "record")
    wait_stopped(lambda: "0 of 1 replicas acknowledged" in a.log() + a.ask("status") and not a.leads(), PATIENCE_S,
                 "the leader stops")


def test_old_addresses_serve_another_cluster(folder: str, closing: Closing, start: Start) -> None:
    """The node moves to another port, while the URL leads nowhere."""
    unknown = ["--cluster-preferred-endpoint-type", "unknown-endpoint"]
    ours, other = (closing(RedisCluster(f"{folder}/{name}", masters=1, replicas=0, options=unknown))
                   for name in ("ours", "other"))
    seed = closing(Relay(ours.port))
    old = closing(Relay(ours.port))
    ours.each("CONFIG", "SET", "cluster-announce-port", old.port)
    a = start("pod-a", *eager("3s"), store=seed.url)
    a.wait_leader(PATIENCE_S)
    seed.refuse()
    old.switch(other.port)
    wait_until(lambda: "belongs to another cluster" in a.ask("status"), PATIENCE_S, "the cause is named")
    ours.each("CONFIG", "SET", "cluster-announce-port", closing(Relay(ours.port)).port)
    before = calls(ours.nodes[0], "evalsha")
    seed.accept_again()
    wait_until(lambda: calls(ours.nodes[0], "evalsha") > before and a.leads(), PATIENCE_S, "it finds the new address")
    assert other.nodes[0].cli("DBSIZE") == 0

    # Once the old cluster is gone, the URL decides.
    ours.close()
    seed.switch(other.port)
    wait_until(other.nodes[0].lease, PATIENCE_S, "it follows the URL")


def test_new_url_must_lead_to_the_same_cluster(masters: RedisCluster, redis: Redis, folder: str, start: Start) -> None:
    url = Path(folder, "url")
    url.write_text(masters.nodes[0].url)
    a = start("pod-a", *eager(), env={"GAVEL_STORE_FILE": str(url)})
    token = a.wait_leader(PATIENCE_S).token
    asked = calls(masters.nodes[1], "cluster|slots")
    url.write_text(masters.nodes[1].url)
    a.signal(signal.SIGHUP)
    wait_until(lambda: calls(masters.nodes[1], "cluster|slots") > asked, PATIENCE_S, "the new URL is checked")
    url.write_text(redis.url)
    a.signal(signal.SIGHUP)
    failed = wait_until(lambda: a.event("reload-failed"), PATIENCE_S, "the URL is refused")
    assert len(failed) == 1 and "another cluster" in failed[0]["error"]
    assert a.check().token == token and redis.cli("DBSIZE") == 0


def test_each_connection_uses_the_current_password(masters: RedisCluster, folder: str, start: Start) -> None:
    password = Path(folder, "password")
    password.write_text("pw")
    a = start("pod-a", *eager("6s"), store=masters.url,
              env={"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD_FILE": str(password)})
    a.wait_leader(PATIENCE_S)
    password.write_text("t" * 1500)  # like a token of IAM
    masters.each("ACL", "SETUSER", "gavel", "resetpass", ">" + password.read_text())
    masters.each("CLIENT", "KILL", "USER", "gavel")
    masters.migration().finish()
    wait_renewal(a)


def test_tls_names(folder: str, closing: Closing, start: Start) -> None:
    """The URL has a name, and the nodes are announced by address."""
    authority = Authority(folder + "/certificates")
    of_url = authority.issue("url", "DNS:redis.test")
    cluster = closing(RedisCluster(folder, masters=2, replicas=0, options=TLS_OPTIONS,
                                   start=lambda at, options: TlsRedis(at, authority, of_url, *options)))
    node: Any = cluster.nodes[1]
    election = next(cluster.elections_on(node))
    url = f"rediss://redis.test:{cluster.port}"
    env = {**LOGIN, **NameShim(folder, "127.0.0.1").env, "GAVEL_TLS_CA": authority.file}
    for i, certificate in enumerate((of_url, authority.issue("own", "IP:127.0.0.1"))):
        node.set_certificate(certificate)
        pod = start(f"pod-{i}", *eager(), store=url, elections=[election], env=env)
        pod.wait_leader(PATIENCE_S)
        assert pod.stop() == 0
    logins = calls(node, "auth")
    pod = None
    for certificate, cause in ((authority.issue("third", "DNS:other.test,IP:127.0.0.9"), "is not for 127.0.0.1"),
                               (authority.issue("old", "DNS:redis.test", days=-1), "has expired")):
        node.set_certificate(certificate)
        pod = pod or start("pod-c", *eager(), store=url, elections=[election], env=env)
        with pod.expecting("unknown"):
            wait_until(lambda: cause in pod.ask("status"), PATIENCE_S, cause)
    assert calls(node, "auth") == logins


def test_missing_right_is_named(masters: RedisCluster, start: Start) -> None:
    """Without INFO, only a redirect shows that this is a cluster."""
    masters.each("ACL", "SETUSER", "gavel", "-cluster", "-info")
    elsewhere = next(node for node in masters.nodes if node is not masters.owner())
    a = start("pod-a", *eager(), store=elsewhere.url, env=LOGIN)
    wait_reason(a, "store-refused", "CLUSTER SLOTS was refused", "+cluster|slots", timeout=PATIENCE_S)
    masters.each("ACL", "SETUSER", "gavel", "+cluster|slots")
    a.wait_leader(PATIENCE_S)


def test_nodes_are_no_redlock_nodes(masters: RedisCluster, redis: Redis, start: Start) -> None:
    a = start("pod-a", *eager(), store="redlock:" + ",".join(node.url for node in (*masters.nodes, redis)))
    with a.expecting("unknown"):
        wait_until(lambda: "a node of Redis Cluster" in a.log(), PATIENCE_S, "the cause is named")
    assert not a.leads() and not any(node.cli("DBSIZE") for node in masters.nodes)


# What only services do
def fake_cluster(closing: Closing, *hosts: str) -> FakeRedis:
    """One master, and a replica for each further host."""
    fake = closing(FakeRedis())
    fake.set_reply("INFO", bulk("# Server\r\nredis_version:7.1\r\nredis_mode:cluster\r\n"))
    nodes = [b"*3\r\n" + bulk(host) + b":%d\r\n" % (fake.port if i == 0 else 0) + bulk(f"id{i}")
             for i, host in enumerate(hosts)]
    fake.set_reply("CLUSTER", b"*1\r\n*%d\r\n:0\r\n:16383\r\n" % (2 + len(nodes)) + b"".join(nodes))
    return fake


@pytest.mark.parametrize("host, waits", [("localhost", True), ("127.0.0.1", False)])
def test_virtual_node_proves_nothing(closing: Closing, start: Start, host: str, waits: bool) -> None:
    fake = fake_cluster(closing, host, host)
    fake.set_reply("acquire", lambda args: fake.default_reply("acquire", args).replace(
        bulk("none") + bulk("no-record"), bulk("clean") + bulk("none")))
    a = start("pod-a", "--ttl", "10s", store=fake.url)
    first = wait_until(lambda: a.event("state", to="pending") or a.event("state", to="leader"), PATIENCE_S)[0]
    assert (first["to"] == "pending") == waits


def test_real_nodes_that_share_a_host_name_serve_locks(folder: str, closing: Closing, start: Start) -> None:
    names = ["--cluster-announce-hostname", "localhost", "--cluster-preferred-endpoint-type", "hostname"]
    shard = closing(RedisCluster(folder + "/cluster", masters=1, options=names))
    wait_until(lambda: [node[0] for node in shard.nodes[0].cli("CLUSTER", "SLOTS")[0][2:]] == ["localhost"] * 2,
               PATIENCE_S, "the map has both nodes")
    locker = closing(Locker(start("pod-a", store=shard.url).socket_path))
    line = locker.told(locker.ask("x"), "wait", "failed")
    assert line.startswith("wait table-new") and line.endswith("GAVEL_MODE=efficiency skips this wait"), line


def test_a_map_that_is_refused_in_any_words_is_not_needed(closing: Closing, start: Start) -> None:
    fake = fake_cluster(closing, "127.0.0.1")
    fake.set_reply("CLUSTER", error("unsupported command 'CLUSTER'"))
    a = start("pod-a", *eager(), store=fake.url)
    assert leader([a]).event("store-limited", refused="CLUSTER SLOTS")


def test_channels_of_several_slots_are_refused(closing: Closing, start: Start) -> None:
    fake = fake_cluster(closing, "127.0.0.1")
    fake.set_reply("SUBSCRIBE", lambda args: error("CROSSSLOT Keys don't hash to one slot") if len(args) > 2 else None)
    start("pod-a", *eager(), store=fake.url, elections="abc")
    wait_until(lambda: len({r.args[1] for r in list(fake.requests) if r.kind == "SUBSCRIBE" and len(r.args) == 2}) == 3,
               PATIENCE_S, "each channel has its own SUBSCRIBE")


@pytest.mark.parametrize("target, cause", [("?:6379", "announces no address"), (":{}", "from node to node")])
def test_useless_redirects(closing: Closing, start: Start, target: str, cause: str) -> None:
    fake = fake_cluster(closing, "127.0.0.1")
    fake.set_reply("acquire", error(f"ASK {slot_of('a')} " + target.format(fake.port)))
    since = boottime_ns()
    a = start("pod-a", "--ttl", "3s", store=fake.url)
    wait_reason(a, "store-refused", cause, timeout=PATIENCE_S)
    assert fake.count("acquire") < 30 + 150 * (boottime_ns() - since) / S


def test_proxy_that_passes_on_a_redirect_stays_in_use(closing: Closing, start: Start) -> None:
    fake = closing(FakeRedis())
    fake.set_reply("CLUSTER", error("ERR unknown command 'CLUSTER'"))
    fake.set_reply("acquire", error(f"MOVED {slot_of('a')} ?:6379"))
    a = start("pod-a", *eager(), store=fake.url)
    wait_reason(a, "store-refused", "CLUSTER SLOTS was refused", timeout=PATIENCE_S)
    fake.set_reply("acquire", None)
    a.wait_leader(PATIENCE_S)
