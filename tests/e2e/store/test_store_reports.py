"""What a sidecar reports about its store begins and ends with the facts."""

import datetime
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e.monitoring.test_verdict import codes
from e2e.support.crew import PATIENCE_S, Crew, members_of
from e2e.support.replicas import Closing
from kit.clock import wait_until
from kit.clockshim import ClockShim
from kit.locker import Locker
from kit.ports import free_port
from kit.redis_server import Redis
from kit.sidecar import GAVELCTL, Sidecar, run
from kit.stores import EtcdStore, PostgresStore, RedisStore

Start = Callable[..., Sidecar]
FAST = ("--ttl", "1s", "--mode", "efficiency")
STORES = ["redis", "postgres", "etcd"]


def with_and_without_election(start: Start, url: str, **env: str) -> list[Sidecar]:
    return [start("pod-a", *FAST, store=url, env=env),
            start("pod-b", *FAST, "--no-election", elections=(), store=url, env=env)]


@pytest.mark.parametrize("store", STORES)
def test_no_refused_login_makes_the_store_count_as_up(store: str, folder: str, closing: Closing, start: Start) -> None:
    crew = Crew(store, folder, closing)
    if isinstance(crew.store, RedisStore):
        crew.store.server.cli("CONFIG", "SET", "requirepass", "Jqxz")
    elif isinstance(crew.store, EtcdStore):
        crew.store.server.enable_auth()
    elif isinstance(crew.store, PostgresStore):
        Path(crew.store.server.data, "pg_hba.conf").write_text("host all super all trust\nhost all all all md5\n")
        crew.store.server.stop()
        crew.store.server.start()
    for pod in with_and_without_election(start, crew.route.url.replace("app@", ""),
                                         GAVEL_STORE_USER="app", GAVEL_STORE_PASSWORD="Wxqk"):
        for verb, *rest in [("lock", "-n", "x", "--", "true"), ("locks",), ("jobs",), ("members",)]:
            run(GAVELCTL, verb, "--socket", pod.socket_path, *rest, timeout=PATIENCE_S)
            assert pod.metrics()["gavel_store_up"] == 0, (pod.identity, verb)
        assert "store-unreachable" not in codes(pod)


@pytest.mark.parametrize("store", STORES)
def test_locks_stop_failing_when_the_store_is_back(store: str, folder: str, closing: Closing, start: Start) -> None:
    crew = Crew(store, folder, closing)
    assert isinstance(crew.store, (RedisStore, PostgresStore, EtcdStore))
    pods = with_and_without_election(start, crew.route.url)
    closing(Locker(pods[0].socket_path)).lock("used before")
    crew.store.server.stop()
    for pod in pods:
        closing(Locker(pod.socket_path)).attempt("x")
    time.sleep(1.5)  # their sessions expire
    assert all("locks-failing" in codes(pod) for pod in pods)
    crew.store.server.start()
    for pod in pods:
        wait_until(lambda: "locks-failing" not in codes(pod) and pod.metrics()["gavel_store_up"] == 1, 20,
                   f"{pod.identity} notices", poll=0.1)


def failed_lock_requests(pod: Sidecar) -> float:
    return float(pod.metrics()['gavel_store_requests_total{op="locks",result="unsure"}'])


def test_locks_stop_failing_after_a_stall(folder: str, closing: Closing, start: Start) -> None:
    """After its last failed request, an expired session pauses and then goes idle. The sidecar stalls in that pause."""
    crew = Crew("postgres", folder, closing)
    assert isinstance(crew.store, PostgresStore)
    pod = start("pod-a", "--ttl", "6s", "--mode", "efficiency", "--no-election", elections=(), store=crew.route.url)
    crew.store.server.stop()
    closing(Locker(pod.socket_path)).attempt("x")
    wait_until(lambda: failed_lock_requests(pod) >= 7, PATIENCE_S, "its pauses are long", poll=0.02)
    assert "locks-failing" in codes(pod)
    before = failed_lock_requests(pod)
    pod.freeze()
    time.sleep(6)  # its session expires
    pod.thaw()
    wait_until(lambda: failed_lock_requests(pod) > before, PATIENCE_S, "its last request", poll=0.01)
    pod.freeze()
    crew.store.server.start()
    time.sleep(2.1)  # it would try again after a third of the ttl
    pod.thaw()
    wait_until(lambda: pod.metrics()["gavel_store_up"] == 1 and "locks-failing" not in codes(pod), 20, poll=0.1)


def test_an_idle_sidecar_gives_up_on_a_store_that_stays_down(folder: str, closing: Closing, start: Start) -> None:
    clock = ClockShim(folder)
    pod = start("pod-a", *FAST, "--no-election", elections=(), store=f"redis://127.0.0.1:{free_port()}", env=clock.env)
    closing(Locker(pod.socket_path)).attempt("x")
    time.sleep(1)  # its session expires
    before = failed_lock_requests(pod)
    wait_until(lambda: failed_lock_requests(pod) > before + 1, PATIENCE_S, "it tries again", poll=0.1)
    clock.step(61, 61, 61)

    def is_quiet() -> bool:
        before = failed_lock_requests(pod)
        time.sleep(1)
        return failed_lock_requests(pod) == before
    wait_until(is_quiet, 20)
    assert "locks-failing" not in codes(pod)


def test_a_beat_that_was_not_stored_is_not_the_last_beat(start: Start, redis: Redis) -> None:
    pod = start("pod-a", *FAST)
    wait_until(lambda: members_of(pod)["pod-a"]["last_beat"], PATIENCE_S, poll=0.1)
    redis.kill()
    killed = datetime.datetime.now(datetime.UTC)
    time.sleep(2.5)  # two beats fail
    assert datetime.datetime.fromisoformat(members_of(pod, "members")["pod-a"]["last_beat"]) <= killed
