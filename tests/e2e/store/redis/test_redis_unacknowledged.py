"""With --redis-wait-replicas, a promoted replica accepts writes before any replica acknowledges them. Meanwhile the old
master may still have a leader. So what is written in that time must not spare anybody the wait."""

from collections.abc import Callable

import pytest

from e2e.support.replicas import Closing
from kit.application import Application
from kit.clock import MS, S, boottime_ns, wait_until
from kit.redis_server import Redis
from kit.relay import Relay
from kit.resp import Resp
from kit.sampler import Sampler
from kit.sidecar import Sidecar

OPTIONS = ("--ttl", "3s", "--redis-wait-replicas", "1")
TTL_NS = 3 * S


class Group:
    """The master `old` has two replicas. `new` will be promoted, while `voter` stays with `old`."""

    def __init__(self, folder: str, closing: Closing, start: Callable[..., Sidecar]) -> None:
        self._closing, self._start = closing, start
        fast = ["--repl-diskless-sync", "no", "--hz", "100"]
        self.old = closing(Redis(f"{folder}/old", fast))
        self.new, self.voter = (closing(Redis(f"{folder}/{name}", [*fast, "--replicaof", f"127.0.0.1 {self.old.port}"]))
                                for name in ("new", "voter"))
        wait_until(lambda: self.old.cli("INFO", "replication").count("state=online") == 2, 10)

    def pod(self, identity: str, store: Redis | Relay, *options: str) -> Sidecar:
        return self._start(identity, *OPTIONS, *options, store=store.url)

    def promote(self) -> None:
        wait_until(lambda: self.new.record() == self.old.record(), 5)
        self.new.cli("REPLICAOF", "NO", "ONE")

    def wait_for_writes(self, count: int) -> None:
        """Waits until a sidecar has written the record on the new master this many times."""
        for _ in range(count):
            before = self.new.record()
            wait_until(lambda: self.new.record() != before, 10, "a write on the new master")

    def write_and_die(self, writes: int) -> None:
        """A candidate takes the lock on the new master. Each further write is a retry."""
        candidate = self.pod("candidate", self.new)
        wait_until(lambda: (self.new.lease() or "").endswith("candidate"), 10)
        self.wait_for_writes(writes - 1)
        candidate.kill9()

    def move_voter(self) -> None:
        """Returns once the new master gets acknowledgements."""
        self.voter.cli("REPLICAOF", "127.0.0.1", self.new.port)
        with Resp(self.new.port) as resp:
            resp.call("SET", "written", "1")
            wait_until(lambda: resp.call("WAIT", 1, 20) == 1, 10, "an acknowledgement")

    def expect_full_wait(self, leader: Sidecar, watcher: Sidecar) -> None:
        """The watcher sees the new master's record stand still for over a ttl. Then the voter moves, right after the
        old master's leader has renewed, and the watcher's application attaches."""
        sampler = self._closing(Sampler([leader, watcher]))
        watcher.wait_state("follower")
        wait_until(lambda: self.new.lease() is None, 10)
        since = boottime_ns()
        wait_until(lambda: boottime_ns() - since > TTL_NS + 1500 * MS)  # it may poll a second after the last write
        leader.wait_leader()
        before = self.old.record()
        wait_until(lambda: self.old.record() != before, 5, "a renewal on the old master")
        moved = boottime_ns()
        self.move_voter()
        self._closing(Application(watcher))
        taken = sampler.wait_for_leader(moved, besides=(leader.identity,), timeout=20)
        sampler.stop()
        assert taken.receive - moved >= TTL_NS


@pytest.fixture
def group(folder: str, closing: Closing, start: Callable[..., Sidecar]) -> Group:
    return Group(folder, closing, start)


@pytest.mark.parametrize("writes", [1, 3], ids=["acquire", "retries"])
def test_grant_that_nobody_acknowledged_proves_nothing(group: Group, writes: int) -> None:
    leader = group.pod("leader", group.old)
    leader.wait_leader()
    group.promote()
    watcher = group.pod("watcher", group.new, "--require-app")
    group.write_and_die(writes)
    group.expect_full_wait(leader, watcher)


@pytest.mark.parametrize("writes", [1, 2], ids=["renewal", "retries"])
def test_renewal_that_nobody_acknowledged_proves_nothing(group: Group, closing: Closing, writes: int) -> None:
    """The new master has the first leader's key. That leader renews it there, and dies."""
    relay = closing(Relay(group.old.port))
    first = group.pod("first", relay)
    first.wait_leader()
    second = group.pod("second", group.old)
    group.promote()
    watcher = group.pod("watcher", group.new, "--require-app")
    nonce = group.new.record()["nonce"]
    relay.switch(group.new.port)
    group.wait_for_writes(writes)
    first.kill9()
    assert group.new.record()["nonce"] == nonce
    group.expect_full_wait(second, watcher)


def test_clean_mark_of_the_old_master_proves_nothing(group: Group) -> None:
    """The new master has that mark, but not the grant after it. A candidate replaces it there, and dies."""
    first = group.pod("first", group.old)
    first.wait_leader()
    assert first.stop() == 0
    group.promote()
    assert group.new.record()["clean"] == "1"
    leader = group.pod("leader", group.old)
    watcher = group.pod("watcher", group.new, "--require-app")
    group.write_and_die(1)
    group.expect_full_wait(leader, watcher)
