"""A cut leaves the master, the leader and a lock's holder in one zone, and the other zones promote a replica. With the
default settings, there are never two leaders or two holders, no job runs twice, and work goes on."""

import pytest

from e2e.support.faults import pause
from e2e.support.redis_zones import PATIENCE_S, SETUPS, BehindAddress, InCluster
from e2e.support.replicas import Closing
from e2e.support.zone_work import Work
from kit.netns import can_make_networks
from kit.zone import Hosts, PrivateNetwork

PROVIDER_S = 10  # how long it takes to give up a master


def cut_off_the_master(setup: str, folder: str, closing: Closing) -> None:
    if not can_make_networks():
        pytest.skip("needs root and iproute2")
    closing(PrivateNetwork())
    hosts = Hosts()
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
    work.end_jobs()
    work.sampler.wait_for_leader(0, besides=[work.leader.identity], timeout=PATIENCE_S)
    work.wait_lock_moved()
    assert not work.leader.leads(), "two leaders"

    hosts.heal()
    if isinstance(zones, BehindAddress):
        zones.zone_address.switch(zones.address.backend_port)
    work.check_goes_on()


@pytest.mark.parametrize("setup", ["sentinel", *(
    pytest.param(setup, marks=pytest.mark.long) for setup in ("sentinel-pair", "cluster", "address"))])
def test_the_zone_of_the_master_is_cut_off(setup: str, folder: str, closing: Closing) -> None:
    cut_off_the_master(setup, folder, closing)
