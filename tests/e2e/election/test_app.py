"""Leadership follows the application's health: attachments, beats, checks, and drains that wait for
the application."""

import http.server
import os
import signal
import socket
import threading

import pytest

from e2e.support.faults import answer_ns
from kit.application import Application
from kit.clock import MS, S, boottime_ns, wait_stopped, wait_until
from kit.latency import Latency
from kit.readme import prose_of
from kit.sidecar import GAVELCTL, LONG, SLACK_MS, TIMING, run
from kit.violation import has_risen, in_time

pytestmark = pytest.mark.quick

KILLS = (100 if LONG else 12) if TIMING else 4


@pytest.fixture
def pair(start, closing):
    """pair(*options, beat_ms=...): two sidecars with attached applications. The first one leads."""
    def make(*options, beat_ms=0, done_ms=0, ttl="1s"):
        pods = [start("pod-a", "--ttl", ttl, *options)]
        apps = [closing(Application(pods[0], beat_ms, done_ms))]
        apps[0].wait_for("attached")
        wait_until(lambda: any(e["to"] in ("pending", "leader") for e in pods[0].event("state")), 10, "pod-a wins")
        pods.append(start("pod-b", "--ttl", ttl, *options))
        apps[0].wait_leader()
        apps.append(closing(Application(pods[1], beat_ms, done_ms)))
        apps[1].wait_for("attached")
        return apps
    return make


@pytest.fixture
def latency(closing):
    return closing(Latency())


def test_takeover_after_the_application_is_killed(pair, latency):
    leading, other = pair("--require-app", "--valid-for", "2s")
    took = []
    for _ in range(KILLS):
        token = leading.wait_leader()[0]
        pod = leading.sidecar
        killed = boottime_ns()
        leading.kill9()
        wait_until(lambda p=pod: p.status()["reason"] in ("app-gone", "held-by-other"), 5)
        ends = wait_until(lambda p=pod: p.event("state", to="resigning"), 5, "a log entry")
        assert ends[-1]["reason"] == "app-gone"
        taken, _, when = other.wait_leader(killed, 5)
        assert taken > token
        late = latency.worst_ns(killed, when)
        took.append((when - killed - late) / MS)
        leading.start()
        leading.wait_for("attached")
        leading, other = other, leading
    took.sort()
    print(f"taken over after {took[len(took) // 2]:.1f} ms, at most {took[-1]:.1f} ms")
    if TIMING:
        in_time(took[int(len(took) * 0.95) - 1] <= 50 + SLACK_MS, took)


def freeze_until_takeover(leading, other):
    """Freezes the application until the other one leads. Returns when it was frozen, when the other
    one led, and the latest end of its validity."""
    stopped = boottime_ns()
    leading.signal(signal.SIGSTOP)
    _, _, when = other.wait_leader(stopped, 10)
    received = len(leading.all("follower"))  # before SIGCONT, as the next may come at once
    leading.signal(signal.SIGCONT)
    leading.wait_for("follower", count=received + 1)
    return stopped, when, leading.last_deadline()


def releases(monitor, token):
    """The published release notices of this grant."""
    monitor.catch_up()
    return [c.rest for c in list(monitor.commands)
            if c.name == "PUBLISH" and f'"{token} ' in c.rest]


def last_resignation(pod):
    return wait_stopped(lambda: pod.event("state", to="resigning"), 5, "a log entry")[-1]


def test_takeover_waits_for_the_validity_of_a_hung_application(pair, latency):
    leading, other = pair("--app-timeout", "500ms", "--valid-for", "400ms", beat_ms=100)
    stopped, when, deadline = freeze_until_takeover(leading, other)
    assert when >= deadline, f"{(deadline - when) / MS} ms before its validity ended"
    assert max(int(words[2]) for words in leading.all("leader")) <= 400
    assert last_resignation(leading.sidecar)["reason"] == "app-hung"
    if TIMING:
        late = latency.worst_ns(stopped, when)
        in_time(when - stopped <= (1000 + SLACK_MS) * MS + late, (when - stopped) / MS)
    # It beats again, so its sidecar competes again.
    other.kill9()
    leading.sidecar.wait_leader()  # the application may still be reading lines from before it froze


def test_efficiency_does_not_wait_for_a_hung_application(pair, latency, monitor):
    leading, other = pair("--app-timeout", "500ms", "--valid-for", "700ms", "--mode", "efficiency",
                          "--require-app", beat_ms=100)
    token = leading.wait_leader()[0]
    stopped, when, _ = freeze_until_takeover(leading, other)
    assert last_resignation(leading.sidecar)["reason"] == "app-hung"
    assert other.wait_leader(stopped)[0] > token
    # The application may still be working, so the release must not be marked clean.
    notices = releases(monitor, token)
    assert notices and all(f'"{token} unclean ' in rest for rest in notices), notices
    if TIMING:
        late = latency.worst_ns(stopped, when)
        in_time(when - stopped <= (550 + SLACK_MS) * MS + late, (when - stopped) / MS)


def test_short_hang_still_hands_over(pair, latency):
    """The application beats again before its validity ends, but never sends done."""
    leading, other = pair("--app-timeout", "300ms", "--valid-for", "1500ms", "--require-app",
                          beat_ms=100, done_ms=-1, ttl="2s")
    pod = leading.sidecar
    token = leading.wait_leader()[0]
    stopped = boottime_ns()
    leading.signal(signal.SIGSTOP)
    wait_stopped(lambda: pod.event("state", to="resigning", reason="app-hung"))
    leading.signal(signal.SIGCONT)
    taken, _, when = other.wait_leader(stopped, 20)
    assert taken > token and when >= leading.last_deadline()
    if TIMING:  # a lease renewed until the end of the drain would take more than 10 s
        in_time(when - stopped <= (2000 + SLACK_MS) * MS + latency.worst_ns(stopped, when))


def test_repeated_lines_do_not_flood_the_log(start):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    with pod.connection(30) as s:
        lines = s.makefile("rb")
        s.sendall(b"attach\n")
        assert lines.readline() == b"ok\n"
        token = pod.wait_leader().token
        since = boottime_ns()
        for _ in range(100):
            s.sendall(b"done 1\n" * 100)
        for _ in range(20):
            s.sendall(b"resign\n" * 50)
        while pod.leads() or not pod.event("application", what="resigns"):
            assert boottime_ns() - since < 20 * S
        assert pod.event("application", what="done") == []
        s.shutdown(socket.SHUT_RDWR)
    wait_until(lambda: pod.event("application", what="gone"))
    most = (boottime_ns() - since) // (100 * MS) + 2
    assert len(pod.event("application")) - 2 <= most, "two more are for attached and gone"
    with pod.connection(30) as s:  # an expected done is logged
        lines = s.makefile("rb")
        s.sendall(b"attach\n")
        assert lines.readline() == b"ok\n"
        wait_until(lambda: has_risen(pod.check().token, token), 20)
        token = pod.check().token
        with pod.connection(30) as other:
            other.sendall(b"resign\n")
            while not lines.readline().startswith(b"revoke "):
                pass
            s.sendall(b"done %d\n" % token)
            assert other.recv(100) == b"ok\n"
        wait_until(lambda: pod.event("application", what="done"))


class HealthEndpoint:
    """The application's health endpoint. With `status` 0 it never replies."""

    def __init__(self):
        self.status = 200
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                if outer.status == 0:
                    threading.Event().wait(3)
                    return
                self.send_response(outer.status)
                self.end_headers()

            def log_message(self, *args):
                pass
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.daemon_threads = True
        self.thread = threading.Thread(target=self.server.serve_forever, daemon=True)
        self.thread.start()

    @property
    def url(self):
        return f"http://localhost:{self.server.server_port}/healthz"

    def close(self):
        self.server.shutdown()
        self.server.server_close()


@pytest.mark.parametrize("failure", [503, 0] if TIMING else [0])
def test_failing_health_check_ends_leadership(start, closing, failure):
    checked = closing(HealthEndpoint())
    pod = start("pod-a", "--ttl", "1s", "--app-check", checked.url)
    pod.wait_leader()
    checked.status = failure
    wait_stopped(lambda: pod.event("state", to="resigning", reason="app-unhealthy"), 15)
    # On a busy host an earlier check may have timed out too, so look at all events.
    problems = [e["problem"] for e in pod.event("app-check")]
    assert any((str(failure) if failure else "timeout") in p for p in problems), problems
    wait_until(lambda: pod.state() == "follower" or None, 10)
    since = boottime_ns()
    checked.status = 200
    again = pod.wait_leader(20)
    assert again.receive - since >= 1 * S, "less than three successes"


def test_unhealthy_standby_shows_that_it_does_not_compete(start, closing):
    checked = closing(HealthEndpoint())
    checked.status = 500
    start("pod-a", "--mode", "efficiency").wait_leader()
    pod = start("pod-b", "--app-check", checked.url)
    wait_until(lambda: pod.state() == "follower" or None)
    status, metrics = pod.status(), pod.metrics()
    assert (status["competes"], status["sits_out"]) == (False, "app-unhealthy") and "--app-check" in status["detail"]
    assert metrics['gavel_competing{election="a"}'] == 0
    assert metrics['gavel_sitting_out{election="a",reason="app-unhealthy"}'] == 1
    checked.status = 200
    wait_until(lambda: pod.status()["competes"] or None)
    assert pod.metrics()['gavel_competing{election="a"}'] == 1


def test_sidecar_does_not_compete_without_its_application(start, closing):
    pod = start("pod-a", "--ttl", "1s", "--require-app", "--mode", "efficiency")
    wait_until(lambda: pod.state() == "follower" or None)
    assert pod.metrics()['gavel_attached_apps{election="a"}'] == 0
    app = closing(Application(pod))
    app.wait_leader()
    assert pod.metrics()['gavel_attached_apps{election="a"}'] == 1
    assert pod.ask("attach").startswith("error busy ")


def test_says_that_it_needs_an_application(start):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency")
    pod.wait_leader()
    assert not pod.status()["detail"]
    with pod.connection() as s:
        s.sendall(b"attach\n")
        assert s.recv(100) == b"ok\n"
    text = wait_until(lambda: pod.event("application-needed"))[0]["detail"]
    assert "attached" in text and "--require-app never" in text
    wait_until(lambda: pod.state() == "follower")
    assert pod.status()["detail"] == pod.request("/v1/elections/a").json()["detail"] == text
    assert text in run(GAVELCTL, "status", "--socket", pod.socket_path).stdout
    assert text in prose_of("deploy/docs/troubleshooting.md")
    with pod.connection() as s:
        s.sendall(b"attach\n")
        pod.wait_leader()
        assert not pod.status()["detail"]


def test_competes_again_if_no_application_is_required(start):
    pod = start("pod-a", "--ttl", "1s", "--mode", "efficiency", "--require-app", "never")
    with pod.connection() as s:
        s.sendall(b"attach\n")
        assert s.recv(100) == b"ok\n"
        token = pod.wait_leader().token
    wait_stopped(lambda: pod.event("state", to="resigning", reason="app-gone"))
    wait_until(lambda: has_risen(pod.check().token, token))
    assert not pod.event("application-needed")


def test_handover_waits_for_done(pair):
    leading, other = pair("--valid-for", "200ms", done_ms=600)
    pod = leading.sidecar
    pod.terminate()
    token, within, received = map(int, wait_stopped(lambda: leading.all("revoke"))[-1][1:])
    assert token == leading.wait_leader()[0] and 0 < within <= 800
    leading.wait_for("done")
    _, done = map(int, leading.all("done")[0][1:])  # revoke and done may be repeated
    _, _, when = other.wait_leader(received)
    assert when >= done
    assert pod.wait() == 0 and pod.event("drained")


def test_lock_expires_if_the_application_is_never_done(pair, monitor):
    leading, other = pair("--drain", "700ms", "--valid-for", "200ms", done_ms=-1)
    pod = leading.sidecar
    token = leading.wait_leader()[0]
    began = boottime_ns()
    pod.terminate()
    assert wait_stopped(lambda: leading.all("revoke"))[-1][2] != "0"
    assert pod.wait() == 0
    assert boottime_ns() - began >= 700 * MS
    assert pod.event("left-to-lapse") and not pod.event("drained")
    assert not releases(monitor, token)
    _, _, when = other.wait_leader(began)
    assert when - began >= 700 * MS  # it was renewed until then


def test_resign_on_the_attachment_needs_no_done(start, closing):
    # After resigning, it does not compete for one ttl. The last check has to come before that ends.
    pod = start("pod-a", "--ttl", "5s", "--mode", "efficiency")
    with pod.connection() as s:
        lines = s.makefile("rb")
        s.sendall(b"attach\n")
        assert lines.readline() == b"ok\n"
        pod.wait_leader()
        s.sendall(b"resign\n")
        assert lines.readline() == b"ok\n"
        assert not pod.leads()


def connect_to(pod):
    """Connects, and retries while the listener's backlog is full."""
    def connect():
        s = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        s.settimeout(10)
        try:
            s.connect(pod.socket_path)
            return s
        except BlockingIOError:
            s.close()
            return None
    return wait_until(connect, 20, "a connection")


@pytest.mark.full
def test_a_thousand_watchers_that_never_read(start):
    # The interval between pushes depends only on --valid-for. The long ttl keeps the lease on a
    # busy host.
    pod = start("pod-a", "--ttl", "5s", "--valid-for", "100ms", "--mode", "efficiency")
    pod.wait_leader()
    files = pod.open_files()
    memory = pod.metrics()["process_resident_memory_bytes"]
    watchers = []
    try:
        for _ in range(1000):
            watchers.append(connect_to(pod))
            watchers[-1].sendall(b"watch\n")
        worst = 0
        for _ in range(200):  # meanwhile, a line is pushed to each watcher every 50 ms
            check, took = answer_ns(pod)
            assert check.leader, check.line
            worst = max(worst, took)
        metrics = pod.metrics()
        grown = metrics["process_resident_memory_bytes"] - memory
        assert metrics["gavel_watchers"] == 1000
        if TIMING:
            assert grown < 8 << 20, grown
            in_time(worst < 100 * MS, worst / MS)
    finally:
        for watcher in watchers:
            watcher.close()
    wait_until(lambda: pod.open_files() <= files + 2, 10, "the descriptors are closed")
    assert os.path.exists(pod.socket_path)
