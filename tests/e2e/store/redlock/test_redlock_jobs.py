"""Jobs on real nodes of Redlock, some of which fail. test_redlock_locks.py has the cases that they share with locks."""

import shutil
from collections.abc import Callable

import pytest

from e2e.store.redlock.test_redlock_locks import AT_ONCE, JOB, PATIENCE_S, url_of
from e2e.support.replicas import Closing
from kit.clock import boottime_ns, wait_until
from kit.locker import Locker
from kit.redis_server import Redis
from kit.sidecar import GAVEL, GAVELCTL, Sidecar, run
from kit.stores import FiveNodes, RedlockStore

CELL = ("gavel:{default/a}:cells", "job.nightly")
TTL_NS = 2_000_000_000


def test_a_full_node_does_not_turn_each_read_into_a_write(folder: str, closing: Closing,
                                                          start: Callable[..., Sidecar]) -> None:
    servers = closing(FiveNodes(folder)).servers
    full, healthy = servers[:2]
    full.cli("CONFIG", "SET", "maxmemory", "1")
    pod = start("pod-a", *AT_ONCE, "--ttl", "2s", store=url_of(servers))
    assert run(GAVELCTL, "job", "--socket", pod.socket_path, *JOB).stdout == "ran\n"

    since_ns = boottime_ns()
    ballots = set()
    for _ in range(20):
        run(GAVELCTL, "jobs", "--socket", pod.socket_path)
        ballots.add(healthy.cli("HGET", *CELL).split()[0])
    assert len(ballots) <= 3 * (2 + (boottime_ns() - since_ns) // TTL_NS)  # a repair has three tries

    full.cli("CONFIG", "SET", "maxmemory", "0")
    wait_until(lambda: " +" in (full.cli("HGET", *CELL) or ""), PATIENCE_S, "the node has the record")


def refuse_writes(server: Redis, error: str) -> tuple[str, str]:
    """Returns the setting that ends it."""
    if error == "MISCONF":
        server.cli("CONFIG", "SET", "save", "3600 1")
        shutil.rmtree(server.folder)
        server.cli("BGSAVE")
        wait_until(lambda: "rdb_last_bgsave_status:err" in server.cli("INFO", "persistence"), PATIENCE_S)
        return "save", ""
    setting = {"OOM": "maxmemory", "NOREPLICAS": "min-replicas-to-write"}[error]
    server.cli("CONFIG", "SET", setting, "1")
    return setting, "0"


def nodes_down(*pods: Sidecar) -> set[float]:
    return {pod.metrics()["gavel_store_nodes_down"] for pod in pods}


@pytest.mark.parametrize("error", ["OOM", "MISCONF", pytest.param("NOREPLICAS", marks=pytest.mark.long)])
def test_a_node_that_refuses_writes_counts_as_down(error: str, folder: str, closing: Closing,
                                                   start: Callable[..., Sidecar]) -> None:
    servers = closing(RedlockStore(folder)).servers
    pods = [start(name, *AT_ONCE, "--ttl", "2s", store=url_of(servers)) for name in ("pod-a", "pod-b")]
    job = (GAVELCTL, "job", "--socket", pods[0].socket_path, "--now", *JOB)
    assert run(*job).stdout == "ran\n"
    cure = refuse_writes(servers[0], error)
    wait_until(lambda: nodes_down(*pods) == {1}, PATIENCE_S, "leader and follower notice it")

    servers[1].cli("DEL", CELL[0])
    assert run(*job).stdout == "ran\n"
    for pod in pods * 3:
        run(GAVELCTL, "jobs", "--socket", pod.socket_path)
        assert nodes_down(pod) == {1}
    servers[0].cli("CONFIG", "SET", *cure)
    wait_until(lambda: nodes_down(*pods) == {0}, PATIENCE_S, "it is back")
    assert servers[0].cli("KEYS", "*probe") == []


def test_without_an_election_only_a_write_shows_that_a_node_is_back(folder: str, closing: Closing,
                                                                    start: Callable[..., Sidecar]) -> None:
    servers = closing(RedlockStore(folder)).servers
    pod = start("pod-a", *AT_ONCE, "--no-election", elections=(), store=url_of(servers))
    locker = closing(Locker(pod.socket_path))
    locker.lock("x")
    cure = refuse_writes(servers[0], "MISCONF")
    locker.lock("y")
    wait_until(lambda: nodes_down(pod) == {1}, PATIENCE_S)
    pod.ask("locks")
    assert nodes_down(pod) == {1}
    servers[0].cli("CONFIG", "SET", *cure)
    locker.lock("z")
    wait_until(lambda: nodes_down(pod) == {0}, PATIENCE_S)


@pytest.mark.long
def test_a_listing_without_a_majority_names_the_missing_nodes(folder: str, closing: Closing) -> None:
    servers = closing(FiveNodes(folder)).servers
    servers[2].freeze()
    for server in servers[3:]:
        server.kill()
    done = run(GAVEL, "jobs", "--store", url_of(servers), "a", timeout=PATIENCE_S)
    missing = done.stderr.partition("missing: ")[2]
    assert done.returncode == 2 and all(f"127.0.0.1:{server.port}/0" in missing for server in servers[2:]), done
