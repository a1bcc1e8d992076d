"""Which changes of leader count as planned, for the finding `flapping` and for GavelFlapping."""

from collections.abc import Callable

import pytest

from e2e.monitoring.test_verdict import codes
from e2e.support.crew import PATIENCE_S, Crew, ctl_ok, wait_change
from e2e.support.replicas import Closing
from kit.application import Application
from kit.clock import wait_until
from kit.redis_server import Redis
from kit.sidecar import Sidecar
from kit.violation import in_time

Start = Callable[..., Sidecar]
AT_ONCE = ("--mode", "efficiency", "--page-dir", "off")


def knows_of_a_fault(pod: Sidecar) -> bool:
    return bool(pod.metrics()['gavel_last_unplanned_change_time_seconds{election="a"}'] > 0)


@pytest.mark.parametrize("store", ["redis", "postgres", *(
    pytest.param(store, marks=pytest.mark.long) for store in ("local", "etcd", "kubernetes", "redlock"))])
def test_planned_handovers_are_no_flapping_until_an_application_crashes(store: str, folder: str,
                                                                        closing: Closing) -> None:
    crew = Crew(store, folder, closing, ttl_s=4)
    leader = crew.add("first", "--page-dir", "off")
    leader.wait_leader(PATIENCE_S)
    for number, verb in enumerate(["stop", "resign", "transfer", "pause", "stop", "crash"]):
        successor = crew.add(f"pod-{number}", "--page-dir", "off")
        successor.wait_state("follower", PATIENCE_S)
        if verb == "transfer":
            crew.wait_acquainted()
            ctl_ok(leader, verb, successor.identity)
        elif verb == "pause":
            ctl_ok(leader, verb, "--force")
        elif verb == "resign":
            ctl_ok(leader, verb)
        elif verb == "crash":
            application = closing(Application(leader))
            application.wait_leader()
            application.kill9()
        if verb != "stop":
            successor.wait_leader(PATIENCE_S)
        blamed = knows_of_a_fault(leader)
        assert leader.stop() == 0
        in_time(not leader.event("state", to="unknown") and not leader.event("left-to-lapse"), "it kept its lease")
        assert blamed == (verb == "crash")
        leader = successor
        wait_change(leader, leader.wait_leader(PATIENCE_S).token)
        if verb != "crash":
            assert not knows_of_a_fault(leader) and "flapping" not in codes(leader), verb
    wait_until(lambda: knows_of_a_fault(leader) and "flapping" in codes(leader), PATIENCE_S, poll=0.2)


def test_a_successor_sees_a_crash_without_the_history(start: Start) -> None:
    options = ("--ttl", "2s", "--members", "off", *AT_ONCE)
    leader = start("pod-a", *options)
    leader.wait_leader(PATIENCE_S)
    leader.kill9()
    successor = start("pod-b", *options)
    successor.wait_leader(PATIENCE_S)
    assert knows_of_a_fault(successor)


@pytest.mark.parametrize("options", [(), ("--on-renew-failure", "step-down")])
def test_a_failed_renewal_is_a_fault(options: tuple[str, ...], start: Start, redis: Redis) -> None:
    pod = start("pod-a", "--ttl", "1s", *AT_ONCE, *options)
    pod.wait_leader(PATIENCE_S)
    redis.kill()
    wait_until(lambda: knows_of_a_fault(pod), PATIENCE_S, poll=0.1)
