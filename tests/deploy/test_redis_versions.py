"""The default on a replicated Redis reads what the servers say about each other, which differs between versions."""

import pytest

from deploy.test_newest import prefix_of
from e2e.conftest import closing, closing_things, folder  # noqa: F401
from e2e.store.redis import test_redis_cuts as cuts, test_redis_upkeep as upkeep
from e2e.support.redis_zones import SETUPS
from e2e.support.replicas import Closing
from kit import redis_server

pytestmark = pytest.mark.long
NEWEST = ("redis-server", "valkey-server")
OLDEST = "redis-server=6.2"  # that conda-forge has


@pytest.fixture(autouse=True)
def program(package: str, monkeypatch: pytest.MonkeyPatch) -> None:
    path = str(prefix_of(package) / "bin" / package.partition("=")[0])
    monkeypatch.setattr(redis_server, "redis_binary", lambda: path)


@pytest.mark.parametrize("package", NEWEST)
@pytest.mark.parametrize("setup", ["sentinel", "cluster"])
def test_a_cut(setup: str, folder: str, closing: Closing) -> None:  # noqa: F811
    cuts.cut_off_the_master(setup, folder, closing)


@pytest.mark.parametrize("package", NEWEST)
def test_a_rolling_restart(folder: str, closing: Closing) -> None:  # noqa: F811
    upkeep.restart_each_pod(folder, closing)


@pytest.mark.parametrize("package", [OLDEST])
@pytest.mark.parametrize("setup", ["sentinel", "address"])
def test_a_replica_restarts(setup: str, folder: str, closing: Closing) -> None:  # noqa: F811
    upkeep.play(upkeep.replica_restarts, SETUPS[setup](folder, closing), folder, closing)
