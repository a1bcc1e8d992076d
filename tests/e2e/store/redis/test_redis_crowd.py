"""The members' traffic must not cost the leader its lease, even if a crowd of them returns to a slow server."""

import time
from collections.abc import Callable

import pytest

from e2e.support.crew import members_of
from e2e.support.replicas import Closing, seconds_since
from kit.clock import boottime_ns, wait_until
from kit.latency import Latency
from kit.redis_server import Redis
from kit.relay import Relay
from kit.sidecar import Sidecar, leaders_at_most
from kit.violation import has_risen, in_time

pytestmark = pytest.mark.long

REPLICAS = 30
TTL_S = 10
SETTLE_S = 20  # new members make extra exchanges, and may take the store for busy after their first requests
RESUME_S = 18  # of which a grant on an empty server waits 10
WATCH_S = 50
POLL_S = 0.25


def test_work_resumes_and_goes_on_after_an_empty_restart(redis: Redis, relay: Relay, closing: Closing,
                                                         start: Callable[..., Sidecar]) -> None:
    """After the restart, Redis serves one request at a time: 300 ms for the members' records, and 20 ms for others.
    If all members beat at once, a renewal waits behind them for 9 s."""
    exchanges = []
    latency = closing(Latency())

    def weigh(request: bytes) -> int:
        if b"member." not in request:
            return 1
        exchanges.append(request)
        return 15

    def token() -> int:
        """Asks each sidecar, as its application would. If all were asked again after a pause, all would beat."""
        return max(pod.check().token for pod in pods)

    pods = [start(f"pod-{i}", store=relay.url) for i in range(REPLICAS)]
    wait_until(lambda: token() and len(members_of(pods[0])) == REPLICAS, 120, "a leader, and all members", poll=1)
    listed = boottime_ns()
    old = wait_until(lambda: token() * (seconds_since(listed) > SETTLE_S), 60, "a leader", POLL_S)

    redis.kill()
    time.sleep(1)
    relay.weigh = weigh
    relay.throttle(50)
    redis.start()
    restarted = boottime_ns()
    with leaders_at_most(1, pods):
        wait_until(lambda: has_risen(token(), old), RESUME_S, "work resumes", POLL_S)
        new = token()
        print(f"work resumed after {seconds_since(restarted):.1f} s and {len(exchanges)} exchanges of members")
        # Whether a burst meets a renewal is a matter of chance. The usual rate is one exchange in 3 s.
        in_time(len(exchanges) < REPLICAS / 2, f"{len(exchanges)} exchanges of members came before the work resumed")
        while (seconds := seconds_since(restarted)) < WATCH_S:
            latency.expect(0 < token() == new, TTL_S, f"the lease was lost again after {seconds:.0f} s")
            time.sleep(POLL_S)
    assert exchanges, "no request was recognized as a member's"
