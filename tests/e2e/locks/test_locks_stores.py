"""What named locks must do on every store."""

import concurrent.futures
import fcntl
import os

import pytest

from e2e.support.crew import PATIENCE_S, Crew
from e2e.support.faults import requests
from e2e.support.levels import only_main_quick
from e2e.support.replicas import Closing
from kit.builds import NEW, OLD, require
from kit.clock import S, boottime_ns, wait_until
from kit.locker import Locker
from kit.sidecar import LONG
from kit.stores import LeaseStore
from kit.violation import Violation, in_time

pytestmark = pytest.mark.quick

STORES = ["redis", "postgres", "local", "etcd", "kubernetes",
          *(["redlock", "sentinel", "cluster", "kube-apiserver"] * LONG)]
AT_ONCE = ("--mode", "efficiency")


def crew_of(store: str, folder: str, closing: Closing, ttl_s: float) -> Crew:
    crew = Crew(store, folder, closing, ttl_s=ttl_s)
    if isinstance(crew.store, LeaseStore):
        crew.store.server.account()  # the Role of today
    return crew


def count_up(locker: Locker, path: str, rounds: int) -> None:
    for _ in range(rounds):
        grant = locker.lock("counter")
        with open(path, encoding="ascii") as f:
            count, token = map(int, f.read().split() or (0, grant.token))
        if token >= grant.token:
            raise Violation(f"token {grant.token} after {token}, or a write in progress")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"{count + 1} {grant.token}")
        locker.unlock(grant.call)


@pytest.mark.parametrize("store", only_main_quick(STORES))
def test_a_counter_and_a_crash(store: str, folder: str, closing: Closing) -> None:
    """With the default mode, so the new table waits."""
    crew = crew_of(store, folder, closing, ttl_s=5)
    pods = [crew.add(name) for name in "ab"]
    lockers = [closing(Locker(pod.socket_path)) for pod in pods * 2]
    path = os.path.join(folder, "counter")
    with open(path, "w", encoding="ascii") as f:
        f.write("0 0")
    with concurrent.futures.ThreadPoolExecutor(len(lockers)) as pool:
        list(pool.map(lambda locker: count_up(locker, path, 10), lockers))
    with open(path, encoding="ascii") as f:
        assert f.read().split()[0] == "40"

    old = lockers[0].lock("x")
    call = lockers[1].ask("x")
    pods[0].kill9()
    new = lockers[1].granted(call)
    if new.at_ns < lockers[0].deadline_ns or new.token <= old.token:
        raise Violation(f"{new} follows {old}, which was valid until {lockers[0].deadline_ns}")


@pytest.mark.long
@pytest.mark.parametrize("store", [store for store in STORES if store != "local"])
def test_a_slow_store_costs_no_lock(store: str, folder: str, closing: Closing) -> None:
    """Connecting takes longer than a lease."""
    crew = crew_of(store, folder, closing, ttl_s=5)
    assert crew.store
    route = crew.store.route()
    route.slow(crew.ttl_s / 5)
    pod = crew.add("a", *AT_ONCE, route=route)
    token = pod.wait_leader(PATIENCE_S).token
    locker = closing(Locker(pod.socket_path))
    held = locker.granted(locker.ask("held"), PATIENCE_S)
    until_ns = boottime_ns() + 8 * crew.ttl_s * S
    while boottime_ns() < until_ns:
        locker.unlock(locker.lock(f"name {boottime_ns()}").call)
    wait_until(lambda: locker.deadline_ns > boottime_ns(), PATIENCE_S)
    assert not locker.has(held.call, "lost") and pod.check().token == token


@pytest.mark.parametrize("store", only_main_quick(["redis", "postgres", "etcd", "kubernetes"]))
def test_a_silent_store_is_named(store: str, folder: str, closing: Closing) -> None:
    crew = crew_of(store, folder, closing, ttl_s=2)
    assert crew.store
    route = crew.store.route()
    locker = closing(Locker(crew.add("a", *AT_ONCE, route=route).socket_path))
    locker.lock("first")
    route.relays[0].freeze()
    answer = locker.attempt("x")
    assert answer.startswith("failed store-unavailable") and f":{route.relays[0].port}" in answer
    route.relays[0].thaw()


@pytest.mark.full
@pytest.mark.parametrize("version", ["new", "old"])
def test_a_release_on_lock_files_wakes_only_the_next_waiter(version: str, folder: str, closing: Closing) -> None:
    build = OLD if version == "old" else NEW
    require(build)
    crew = crew_of("local", folder, closing, ttl_s=10)
    pods = [crew.add("a", *AT_ONCE), crew.add("b", *AT_ONCE, binary=build.gavel), crew.add("c", *AT_ONCE)]
    holder, waiter, bystander = (closing(Locker(pod.socket_path)) for pod in pods)
    holder.lock("y")
    bystander.ask("y")
    grant, began_ns = holder.lock("x"), boottime_ns()
    for _ in range(20):
        call = waiter.ask("x")
        waiter.lock(f"other {grant.token}")  # by now it is listed
        holder.unlock(grant.call)
        holder, waiter, grant = waiter, holder, waiter.granted(call)
    in_time(boottime_ns() - began_ns < 10 * S, "nobody has waited for a renewal")
    assert version == "old" or requests(pods[2], "locks", "yes") < 10
    # Creating the file wakes the waiter, which can get the lock before the file is deleted.
    wait_until(lambda: not [name for name in os.listdir(folder + "/locks/default") if name.endswith(".wake")],
               PATIENCE_S, "no wake file is left")


@pytest.mark.full
def test_a_slow_writer_of_the_lock_file_gets_time_and_a_stopped_one_is_passed(folder: str, closing: Closing) -> None:
    locker = closing(Locker(crew_of("local", folder, closing, ttl_s=10).add("a", *AT_ONCE).socket_path))
    locker.lock("first")
    place = folder + "/locks/default/named.locks/"
    with open(place + "turn", "rb") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        since_ns = boottime_ns()
        with open(place + "new.stopped", "wb"):
            assert locker.lock("x").at_ns - since_ns > S / 2
        assert not os.path.exists(place + "new.stopped"), "it can't replace the table any more"
        assert os.stat(place + "turn").st_ino != os.fstat(turn.fileno()).st_ino, "it delays nobody any more"
