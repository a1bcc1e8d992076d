"""Helpers for tests of takeovers: the reported status, the log, and which sidecar led when."""

from kit.clock import MS, boottime_ns, wait_stopped, wait_until
from kit.latency import Latency
from kit.sidecar import GAVELCTL, Sidecar, leaders_at_most, run
from kit.violation import TooSlow


def wait_status(sidecar, election="", warning=None, timeout=10, **members):
    """Waits until the status has these members and this warning. `detail` only has to contain the
    text. `gavelctl status` must show the same."""
    def right():
        status = sidecar.status(election)
        fits = all(part in status[k] if k == "detail" else part == status[k]
                   for k, part in members.items())
        if not fits or (warning and warning not in status["warnings"]):
            return None
        shown = run(GAVELCTL, "status", "--socket", sidecar.socket_path,
                    *([election] if election else []))
        assert shown.returncode == 0, shown.stderr
        words = [v for v in (*members.values(), warning) if isinstance(v, str)]
        return status if all(w in shown.stdout for w in words) else None

    try:
        with sidecar.expecting("follower" if members.get("leader") is False else members.get("state"), election):
            return wait_until(right, timeout, f"{sidecar.identity} reports {members} {warning or ''}")
    except TooSlow as e:
        raise TooSlow(f"{e}\n{sidecar.status(election)}\n{sidecar.log()[-3000:]}") from None


def wait_log(sidecar, *parts, timeout=5):
    """Waits for a log line that contains all these strings."""
    return wait_until(lambda: [t for t in list(sidecar.text) if all(p in t for p in parts)],
                      timeout, f"{sidecar.identity} logs {parts}")[-1]


def first_wait(pods, token, election="a"):
    """Why the first grant after this token had to wait, according to the logs."""
    waits = [e for p in pods for e in p.event("state", to="pending", election=election)
             if e["token"] > token]
    return min(waits, key=lambda e: e["token"])["detail"] if waits else None


def wait_lost(sidecar, reason, election="a"):
    """Waits until the sidecar has stopped leading and checks the reason. On a busy host the lease
    may have expired first. Returns the log event."""
    events = wait_stopped(lambda: sidecar.event("state", election=election, **{"from": "leader"}),
                          10, f"{sidecar.identity} stops leading")
    assert events[0]["reason"] in (reason, "deadline", "paused"), events[0]
    return events[0]


def outlast_doubt(sidecar: Sidecar) -> None:
    """For a leader that has missed its deadline. Returns once no renewal can save that grant, which takes a margin.
    Nothing shows that moment, so this waits for the largest margin."""
    over = boottime_ns() + sidecar.event("started")[0]["ttl_ms"] * MS // 3
    wait_until(lambda: boottime_ns() > over)


def latest_token(sampler):
    """The highest token so far."""
    return max(c.token for c in list(sampler.changes))


def wait_takeover(sampler, token, timeout=15):
    """Waits for a leader with a higher token."""
    return wait_until(lambda: [c for c in list(sampler.changes) if c.token > token], timeout,
                      f"a leader after {token}")[0]


def nonce_of(value):
    return value.split(" ")[0]


def token_of(lease: str) -> int:
    """The token in a lease value in Redis."""
    return int(lease.split(" ")[1])


def wait_one_leader(pods, election=""):
    return wait_until(lambda: [p for p in pods if p.leads(election)], 15, "one of them leads")[0]


def wait_settled(pods, election=""):
    """Waits until one sidecar leads and all others name it as the holder. Returns the leader
    first."""
    def agreed():
        pairs = [(p, p.status(election)) for p in pods]
        leaders = [p for p, s in pairs if s["leader"]]
        if len(leaders) != 1 or any((s["state"], s["reason"], s["holder"]) != (
                "follower", "held-by-other", leaders[0].identity)
                for p, s in pairs if p is not leaders[0]):
            return None
        return sorted(pods, key=lambda p: p is not leaders[0])
    try:
        with leaders_at_most(1, pods, election):
            return wait_until(agreed, 15, "one leader that all others name")
    except TooSlow as e:
        logs = "\n".join(p.log()[-2000:] for p in pods)
        raise TooSlow(f"{e}\n{logs}") from None


class Host:
    """Tells whether the host was fast enough to judge if a sidecar kept its lease."""

    def __init__(self, ttl_ms):
        self._latency = Latency()
        self._ttl_ns = ttl_ms * MS

    def was_on_time(self, since, what=""):
        """Returns False and prints a note if the host was late."""
        # Include a renewal that was due before.
        late_ns = self._latency.worst_ns(since - self._ttl_ns, boottime_ns())
        if late_ns > self._ttl_ns // 20:
            print(f"{what} not judged: the host was late by {late_ns // MS} ms")
        return late_ns <= self._ttl_ns // 20

    def assert_kept(self, observer, sidecar, election="a", what=""):
        """It led on one grant without a gap since the observer was made or restarted."""
        if not self.was_on_time(observer.since, what):
            return
        share = observer.share(sidecar, election)
        tokens = observer.tokens(election)
        assert share >= 0.99 and len(tokens) == 1, \
            f"{what}: led {share:.1%} of the time, {tokens}:\n{sidecar.log()[-3000:]}"

    def close(self):
        self._latency.close()
