"""Endpoints of etcd that are slow or silent, cannot serve, or belong to another cluster."""

import json
import re
import time
from collections.abc import Callable

import pytest

from e2e.support.replicas import KEY, TTL_S, Closing, Replicas, wait_problem, wait_renewed
from e2e.support.takeovers import wait_status
from kit.clock import wait_until
from kit.etcd import PASSWORD, USER, Etcd, encode
from kit.kubernetes import FakeKubernetes
from kit.relay import Relay
from kit.sidecar import Sidecar

Edit = Callable[[str, bytes], bytes]

pytestmark = pytest.mark.usefixtures("timely")


@pytest.fixture
def server(etcd: Etcd) -> Etcd:
    return etcd


def error_reply(status: int, code: int, message: str) -> Edit:
    body = json.dumps({"code": code, "message": message}).encode()
    reply = b"HTTP/1.1 %d Error\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)
    return lambda _, data: reply if data.startswith(b"HTTP/") else data


def stale_reply(_: str, data: bytes) -> bytes:
    data = re.sub(rb'(?<="member_id":")\d+', lambda old: b"1" * len(old[0]), data)
    return re.sub(rb'(?<="raft_term":")\d(?=")', b"1", data)


UNABLE: dict[str, Edit] = {
    "no quorum": error_reply(503, 14, "etcdserver: no leader"),
    "is a learner": error_reply(400, 9, "etcdserver: rpc not supported for learner"),  # as in etcd 3.6
    "stale member": stale_reply,
}


@pytest.mark.parametrize("cause", UNABLE)
def test_member_that_cannot_serve_is_left(server: Etcd, replicas: Replicas, closing: Closing, cause: str) -> None:
    """The balancer sends new connections to a healthy member, and leaves the old ones alone."""
    member = closing(Relay(server.port))
    balancer = closing(Relay(member.port))
    listed, balanced, stuck = pods = [
        replicas.add("--mode", "efficiency", store=f"{server.url_for(ports)}?prefix={i}/")
        for i, ports in enumerate(([member.port, server.port], [balancer.port], [member.port]))]
    for pod in pods:
        pod.wait_leader()
    balancer.backend_port = server.port
    member.edit = UNABLE[cause]
    wait_problem(stuck, cause)
    wait_renewed(listed, 1)
    wait_renewed(balanced, 1)


def test_overloaded_member_is_left(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    member = closing(Relay(server.port))
    pod = replicas.leader(store=server.url_for([member.port, server.port]))
    member.edit = error_reply(429, 8, "etcdserver: too many requests")
    wait_renewed(pod, 2)


def test_two_clusters_elect_at_most_one_leader(server: Etcd, replicas: Replicas, folder: str, closing: Closing) -> None:
    other = closing(Etcd(folder + "/other"))
    ports = [server.port, other.port]
    pods = [replicas.add(store=server.url_for(order)) for order in (ports, ports[::-1])]
    for pod in pods:
        wait_problem(pod, "different clusters", str(server.port), str(other.port))
    replicas.create_released_record()  # now one of them is in use
    wait_until(lambda: sorted(pod.status()["reason"] == "held-by-other" for pod in pods) == [False, True])
    server.stop()
    time.sleep(1.5 * TTL_S)  # a restored cluster would be accepted by now
    assert other.get(KEY) is None


def test_second_cluster_is_found_later(server: Etcd, replicas: Replicas, folder: str, closing: Closing) -> None:
    other = closing(Etcd(folder + "/other", auth=True))
    other.put(KEY, "in use")
    relay = closing(Relay(other.port))
    relay.refuse()
    leader = replicas.leader(store=other.url_for([server.port, relay.port]))
    relay.accept_again()
    wait_problem(leader, "different clusters")


def test_failing_cluster_may_be_in_use(server: Etcd, replicas: Replicas, folder: str, closing: Closing) -> None:
    relay = closing(Relay(closing(Etcd(folder + "/other")).port))
    relay.edit = lambda _, data: b"" if b"/v3/kv/range" in data else data
    replicas.create_released_record()
    pod = replicas.add(store=server.url_for([server.port, relay.port]), ttl_s=3)
    wait_problem(pod, "different clusters")
    relay.edit = None
    pod.wait_leader()


def test_start_with_tls_and_login_far_away(folder: str, closing: Closing) -> None:
    server = closing(Etcd(folder, tls=True, auth=True))
    relays = [closing(Relay(server.port)) for _ in range(3)]
    for relay in relays:
        relay.slow(TTL_S / 5)
    leader = Replicas(server, folder, closing).leader(
        "--tls-ca", server.authority.file, store=server.url_for([relay.port for relay in relays]),
        env={"GAVEL_STORE_USER": USER, "GAVEL_STORE_PASSWORD": PASSWORD})
    wait_renewed(leader, 3)


def asks_about_lock(path: bytes, data: bytes) -> bool:
    """The members' records are read and written by the same paths. The trial of the login's rights never writes."""
    return path in data and f'"{encode(KEY)}"'.encode() in data and encode("trial").encode() not in data


def hold_reads(relay: Relay) -> list[bytes]:
    """Freezes the relay. The list collects the attempts to read the lock."""
    reads: list[bytes] = []
    relay.tap = lambda _, data, __: reads.append(data) if asks_about_lock(b"/v3/kv/range", data) else None
    relay.freeze()
    return reads


def test_recovery_does_not_wait_for_dead_connections(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    relay = closing(Relay(server.port))
    reads = hold_reads(relay)
    replicas.create_released_record()
    pod = replicas.add(store=server.url_for([relay.port]), ttl_s=6)
    wait_until(lambda: len(reads) >= 2)
    relay.freeze_connections()
    relay.freeze(())
    pod.wait_leader(2.5)


def test_copies_of_a_request_wait_for_the_login(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    server.enable_auth()
    relay = closing(Relay(server.port))
    reads = hold_reads(relay)
    pod = replicas.add("--mode", "efficiency", store=server.url_for([relay.port]), ttl_s=4)
    wait_until(lambda: len(reads) >= 3)
    relay.delay(request_ms=100)
    relay.thaw()
    pod.wait_leader()
    assert "user name is empty" not in pod.log()


def test_login_follows_failed_copies(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    server.enable_auth()
    relay = closing(Relay(server.port))
    reads = hold_reads(relay)
    relay.thaw()
    relay.hold_request_when(lambda data: asks_about_lock(b"/v3/kv/range", data))
    relay.edit = lambda way, data: UNABLE["no quorum"](way, data) if len(reads) < 4 else data
    pod = replicas.add("--mode", "efficiency", store=server.url_for([relay.port]), ttl_s=4)
    pod.wait_leader()
    assert "user name is empty" not in pod.log()


def put_grant(server: Etcd, state: str, token: int) -> None:
    server.put(KEY, f"gavel1 {state} {token} 60000 1 1 {token:032x} rival-{token}")


def lose_race(server: Etcd, replicas: Replicas, relay: Relay, ttl_s: float) -> Sidecar:
    """Returns a follower whose takeover hangs in the relay, and whose watch has shown the winner."""
    put_grant(server, "held", 1)
    pod = replicas.follower(store=server.url_for([relay.port]), ttl_s=ttl_s)
    replies: list[bytes] = []
    relay.tap = lambda _, data, __: replies.append(data)
    relay.hold_request_when(lambda data: asks_about_lock(b"/v3/kv/txn", data))
    put_grant(server, "released", 1)
    wait_until(lambda: relay.holding)
    put_grant(server, "held", 2)
    winner = encode(server.get(KEY) or "").encode()
    wait_until(lambda: winner in b"".join(replies))
    return pod


def test_lost_takeover_is_not_repeated_after_a_login(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    """After a restore, it could succeed while the winner leads."""
    server.enable_auth()
    relay = closing(Relay(server.port))
    pod = lose_race(server, replicas, relay, ttl_s=10)
    server.call("auth/user/changepw", {"name": USER, "password": PASSWORD})  # revokes the token
    sent: list[bytes] = []
    relay.tap = lambda _, data, __: sent.append(data)
    relay.thaw()
    wait_status(pod, holder="rival-2")
    assert b"/v3/auth/authenticate" in b"".join(sent)
    assert not any(asks_about_lock(b"/v3/kv/txn", data) for data in sent)


def test_lost_takeover_on_a_dead_connection_is_left(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    pod = lose_race(server, replicas, closing(Relay(server.port)), ttl_s=30)
    put_grant(server, "released", 2)
    pod.wait_leader(8)


@pytest.mark.parametrize("message", ["authentication handshake failed: remote error: tls: bad certificate",
                                     "use of closed network connection", "write: broken pipe"])
def test_server_certificate_without_client_auth(fake_api: FakeKubernetes, folder: str, closing: Closing,
                                                message: str) -> None:
    """The fake API server plays the gateway's reply. Which one comes depends on a race inside etcd."""
    fake_api.fault(status=503, body=json.dumps({"code": 14, "message": message}).encode())
    pod = Replicas(fake_api, folder, closing).add("--tls-ca", fake_api.authority.file,
                                                  store=f"etcd:https://127.0.0.1:{fake_api.port}")
    wait_problem(pod, "clientAuth")


def test_port_with_only_grpc(server: Etcd, replicas: Replicas, closing: Closing) -> None:
    relay = closing(Relay(server.port))
    settings_frame = bytes.fromhex("000006040000000000000500004000")
    relay.edit = lambda _, data: settings_frame if data.startswith(b"HTTP/") else data
    wait_problem(replicas.add(store=server.url_for([relay.port])), "--listen-client-http-urls")
