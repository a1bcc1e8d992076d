"""Helpers for tests of faults: the reported reason, all output, liveness and time bounds."""

import os

from kit.clock import MS, S, boottime_ns, wait_until
from kit.latency import cpu_wait_ns
from kit.sidecar import GAVELCTL, TIMING, Check, Sidecar, run
from kit.violation import TooSlow, in_time

QUICK = ("--ttl", "1s", "--mode", "efficiency")


def wait_reason(sidecar, reason, *words, state=None, timeout=8.0):
    """Waits until the status has this reason and state, and its detail contains all these words.
    `gavelctl status` and the verbose readiness check must then contain them too."""
    def told():
        status = sidecar.status()
        right = status["reason"] == reason and state in (None, status["state"]) \
            and all(w in status["detail"] for w in words)
        return status if right else None
    try:
        with sidecar.expecting(state):
            status = wait_until(told, timeout, f"{state or 'any state'}, {reason}: {words}")
    except TooSlow as e:
        raise TooSlow(f"{e}\n{sidecar.status()}\n" + "\n".join(sidecar.text[-12:])) from e
    assert sidecar.process.poll() is None

    def everywhere():
        shown = run(GAVELCTL, "status", "--socket", sidecar.socket_path).stdout
        verbose = sidecar.probe("/readyz?verbose").body.decode()
        return all(w in shown and w in verbose for w in words)
    if words:
        wait_until(everywhere, timeout, f"gavelctl and readiness report {words}")
    return status


def all_output(sidecar):
    """Everything a sidecar outputs: {where: text}."""
    shown = {"log": sidecar.log(), "status": sidecar.ask("status"),
             "gavelctl": run(GAVELCTL, "status", "--socket", sidecar.socket_path).stdout}
    for path in ("/metrics", "/readyz?verbose", "/leader"):
        shown[path] = sidecar.probe(path).body.decode()
    for path in ("/v1/elections", "/v1/elections/a", "/v1/leader"):
        shown[path] = sidecar.request(path).body.decode()
    with open(f"/proc/{sidecar.pid}/cmdline", encoding="utf-8") as f:
        shown["arguments"] = f.read()
    return shown


def assert_hidden(sidecar, *secrets):
    """Fails if any output of the sidecar contains one of these secrets."""
    shown = all_output(sidecar)
    for where, text in shown.items():
        for secret in secrets:
            assert secret not in text, f"{where} shows {secret}"


def assert_alive(*sidecars):
    for sidecar in sidecars:
        assert sidecar.process.poll() is None, sidecar.log()[-3000:]
        assert sidecar.probe("/livez").status == 200


def start_pair(start, ttl="1s", **kwargs):
    """Returns (leader, follower), both in `correctness` mode."""
    pods = [start(f"pod-{i}", "--ttl", ttl, "--drain", "none", fixed_port=True, **kwargs)
            for i in "ab"]
    leader = wait_until(lambda: next((p for p in pods if p.leads()), None), 15, "one leads")
    follower = next(p for p in pods if p is not leader)
    follower.wait_state("follower")
    return leader, follower


def pause(seconds):
    """Waits while a fault lasts."""
    since = boottime_ns()
    wait_until(lambda: boottime_ns() - since > seconds * S, seconds + 10)


def assert_within(since, seconds, sampler=None):
    """Checks a time bound, in builds where these count."""
    now = boottime_ns()
    stalled = sampler.stalled_ns(since, now) if sampler else 0
    took = (now - since - stalled) / MS
    in_time(not TIMING or took <= seconds * 1000, f"{took} ms instead of {seconds} s")


def answer_ns(sidecar: Sidecar) -> tuple[Check, int]:
    """Returns the answer to one check and the time it took, not counting waits for a CPU."""
    waited = cpu_wait_ns(sidecar.pid, os.getpid())
    check = sidecar.check()
    waited = cpu_wait_ns(sidecar.pid, os.getpid()) - waited
    return check, check.receive - check.send - waited


def requests(sidecar, op, result):
    name = 'gavel_store_requests_total{op="%s",result="%s"}' % (op, result)
    return sidecar.metrics().get(name, 0)


def connections(sidecar):
    """How often the sidecar has connected to Redis. The log does not show every time."""
    return len(sidecar.event("store-connected")[:1]) \
        + sidecar.metrics()["gavel_store_reconnects_total"]
