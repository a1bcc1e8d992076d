"""Applications that only poll, beside real sidecars. The rules and their times are tested by `sim --asking`."""

import contextlib
import json
import socket
import threading
from typing import Any

import pytest

from e2e.members.test_members import RECORDS, server_of
from e2e.support.crew import PATIENCE_S, Crew, ctl_ok, members_of, wait_change
from e2e.support.replicas import Closing
from kit.builds import OLD, require
from kit.clock import boottime_ns, wait_until
from kit.sidecar import GAVEL, Sidecar, run

TIMEOUT = ("--ask-timeout", "2s")
STEP_DOWN_S = 3
BROWSERS = ({"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"})


class Poller:
    """Asks each of the sidecars once in a period, until it is closed."""

    def __init__(self, *pods: Sidecar, period_s: float = 0.2) -> None:
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._poll, args=(pods, period_s), daemon=True)
        self._thread.start()

    def _poll(self, pods: tuple[Sidecar, ...], period_s: float) -> None:
        while not self._closed.is_set():
            for pod in pods:
                pod.request("/v1/leader")
            self._closed.wait(period_s)

    def close(self) -> None:
        self._closed.set()
        self._thread.join()


def wait_leads(pod: Sidecar) -> int:
    """Returns the token. Sidecar.wait_leader() would count as asking."""
    pod.wait_state("leader", PATIENCE_S)
    return int(pod.status()["token"])


def wait_member(pod: Sidecar, identity: str, **fields: object) -> None:
    wait_until(lambda: fields.items() <= members_of(pod, "members").get(identity, {}).items(), PATIENCE_S,
               f"{pod.identity} lists {identity} with {fields}", poll=0.05)


def finding(pod: Sidecar, code: str) -> dict[str, Any] | None:
    findings = json.loads(pod.ask("overview"))["verdict"]["findings"]
    return next((found for found in findings if found["code"] == code), None)


def assert_stays(leader: Sidecar, seconds: float) -> None:
    end_ns = boottime_ns() + seconds * 1e9
    wait_until(lambda: leader.event("stepping-down") or boottime_ns() > end_ns, PATIENCE_S, "time passes", poll=0.1)
    assert not leader.event("stepping-down")


def reserve_port(closing: Closing, host: str = "127.0.0.1") -> tuple[socket.socket, tuple[str, str]]:
    """A socket that doesn't listen yet, and the option that follows its port."""
    server = closing(socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET))
    server.bind((host, 0))
    return server, ("--follow-port", str(server.getsockname()[1]))


@pytest.mark.quick
@pytest.mark.parametrize("ask", ["/v1/leader", "/", "/v1/elections", "/v1/elections/a", "/v1/elections/a/leader",
                                 "check"])
def test_one_request_is_enough_for_a_leader(ask: str, folder: str, closing: Closing) -> None:
    pod = Crew("local", folder, closing).add("a")
    wait_leads(pod)
    for path in ("/ui", "/ui/status", "/v1/members", "/v1/history", "/v1/elections/a/jobs", "/v1/elections/other"):
        pod.request(path)
    for headers in BROWSERS:
        for path in ("/v1/leader", "/", "/v1/elections", f"/v1/elections/a?index={pod.status()['index']}&wait=10ms"):
            assert pod.request(path, headers=headers).status == 200
    for path in ("/leader", "/metrics", "/readyz"):
        pod.probe(path)
    ctl_ok(pod, "status")
    ctl_ok(pod, "wait", "--for", "ready")
    assert not members_of(pod)["a"]["asked"], "monitoring or a web page counts as asking"
    if ask == "check":
        pod.check()
    else:
        pod.request(ask)
    wait_member(pod, "a", asked=True)
    assert [line.split()[-1] for line in ctl_ok(pod, "members").splitlines()] == ["ASKED", "yes"]


def test_open_connections_ask_until_they_close(folder: str, closing: Closing) -> None:
    crew = Crew("redis", folder, closing)
    leader = crew.add("leader")
    wait_leads(leader)
    shown = crew.add("shown", *TIMEOUT)
    shown.wait_state("follower", PATIENCE_S)
    polled, watched, attached = pods = [crew.add(name, *TIMEOUT) for name in ("polled", "watched", "attached")]
    polled.wait_state("follower", PATIENCE_S)
    with contextlib.ExitStack() as stack:
        for pod, header in (polled, ""), (shown, "Origin: null\r\n"):
            path = f"/v1/elections/a?index={pod.status()['index']}&wait=300s"
            long_poll = stack.enter_context(socket.create_connection(("127.0.0.1", pod.http_port)))
            long_poll.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n".encode())
        wait_until(lambda: shown.metrics()["gavel_watchers"] == 1)
        shown.check()  # a single request must not turn the web page's long poll into the application's
        stack.enter_context(watched.connection()).sendall(b"watch\n")
        stack.enter_context(attached.connection()).sendall(b"attach\n")
        assert_stays(leader, 3)
        for pod in pods:
            wait_member(pod, pod.identity, asked=True, condition="ready")
        wait_member(shown, "shown", asked=False)
    for pod in pods:
        wait_member(pod, pod.identity, asked=False)


@pytest.mark.parametrize("store", ["redis", pytest.param("postgres", marks=pytest.mark.long)])
def test_defaults_report_a_quiet_leader_and_prefer_an_asked_successor(
        store: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing)
    busy = crew.add("busy")
    busy.wait_leader(PATIENCE_S)
    working = crew.add("working")
    crew.ttl_s = 20  # a long grace, for a loaded machine
    starting = crew.add("starting")
    closing(Poller(working))
    gauge = 'gavel_holder_not_asked{election="a"}'
    assert busy.metrics()[gauge] == 0
    for pod in busy, working:
        found = wait_until(lambda p=pod: finding(p, "holder-not-asked"), PATIENCE_S, "the finding", poll=0.2)
        assert found["level"] == "notice" and pod.metrics()[gauge] == 1
    assert not busy.event("stepping-down")
    busy.check()
    wait_until(lambda: not finding(working, "holder-not-asked"), PATIENCE_S, "it is over", poll=0.2)
    wait_member(starting, "working", asked=True)
    busy.stop()
    wait_leads(working)


@pytest.mark.parametrize("store", ["redis", "postgres"])
def test_hung_and_dead_applications_are_replaced(store: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing)
    hangs = crew.add("hangs", *TIMEOUT)
    poller = closing(Poller(hangs))
    wait_leads(hangs)
    server, follow = reserve_port(closing)
    dies = crew.add("dies", *follow)
    closing(Poller(dies))
    wait_member(hangs, "dies", condition="unready", reason="port-closed")
    server.listen()
    poller.close()
    assert wait_change(dies, wait_leads(dies))["why"] == "not-asked"
    assert hangs.event("condition", condition="unready", reason="not-asked")
    third = crew.add("third")
    server.close()
    assert wait_change(third, wait_leads(third))["why"] == "port-closed"


@pytest.mark.parametrize("store", ["redis", pytest.param("postgres", marks=pytest.mark.long)])
def test_unstarted_application_leaves_the_lease_until_it_asks(store: str, folder: str, closing: Closing) -> None:
    crew = Crew(store, folder, closing, ttl_s=3)
    working = crew.add("working", "--ask-timeout", "60s")
    wait_leads(working)
    working.check()
    unstarted = crew.add("unstarted", "--ask-timeout", "60s")
    wait_member(unstarted, "working", asked=True)
    for _ in range(2):  # the first record may have been written just as it turned ready
        beat = members_of(unstarted)["working"]["last_beat"]
        wait_until(lambda b=beat: members_of(unstarted)["working"]["last_beat"] != b, PATIENCE_S, "a beat", poll=0.2)
    working.freeze()
    wait_until(lambda: unstarted.status()["holder"] != "working", PATIENCE_S, "the lease is free", poll=0.05)
    end_ns = boottime_ns() + crew.ttl_s * 1e9
    wait_until(lambda: boottime_ns() > end_ns, PATIENCE_S, "time passes", poll=0.05)
    assert unstarted.status()["state"] == "follower"
    unstarted.check()
    wait_until(lambda: unstarted.status()["state"] in ("pending", "leader"), crew.ttl_s / 2, "it takes the lease")


def test_a_wrong_port_is_named_and_leaves_the_timeout_in_effect(folder: str, closing: Closing) -> None:
    crew = Crew("redis", folder, closing)
    server, follow = reserve_port(closing)
    dies = crew.add("dies", *TIMEOUT, *follow)
    poller = closing(Poller(dies))
    wait_leads(dies)
    other = crew.add("other", *TIMEOUT, *follow)
    closing(Poller(other))
    wait_member(dies, "other", condition="ready")
    (warning,) = other.event("warning", level="warn", code="port-never-open")
    assert f"--follow-port {follow[1]}," in warning["detail"] and warning["detail"] in other.ask("overview")
    assert other.metrics()['gavel_warning{code="port-never-open"}'] == 1
    poller.close()
    assert wait_change(other, wait_leads(other))["why"] == "not-asked"
    server.listen()
    wait_until(lambda: "port-never-open" not in other.status()["warnings"], PATIENCE_S, "it is over", poll=0.1)


@pytest.mark.parametrize("host", ["0.0.0.0", "127.0.0.2", "::"])
def test_only_a_listener_opens_the_port(host: str, folder: str, closing: Closing) -> None:
    try:
        server, follow = reserve_port(closing, host)
    except OSError as error:
        pytest.skip(f"cannot listen on {host}: {error}")
    server.listen()
    server.setblocking(False)
    pod = Crew("local", folder, closing).add("a", *follow)
    wait_member(pod, "a", condition="ready")
    with pytest.raises(BlockingIOError):
        server.accept()  # the sidecar never connects
    closing(socket.create_connection(("127.0.0.2", int(follow[1]))))
    server.setblocking(True)
    closing(server.accept()[0])
    server.close()
    wait_member(pod, "a", reason="port-closed")


def test_without_members_the_timeout_is_refused_and_the_port_is_idle(folder: str, closing: Closing) -> None:
    for options in ("--election", "a", "--members", "off"), ("--no-election",):
        done = run(GAVEL, "config", "--store", f"local:{folder}", *options, *TIMEOUT)
        assert done.returncode != 0 and "--ask-timeout" in done.stderr, done
    pod = Crew("local", folder, closing).add("a", "--members", "off", *reserve_port(closing)[1])
    assert members_of(pod, "members")["a"]["condition"] == "ready"


def test_all_members_report_two_leaders(folder: str, closing: Closing) -> None:
    """The second leader has a namespace of its own, from which the test copies its beats."""
    crew = Crew("redis", folder, closing)
    redis, first = server_of(crew), crew.add("first")
    wait_leads(first)
    follower = crew.add("follower")
    crew.wait_acquainted()
    wait_leads(crew.add("second", "--namespace", "other"))

    def copy_and_look(pod: Sidecar) -> dict[str, Any] | None:
        redis.cli("HSET", RECORDS, "member.3", redis.cli("HGET", RECORDS.replace("default", "other"), "member.0"))
        return finding(pod, "two-leaders") if pod.event("two-leaders", member="second") else None
    for pod in first, follower:
        found = wait_until(lambda p=pod: copy_and_look(p), PATIENCE_S, "the finding", poll=0.2)
        assert found["level"] == "critical" and "second leads too" in found["text"]
    for pod in first, follower:
        wait_until(lambda p=pod: p.event("two-leaders-over") and not finding(p, "two-leaders"), PATIENCE_S,
                   "it is over", poll=0.2)


@pytest.mark.parametrize("store, first, options", [
    ("redis", "old", TIMEOUT),
    pytest.param("postgres", "old", TIMEOUT, marks=pytest.mark.long),
    pytest.param("redis", "new", (), marks=pytest.mark.long),
    pytest.param("postgres", "new", (), marks=pytest.mark.long)])
def test_leadership_stays_beside_the_last_release(store: str, first: str, options: tuple[str, ...], folder: str,
                                                  closing: Closing) -> None:
    """The applications never ask, then all ask and stop together, and then they ask rarely."""
    require(OLD)
    crew = Crew(store, folder, closing)
    for name in dict.fromkeys((first, "old", "new", "other")):
        if name == "old":
            crew.add(name, binary=OLD.gavel)
        else:
            crew.add(name, *options)
        token = wait_leads(crew.pods[first])
    leader, new = crew.pods[first], crew.pods["new"]
    assert_stays(leader, STEP_DOWN_S + 1)
    with contextlib.closing(Poller(*crew.running())):
        wait_member(new, "other", asked=True)
    wait_member(new, "other", asked=False)
    assert_stays(leader, STEP_DOWN_S + 1)
    closing(Poller(*crew.running(), period_s=3))
    assert_stays(leader, STEP_DOWN_S + 1)
    assert wait_leads(leader) == token
    assert set(members_of(crew.pods["old"])) == {"old", "new", "other"}


def test_the_last_release_takes_over_from_a_dead_application(folder: str, closing: Closing) -> None:
    require(OLD)
    crew = Crew("redis", folder, closing)
    wait_leads(crew.add("new", *TIMEOUT))
    old = crew.add("old", binary=OLD.gavel)
    wait_member(old, "new", condition="unready")
    wait_leads(old)
    assert_stays(old, STEP_DOWN_S + 1)
