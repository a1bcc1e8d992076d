"""A leader's work hangs in an outage of the store. tests/unit/members/test_member_stuck.c has the rules."""

import contextlib
import time

import pytest

from e2e.support.crew import PATIENCE_S, Crew, members_of
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.sidecar import Sidecar
from kit.violation import in_time

CASES = [("redis", "safe", True), ("postgres", "safe", True), ("redis", "safe", False), *(
    pytest.param(store, mode, True, marks=pytest.mark.long) for store, mode in (
        ("redis", "efficiency"), ("postgres", "efficiency"), ("sentinel", "safe"), ("etcd", "safe"),
        ("kubernetes", "safe")))]


def holds(pod: Sidecar) -> bool:
    return pod.status()["state"] in ("pending", "leader")


@pytest.mark.parametrize("store, mode, other_returns", CASES)
def test_the_stuck_replica_leads_only_if_the_other_stays_away(store: str, mode: str, other_returns: bool, folder: str,
                                                              closing: Closing) -> None:
    crew = Crew(store, folder, closing, ttl_s=3)
    assert crew.store is not None
    routes = {name: crew.store.route() for name in ("stuck", "healthy")}
    for name, route in routes.items():
        pod = crew.add(name, *(["--mode", mode] if mode != "safe" else []), route=route)
        application = closing(contextlib.ExitStack()).enter_context(pod.connection())
        application.sendall(b"attach\ndone 0\n")  # promises to answer each revoke, but never does
        crew.leader()
    stuck, healthy = crew.pods.values()
    crew.wait_acquainted()
    beat = members_of(stuck)["healthy"]["last_beat"]
    wait_until(lambda: members_of(stuck)["healthy"]["last_beat"] != beat, PATIENCE_S, "a beat", poll=0.2)

    for relay in routes["healthy"].relays + routes["stuck"].relays:
        relay.refuse()
    wait_until(lambda: "work-stuck" in stuck.status()["warnings"], PATIENCE_S, poll=0.1)
    time.sleep(crew.ttl_s / 2)  # the outage outlasts the lease in the store
    for relay in routes["stuck"].relays:
        relay.accept_again()
    if other_returns:
        wait_until(lambda: stuck.status()["state"] != "unknown", PATIENCE_S, "it reaches the store", poll=0.1)
        time.sleep(crew.ttl_s / 2)  # five graces
        for relay in routes["healthy"].relays:
            relay.accept_again()
    wait_until(lambda: holds(stuck) or holds(healthy), PATIENCE_S, "a replica takes the lease", poll=0.1)
    in_time(holds(healthy) == other_returns, "the healthy replica wins if it returns")
