"""A new leader logs who led before, and how that lease ended."""

from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.sidecar import Sidecar
from kit.stores import STORES, Route

pytestmark = pytest.mark.quick


@pytest.mark.parametrize("store, after_crash", [
    ("redis", "expired"), ("redlock", "expired"), ("etcd", "expired"), ("kubernetes", "expired"),
    ("postgres", "abandoned"), ("local", "abandoned")])
def test_new_leader_names_the_last_one(start: Callable[..., Sidecar], folder: str, closing: Closing, store: str,
                                       after_crash: str) -> None:
    route = Route(f"local:{folder}/locks") if store == "local" else closing(STORES[store](folder)).route(direct=True)

    def start_pod(identity: str) -> Sidecar:
        return start(identity, "--ttl", "2s", "--valid-for", "100ms", store=route.url, env=route.env)

    def took_over(pod: Sidecar) -> tuple[str, str]:
        event = wait_until(lambda: pod.event("took-over"), 20)[0]
        return event["previous_holder"], event["previous_lease"]

    first = start_pod("pod-a")
    first.wait_leader(20)
    assert not first.event("took-over")
    second = start_pod("pod-b")
    second.wait_state("follower")
    first.stop()
    assert took_over(second) == ("pod-a", "released")
    second.wait_leader()
    third = start_pod("pod-c")
    third.wait_state("follower")
    second.kill9()
    assert took_over(third) == ("pod-b", after_crash)
