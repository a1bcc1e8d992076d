"""Named locks over HTTP."""

import http.client
import json
import socket
import subprocess
import sys
from collections.abc import Callable
from urllib.parse import quote, urlencode

import pytest

from e2e.support.replicas import Closing
from kit.clock import MS, boottime_ns, wait_until
from kit.locker import Locker
from kit.readme import block_with, with_example
from kit.redis_server import Redis
from kit.sidecar import Reply, Sidecar

pytestmark = pytest.mark.quick

Start = Callable[..., Sidecar]


@pytest.fixture
def a(start: Start) -> Sidecar:
    return start("pod-a", "--no-election", "--mode", "efficiency", "--http-locks", elections=())


def post(sidecar: Sidecar, caller: str, name: str = "x", ttl: str = "10m", **more: object) -> Reply:
    query = urlencode({"id": caller, "ttl": ttl, **more})
    return sidecar.request(f"/v1/locks/{quote(name, safe='')}?{query}", "POST", timeout=30)


def delete(sidecar: Sidecar, caller: str, **more: object) -> int:
    return int(sidecar.request(f"/v1/locks/x?{urlencode({'id': caller, **more})}", "DELETE").status)


def begin_wait(sidecar: Sidecar, caller: str, closing: Closing) -> http.client.HTTPConnection:
    connection = closing(http.client.HTTPConnection("127.0.0.1", sidecar.http_port, timeout=30))
    connection.request("POST", f"/v1/locks/x?id={caller}&ttl=10m&wait=10m", body="ignored")
    wait_until(lambda: sidecar.metrics()["gavel_locks_waiting"] == 1, 20)
    return connection


def test_take_repeat_extend_release(a: Sidecar) -> None:
    reply = post(a, "one")
    grant = reply.json()
    assert (reply.status, grant["slot"], grant["new"]) == (200, 0, True) and 0 < grant["valid_for_ms"] <= 8000
    assert reply.headers["fencing-token"] == str(grant["token"])
    for again in (post(a, "one").json(), post(a, "one", token=grant["token"]).json()):
        assert (again["token"], again["new"]) == (grant["token"], False)
    busy = post(a, "two", wait="50ms")
    assert (busy.status, busy.json()["code"]) == (409, "busy")
    assert [post(a, caller, slots=2).json()["code"] for caller in ("one", "two")] == ["other-slots"] * 2
    assert [delete(a, "two"), delete(a, "one", token=1), delete(a, "one"), delete(a, "one")] == [410, 410, 204, 410]
    assert post(a, "two").json()["token"] > grant["token"]
    assert [post(a, caller, "pool", slots=2).json().get("slot") for caller in "abc"] == [0, 1, None]
    assert a.metrics()['gavel_api_requests_total{listener="http",code="409"}'] == 2


def test_a_lock_expires_but_never_before_an_answer(a: Sidecar, closing: Closing) -> None:
    asked_ns = boottime_ns()
    grant = post(a, "one", ttl="1500ms").json()
    post(a, "one", ttl="100ms", token=grant["token"])
    assert grant["valid_for_ms"] <= 1500
    assert closing(Locker(a.socket_path)).lock("x").at_ns >= asked_ns + grant["valid_for_ms"] * MS
    assert post(a, "one", token=grant["token"]).status == 410


def test_only_an_expiry_is_logged_and_not_each_time(a: Sidecar, redis: Redis) -> None:
    assert (post(a, "in-time").status, delete(a, "in-time")) == (200, 204)
    post(a, "unconfirmed")
    redis.freeze()
    assert delete(a, "unconfirmed") == 204
    redis.thaw()
    tokens = [post(a, caller, ttl="100ms", wait="20s").json()["token"] for caller in "abc"]
    assert a.stop() == 0
    assert [(event["level"], event["token"]) for event in a.event("lock-expired")] == [("warn", tokens[0])]


def test_a_lost_lock_does_not_come_back_as_the_old_grant(a: Sidecar, redis: Redis) -> None:
    token = post(a, "one").json()["token"]
    redis.cli("FLUSHALL")
    post(a, "one", "other")  # its step finds out
    lost = post(a, "one", token=token)
    assert (lost.status, lost.json()["code"]) == (410, "not-held")
    again = post(a, "one").json()
    assert again["new"] and again["token"] > token


def test_a_broken_lock_is_not_extended_and_keeps_its_slot(a: Sidecar) -> None:
    for is_deleted in (True, False):
        token = post(a, "one").json()["token"]
        assert a.ask("break x").strip() == "broken 1"
        assert post(a, "one", token=token).status == 410 and post(a, "two").status == 409
        assert delete(a, "one", token=token) == 204 if is_deleted else post(a, "one").status == 409
    assert post(a, "two").status == 409


def test_a_waiter_is_served_replaced_or_cancelled(a: Sidecar, closing: Closing) -> None:
    post(a, "one")
    first = begin_wait(a, "two", closing)
    second = begin_wait(a, "two", closing)
    assert json.load(first.getresponse())["code"] == "cancelled"
    assert delete(a, "two") == 204 and second.getresponse().status == 410
    begin_wait(a, "two", closing).close()
    wait_until(lambda: a.metrics()["gavel_locks_waiting"] == 0, 20)
    asked_ns = boottime_ns()
    last = begin_wait(a, "two", closing)
    seen_ns = boottime_ns()
    assert post(a, "three", wait="200ms").status == 409
    released_ns = boottime_ns()
    delete(a, "one")
    waited_ms = json.load(last.getresponse())["waited_ms"]
    assert (released_ns - seen_ns) // MS <= waited_ms <= (boottime_ns() - asked_ns) // MS


def test_a_waiter_that_has_just_hung_up_gets_nothing(a: Sidecar, closing: Closing) -> None:
    post(a, "one")
    begin_wait(a, "two", closing).sock.shutdown(socket.SHUT_RDWR)
    delete(a, "one")
    assert post(a, "three", wait="20s").status == 200


def test_any_name_works(a: Sidecar, closing: Closing) -> None:
    locker = closing(Locker(a.socket_path))
    for name in ("a/b", "a//b/", "/", "..", " a+b %2F?#&", "ä" * 100):
        assert post(a, "one", name).json()["name"] == name
        assert locker.attempt(name) == "busy"
        reply = a.request("//v1/locks/?" + urlencode({"name": name, "id": "one"}), "DELETE")
        assert reply.status == 204


def test_bad_requests_change_nothing(a: Sidecar) -> None:
    for target, word in (("?id=a&ttl=1s", "name is missing"), ("/x?ttl=1s", "id is missing"),
                         ("/x?id=a", "ttl is missing"), ("/a/b?id=a&ttl=1s", "%2F"), ("/%FF?id=a&ttl=1s", "UTF-8"),
                         (f"/{'x' * 201}?id=a&ttl=1s", "200 bytes"), ("/x?id=a&ttl=1s&name=y", "once"),
                         ("/x?id=a&ttl=5", "ttl must"), ("/x?id=a&ttl=2h", "ttl must"), ("/x?id=&ttl=1s", "id must"),
                         ("/x?id=a&ttl=1s&slots=65", "slots must"), ("/x?id=a&ttl=1s&token=", "token must")):
        reply = a.request("/v1/locks" + target, "POST")
        assert reply.status == 400 and word in reply.json()["detail"], target
    for method in ("POST", "DELETE"):
        for header, status in (({"Origin": "null"}, 403), ({"Sec-Fetch-Site": "same-origin"}, 403),
                               ({"Host": "example.org"}, 421)):
            assert a.request("/v1/locks/x?id=a&ttl=1s", method, headers=header).status == status
    assert [a.request(path, method).status for method, path in (("PUT", "/v1/locks/x"), ("POST", "/"))] == [405, 405]
    assert not a.event("store-connected")


def test_the_option_is_needed(start: Start) -> None:
    a = start()
    reply = post(a, "one")
    assert reply.status == 405 and "--http-locks" in reply.json()["detail"] and delete(a, "one") == 405
    assert a.request("/v1/locks").json()["table"] == "none"


@pytest.mark.parametrize("drain", ["10s", "none"])
def test_a_shutdown_frees_nothing_early(drain: str, start: Start, closing: Closing) -> None:
    options = ("--no-election", "--mode", "efficiency", "--ttl", "6s")
    a = start("pod-a", *options, "--http-locks", "--drain", drain, elections=())
    b = start("pod-b", *options, elections=())
    post(a, "one")
    waiter = begin_wait(a, "two", closing)
    asked_ns = boottime_ns()
    valid_ms = post(a, "one").json()["valid_for_ms"]
    a.terminate()
    assert json.load(waiter.getresponse())["code"] == "shutting-down"
    assert closing(Locker(b.socket_path)).lock("x").at_ns >= asked_ns + valid_ms * MS
    assert a.wait() == 0


def test_they_count_towards_the_limit_of_calls(a: Sidecar, closing: Closing) -> None:
    post(a, "one")
    locker = closing(Locker(a.socket_path))
    locker.ask_all(["x"] * 9999)
    assert locker.attempt("y").startswith("failed too-many")
    reply = post(a, "one", "y")
    assert (reply.status, reply.json()["code"]) == (503, "too-many")
    assert post(a, "one").status == 200


PARTNER = """
import time
orders = range(12)
class partner:
    def upload(order, token): print(token, flush=True); time.sleep(1)
"""


def loop_of_the_guide(pod: Sidecar) -> str:
    loop = PARTNER + with_example(block_with("from sidecar import", "deploy/docs/guides/locks.md"))
    return loop.replace("4040", str(pod.http_port))


@pytest.mark.full
@pytest.mark.parametrize("broken", [False, True])
def test_the_manuals_loop_works_only_while_it_has_the_lock(a: Sidecar, broken: bool) -> None:
    """Its twelve steps outlast the ttl."""
    loop = loop_of_the_guide(a)
    steps = []
    with subprocess.Popen([sys.executable, "-c", loop], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as program:
        assert program.stdout and program.stderr
        for line in program.stdout:
            steps.append(line)
            if broken:
                a.ask("break partner-api")
            elif len(steps) < 12:
                assert post(a, "other", "partner-api").status == 409
        assert (b"not-held" in program.stderr.read()) == broken
    assert len(set(steps)) == 1 and (len(steps) < 12) == broken
    assert post(a, "other", "partner-api").status == 200
