"""A sidecar that serves named locks alone."""

import json
from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.locker import Locker
from kit.notify import NotifySocket
from kit.ports import free_port
from kit.redis_server import Redis
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, run

pytestmark = pytest.mark.quick

Start = Callable[..., Sidecar]
ALONE = ("--no-election", "--mode", "efficiency")
STORE = ("--store", "redis://127.0.0.1:1", "--socket", "/run/gavel.sock")


@pytest.mark.parametrize("options, message", [
    ((), "--election: is required; set --election NAME or GAVEL_ELECTION, or --no-election"),
    (("--no-election", "--election", "a"), '--election "a": contradicts --no-election'),
    (("--no-election", "--spread"), '--spread "true": is only for elections, so it contradicts --no-election'),
    (("--no-election", "--members", "a"), '--members "a": is only for elections'),
    (("--no-election", "--leader-label", "a=b"), '--leader-label "a=b": is only for elections'),
    (("--no-election", "--pg-key", "7"), '--pg-key "7": is only for elections'),
    (("--no-election", "--http-jobs"), "--http-jobs"),
    (("--election", "a", "--http-jobs", "--http", "off"), "needs the HTTP API, but --http is off"),
    (("--no-election", "--http-locks", "--http", "off"), "needs the HTTP API, but --http is off"),
])
def test_contradictions_are_named(options: tuple[str, ...], message: str) -> None:
    done = run(GAVEL, "config", *STORE, "--page-dir", "off", *options)
    assert done.returncode == 78 and message in done.stderr and len(done.stderr.splitlines()) == 1, done.stderr


def test_options_that_are_off_may_stay() -> None:
    done = run(GAVEL, "config", *STORE, "--members", "off", "--drain", "1s",
               env={"GAVEL_NO_ELECTION": "true", "GAVEL_FOLLOW_POD": "false", "GAVEL_ELECTION": ""})
    assert (done.returncode, done.stderr) == (0, "")


def test_everything_answers_and_nothing_is_sent_before_the_first_call(start: Start, folder: str,
                                                                      closing: Closing) -> None:
    systemd = closing(NotifySocket(folder))
    a = start("pod-a", *ALONE, elections=(), env={"NOTIFY_SOCKET": systemd.path})
    systemd.wait_for("READY=1", 30)
    assert any(line.startswith("STATUS=locks: 0 held, 0 waiting; store redis://") for line in systemd.lines)
    for line in ("check", "status a", "watch", "attach", "resign", "members", "read-members", "history", "jobs",
                 "transfer b", 'pause "" 0 0', 'resume ""', "runs x", f"job x {'0' * 32} 1 1000 0", "overview a"):
        assert a.ask(line) == "error unknown-election this sidecar has no elections: it runs with --no-election"
    for path in ("/", "/v1/leader", "/v1/elections/a", "/v1/elections/a/jobs", "/v1/members", "/v1/history"):
        reply = a.request(path)
        assert reply.status == 404 and "--no-election" in reply.json()["detail"]
    assert a.request("/v1/elections").json() == {"elections": []}
    assert a.request("/ui/status").json()["locks"]["idle"]
    assert [a.probe(path).status for path in ("/livez", "/readyz", "/leader")] == [200, 200, 404]
    assert b"store redis: not asked lately" in a.probe("/readyz?verbose").body
    assert "gavel_store_up" not in a.metrics() and a.metrics()["gavel_locks_held"] == 0
    for command in (("wait", "--for", "ready"), ("resign", "--leaving"), ("status",)):
        done = run(GAVELCTL, *command, "--socket", a.socket_path, "--timeout", "20s")
        assert done.returncode == 0, done.stderr
    assert "locks held    0\n" in done.stdout and "identity      pod-a\n" in done.stdout
    assert not a.event("store-connected")

    locker = closing(Locker(a.socket_path))
    grant = locker.lock("x")
    assert a.metrics()["gavel_store_up"] == 1
    status = json.loads(run(GAVELCTL, "status", "--json", "--socket", a.socket_path, "--timeout", "20s").stdout)
    assert status["locks"] == {"held": 1, "waiting": 0, "closed": False, "idle": False, "slow": False,
                               "problem": None}
    locker.unlock(grant.call)
    assert a.stop() == 0


def test_the_status_of_the_store_follows_the_steps(start: Start, folder: str, closing: Closing) -> None:
    port = free_port()
    a = start("pod-a", *ALONE, elections=(), store=f"redis://127.0.0.1:{port}")
    locker = closing(Locker(a.socket_path))
    call = locker.ask("x")
    locker.told(call, "wait")
    assert a.metrics()["gavel_store_up"] == 0 and json.loads(a.ask("overview"))["locks"]["problem"]
    assert a.ask("locks", 30).startswith("error store-unavailable ")
    assert a.request("/v1/locks", timeout=30).json()["code"] == "store-unavailable"
    closing(Redis(folder + "/redis", port=port))
    locker.granted(call)
    wait_until(lambda: a.metrics()["gavel_store_up"] == 1, 20)
