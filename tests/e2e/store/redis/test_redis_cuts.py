"""A cut leaves the master, the leader and a lock's holder in one zone, and the other zones promote a replica. With the
default settings, there are never two leaders or two holders, no job runs twice, and work goes on."""

import pytest

from e2e.support.faults import pause
from e2e.support.redis_zones import PATIENCE_S, SETUPS, BehindAddress, InCluster, UnderSentinel
from e2e.support.replicas import Closing
from e2e.support.zone_work import LOCK, Work
from kit.locker import Locker
from kit.netns import can_make_networks
from kit.violation import Violation
from kit.zone import Hosts, PrivateNetwork

PROVIDER_S = 10  # how long it takes to give up a master
REPL_TIMEOUT_S = 12  # after this, a master drops its silent replicas; 60 s by default
PAUSE_S = 25  # longer than that, and than the 15 s after which gavel suspects a pause
WATCH_S = 15  # covers a cluster's node timeout, and the wait for an expired lock


def separable_hosts(closing: Closing) -> Hosts:
    if not can_make_networks():
        pytest.skip("needs root and iproute2")
    closing(PrivateNetwork())
    return Hosts()


def wait_for_takeover(work: Work) -> None:
    work.end_jobs()
    work.sampler.wait_for_leader(0, besides=[work.leader.identity], timeout=PATIENCE_S)
    work.wait_lock_moved()


def cut_off_the_master(setup: str, folder: str, closing: Closing) -> None:
    hosts = separable_hosts(closing)
    zones = SETUPS[setup](folder, closing, Hosts.GROUPS)
    work = Work(zones, folder, closing, hosts.prefix)
    old = zones.servers[0]
    if isinstance(zones, InCluster):
        zones.cluster.wait_worst_moment(old)

    hosts.cut(0)
    if isinstance(zones, BehindAddress):
        zones.address.vanish()
        pause(PROVIDER_S)
        zones.promote()
    zones.wait_replaced(old)
    wait_for_takeover(work)
    assert not work.leader.leads(), "two leaders"

    hosts.heal()
    if isinstance(zones, BehindAddress):
        zones.zone_address.switch(zones.address.backend_port)
    work.check_goes_on()


@pytest.mark.parametrize("setup", ["sentinel", *(
    pytest.param(setup, marks=pytest.mark.long) for setup in ("sentinel-pair", "cluster", "address", "address-pair"))])
def test_the_zone_of_the_master_is_cut_off(setup: str, folder: str, closing: Closing) -> None:
    cut_off_the_master(setup, folder, closing)


def check_old_master_grants_nothing(work: Work, closing: Closing) -> None:
    """Zone 1 holds the lock by now. The sampler watches for a second leader."""
    rival = closing(Locker(work.leader.socket_path))
    call = rival.ask(LOCK)
    pause(WATCH_S)
    if rival.has(call, "locked"):
        raise Violation("a lock has two holders")


@pytest.mark.long
@pytest.mark.parametrize("still_cut", [False, True], ids=["with-its-network", "inside-a-cut"])
def test_the_machine_of_a_cluster_master_resumes(still_cut: bool, folder: str, closing: Closing) -> None:
    """The master drops its replica at once, so no silent replica shows that it may have been replaced.

    With its network, it may hear another master before its successor. The promise excludes that, and a job that was
    waiting at the freeze can then run twice: see sidecar/store/redis/README.md."""
    hosts = separable_hosts(closing)
    zones = InCluster(folder, closing, Hosts.GROUPS)
    old = zones.servers[0]
    old.cli("CONFIG", "SET", "repl-timeout", REPL_TIMEOUT_S)
    work = Work(zones, folder, closing, hosts.prefix)

    old.freeze()
    work.leader.freeze()
    waiting = work.waiting_jobs()
    hosts.cut(0)  # a paused machine also loses its packets
    pause(PAUSE_S)
    zones.wait_replaced(old)
    wait_for_takeover(work)
    if not still_cut:
        hosts.heal()
    work.leader.thaw()
    old.thaw()
    check_old_master_grants_nothing(work, closing)

    hosts.heal()
    work.check_goes_on(may_run_twice=() if still_cut else waiting)


@pytest.mark.long
def test_a_sentinel_freezes_while_pongs_are_on_their_way(folder: str, closing: Closing) -> None:
    """It thaws inside a cut, and takes the pongs and hellos in its sockets for new ones."""
    hosts = separable_hosts(closing)
    zones = UnderSentinel(folder, closing, Hosts.GROUPS)
    work = Work(zones, folder, closing, hosts.prefix)
    inside, *outside = zones.sentinels

    for sentinel in outside:
        sentinel.freeze()
    pause(1.3)  # each Sentinel pings its peers once a second
    inside.freeze()
    for sentinel in outside:
        sentinel.thaw()
    pause(3)  # and sends a hello every 2 s
    hosts.cut(0)
    pause(PAUSE_S)
    zones.wait_replaced(zones.servers[0])
    wait_for_takeover(work)
    inside.thaw()
    check_old_master_grants_nothing(work, closing)

    hosts.heal()
    work.check_goes_on()
