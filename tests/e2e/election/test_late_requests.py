"""A late request can bring back a key that was lost, and so hide that another replica has held it meanwhile. Each
schedule here gives two leaders if the owner of the key falls for that.

A sidecar that doesn't fall for it leaves the schedule early. So the steps wait only for what it does in both cases,
and the sampler is the judge. A busy host can make a step miss its time, which counts as slowness and not as a pass."""

import time
from collections.abc import Callable

from e2e.support.replicas import KEY, Closing
from e2e.support.takeovers import nonce_of
from kit.clock import wait_until
from kit.etcd import Etcd
from kit.interceptor import PATIENCE_S, EtcdInterceptor, Path, RedisInterceptor, Request
from kit.redis_server import Redis
from kit.sampler import Sampler
from kit.sidecar import Sidecar
from kit.violation import in_time

TTL_S = 3
OPTIONS = ("--ttl", f"{TTL_S}s", "--margin", "300ms", "--members", "off")
# A grant that is renewed at this age outlasts its wait of one ttl. Two such times still fit into that wait.
RENEWAL_AGE_S = TTL_S / 3
Start = Callable[..., Sidecar]


def watch(closing: Closing, *pods: Sidecar) -> Sampler:
    return closing(Sampler(pods, ways=("socket",), every_ms=20))


def three_nodes(folder: str, closing: Closing) -> tuple[list[RedisInterceptor], str]:
    nodes = [closing(RedisInterceptor(closing(Redis(f"{folder}/{name}")))) for name in "xyz"]
    return nodes, "redlock:" + ",".join(node.url for node in nodes)


def finish(sampler: Sampler, first: Sidecar, second: Sidecar) -> None:
    """Takes the two replicas that would lead together. The sampler must see the second one lead."""
    wait_until(lambda: any(change.replica == second.identity for change in sampler.leaders_since(0)), PATIENCE_S,
               f"{second.identity} leads")
    sampler.stop()
    for pod in (first, second):
        reasons = {event["reason"] for event in pod.event("state", **{"from": "pending"})}
        in_time(not reasons & {"deadline", "paused"}, f"the lease of {pod.identity} ran out during its wait")


def catch_while(pod: Sidecar, state: str, path: Path, *kinds: str) -> Request:
    request = path.catch(*kinds)
    in_time(pod.state() == state, f"{pod.identity} is no longer {state}")
    return request


def stick_acquire(path: Path) -> Request:
    """Leaves the path cut. Until then, a sidecar may look at the lock before it tries again."""
    request = path.catch("acquire")
    path.cut()
    return request.stick()


def test_redis_with_three_flushes_and_two_late_acquires(redis: Redis, start: Start, closing: Closing) -> None:
    """Redis is flushed while A leads, so B gets the key and waits. A's key comes back for one renewal, and then
    B's. So A's lease would outlast B's wait."""
    server = closing(RedisInterceptor(redis))
    to_a, to_b = server.paths["a"], server.paths["b"]
    for path in (to_a, to_b):
        path.cut(but=("look",))
    a, b = (start(name, *OPTIONS, store=server.url) for name in "ab")
    sampler = watch(closing, a, b)
    acquire_a, acquire_b = stick_acquire(to_a), stick_acquire(to_b)
    to_a.mend()
    a.wait_leader(PATIENCE_S)

    renewal = to_a.catch("renew")
    to_a.cut()
    renewal.deliver()
    redis.cli("FLUSHALL")
    to_b.mend()
    b.wait_state("pending")
    time.sleep(RENEWAL_AGE_S)

    to_b.cut()
    renewal = catch_while(a, "leader", to_a, "renew")
    redis.cli("FLUSHALL")
    acquire_a.deliver()
    assert nonce_of(redis.lease()).encode() in acquire_a.data
    renewal.deliver()
    redis.cli("FLUSHALL")
    acquire_b.deliver()
    assert nonce_of(redis.lease()).encode() in acquire_b.data
    renewal = catch_while(b, "pending", to_b, "renew", "raise")
    to_b.mend()
    renewal.deliver()
    finish(sampler, a, b)


def test_redlock_with_five_late_requests(folder: str, start: Start, closing: Closing) -> None:
    """No node loses data. A has Y, B has Z, and both wait with X as their second node. Late releases and acquires
    give X to each one just for the renewal that ends its wait."""
    (x, y, z), url = three_nodes(folder, closing)
    y.paths["b"].cut()
    z.paths["a"].cut()
    to_a, to_b = x.paths["a"], x.paths["b"]
    for path in (to_a, to_b):
        path.cut(but=("look",))
    a, b = (start(name, *OPTIONS, store=url) for name in "ab")
    sampler = watch(closing, a, b)
    releases_a = [to_a.catch("release").stick() for _ in range(2)]
    release_b = to_b.catch("release").stick()
    acquire_a, acquire_b = stick_acquire(to_a), stick_acquire(to_b)

    to_a.mend()
    a.wait_state("pending")
    to_a.cut()
    time.sleep(RENEWAL_AGE_S)
    catch_while(a, "pending", to_a, "renew").deliver()

    releases_a[0].deliver()
    to_b.mend()
    wait_until(lambda: b.state() in ("pending", "follower"), PATIENCE_S, "B has tried to get X")
    to_b.cut()
    time.sleep(RENEWAL_AGE_S)
    to_b.catch("renew", "acquire", "look").deliver()

    renewal = catch_while(a, "pending", to_a, "raise")
    release_b.deliver()
    acquire_a.deliver()
    assert x.redis.lease().endswith(" a")
    to_a.mend()
    renewal.deliver()
    a.wait_leader(PATIENCE_S)

    request = to_b.catch("raise", "acquire", "look")
    to_a.cut()
    in_time(a.leads(), "A's lease has ended before B's wait")
    releases_a[1].deliver()
    acquire_b.deliver()
    to_b.mend()
    request.deliver()
    finish(sampler, a, b)


def stick_first_write(pod: Sidecar, path: Path) -> Request:
    """The sidecar sends that write again on a new connection, and gets a grant that waits. Leaves the path cut."""
    path.cut(but=("read",))
    first = path.catch("write")
    trap = path.trap("write")
    first.stick()
    second = trap.wait()
    in_time(second.data == first.data, "the write was not sent again")
    path.cut()
    second.deliver()
    pod.wait_state("pending")
    return first


def test_etcd_with_three_deletions_and_two_late_writes(etcd: Etcd, start: Start, closing: Closing) -> None:
    """The key is deleted while A waits, so B creates it and waits too. Then each one's first write creates the key
    again before the end of its wait. Neither has a watch that would show this."""
    servers = {name: closing(EtcdInterceptor(etcd.port, name)) for name in "ab"}
    to_a, to_b = (server.paths[name] for name, server in servers.items())
    for path in (to_a, to_b):
        path.cut()
    a, b = (start(name, *OPTIONS, store=server.url) for name, server in servers.items())
    sampler = watch(closing, a, b)
    late = []
    for pod, path in (a, to_a), (b, to_b):
        etcd.delete(KEY)
        late.append((pod, path, stick_first_write(pod, path), etcd.get(KEY)))
        time.sleep(RENEWAL_AGE_S)
        catch_while(pod, "pending", path, "write").deliver()

    for pod, path, first_write, record in late:
        to_a.cut()
        renewal = catch_while(pod, "pending", path, "write")
        etcd.delete(KEY)
        first_write.deliver()
        assert etcd.get(KEY) == record
        path.cut(but=("read", "write"))
        renewal.deliver()
        wait_until(lambda: pod.state() != "pending", PATIENCE_S, f"{pod.identity} leads or gives up")
    finish(sampler, a, b)


def test_etcd_key_that_is_only_written_again_is_no_late_copy(etcd: Etcd, start: Start, closing: Closing) -> None:
    server = closing(EtcdInterceptor(etcd.port, "a"))
    path = server.paths["a"]
    path.cut(but=("read",))
    a = start("a", *OPTIONS, store=server.url)
    path.catch("write").deliver()
    a.wait_state("pending")
    renewal = catch_while(a, "pending", path, "write")
    record = etcd.get(KEY)
    assert record is not None
    etcd.put(KEY, record)
    path.cut(but=("read", "write"))
    renewal.deliver()
    a.wait_leader(PATIENCE_S)
    *_, nonce, _holder = record.split()
    assert nonce in str(etcd.get(KEY))


def test_redlock_with_a_late_restore_and_a_late_clean_release(folder: str, start: Start, closing: Closing) -> None:
    """A has released the lock, and B leads with X and Y. X is flushed, and A's two requests arrive there. If they
    left a clean mark, C would lead at once with X and Z."""
    (x, y, z), url = three_nodes(folder, closing)
    for node in (x, y, z):
        node.paths["b"].cut()
        node.paths["c"].cut()
    a, b, c = (start(name, *OPTIONS, store=url) for name in "abc")
    sampler = watch(closing, a, b, c)
    c.kill9()  # it starts afresh later, so that its first acquire reaches both of its nodes
    token = a.wait_leader(PATIENCE_S).token

    trap = x.paths["a"].trap("restore")
    x.redis.cli("DEL", x.redis.lease_key("a"))
    restore = trap.wait().stick()
    wait_until(x.redis.lease, PATIENCE_S, "A has restored its key")
    time.sleep(TTL_S)  # X counts for A again once it confirms a later renewal
    for _ in range(2):
        x.paths["a"].catch("renew").deliver()
    in_time(a.check().token == token, "A has lost its grant")
    trap = x.paths["a"].trap("release")
    a.terminate()
    release = trap.wait().stick()
    assert a.wait() == 0
    assert z.redis.record()["clean"] == "1"

    for node in (x, y):
        node.paths["b"].mend()
    b.wait_leader(PATIENCE_S)
    renewal = x.paths["b"].catch("renew")
    x.paths["b"].cut()
    renewal.deliver()
    x.redis.cli("FLUSHALL")
    restore.deliver()
    assert x.redis.lease().endswith(f" {token} {TTL_S * 1000} a")
    release.deliver()
    assert x.redis.lease() is None
    for node in (x, z):
        node.paths["c"].mend()
    c.start()
    wait_until(lambda: c.state() in ("pending", "leader"), PATIENCE_S, "C has X and Z")
    in_time(b.leads(), "B's lease has ended before C's grant")
    finish(sampler, b, c)


def test_lost_acquire_after_a_clean_release_costs_no_wait(redis: Redis, start: Start, closing: Closing) -> None:
    """In test_redis_delayed.py, the reply is lost instead."""
    first = start("first", "--ttl", "1s")
    token = first.wait_leader().token
    assert first.stop() == 0
    server = closing(RedisInterceptor(redis))
    trap = server.paths["a"].trap("acquire")
    a = start("a", "--ttl", "10m", store=server.url)
    trap.wait().stick()
    wait_until(lambda: a.event("state", to="leader") or a.event("state", to="pending"), PATIENCE_S, "a grant")
    assert a.check().token > token and not a.event("state", to="pending")
