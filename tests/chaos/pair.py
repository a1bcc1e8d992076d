"""A Redis master with one replica behind one name. The harness plays the provider: it promotes the replica and moves
the name. In a cut, it can neither stop the old master nor move the name for the pod beside it.

The name is a port that the firewall redirects. So, as with DNS, only new connections follow it.
"""

import contextlib
import threading
from collections.abc import Iterator

from chaos.faults import kind, stopped
from chaos.history import History
from chaos.pods import Pod
from chaos.schedule import Fault
from chaos.testbeds import TESTBEDS, Replicated
from chaos.zones import ZONES, Zone, follows
from kit.clock import S, boottime_ns, wait_until
from kit.ports import free_port
from kit.redis_server import Redis
from kit.zone import redirect

PROVIDER_S = 10      # how long it takes to give up a master
REPL_TIMEOUT_S = 20  # a master drops a silent replica within most cuts, and not only after 60 s
POLLED_S = 10        # by then each sidecar has polled a store that works
PAIR = ("pair",)


class Pair(Replicated):
    """`servers` is in the order of the hosts."""

    def __init__(self, folder: str, history: History, out: str) -> None:
        super().__init__(folder, history, out)
        self.pods: list[Pod] = []
        self._options = ["--bind", *sorted({"127.0.0.1", self.host}), "--protected-mode", "no",
                         "--repl-diskless-sync-delay", "0", "--repl-timeout", str(REPL_TIMEOUT_S)]
        for host in range(2):
            self.servers.append(Redis(f"{folder}/redis-{host}", self._options,
                                      group=self.groups[host] if self.groups else None))
        self.primary, self.replica = self.servers
        self._name = free_port() if self.networks else self.primary.port
        self.reunite()

    def join(self, pod: Pod) -> None:
        super().join(pod)
        self.pods.append(pod)

    def url(self, _: Pod) -> str:
        return f"redis://{self.host}:{self._name}"

    def master(self) -> Redis:
        return self.primary

    def writable(self, _: Redis) -> Redis:
        return self.primary

    def promote(self, left_behind: Pod | None = None) -> None:
        self.replica.cli("REPLICAOF", "NO", "ONE")
        old = {left_behind.network.there: self.primary.port} if left_behind else {}
        redirect(self._name, {**old, "0.0.0.0/0": self.replica.port})
        self.primary, self.replica = self.replica, self.primary

    def reunite(self) -> None:
        """Afterwards all pods get the same master, and its replica has all of its data."""
        if self.networks:
            redirect(self._name, {"0.0.0.0/0": self.primary.port})
        if self.replica.running:
            self.replica.cli("REPLICAOF", self.host, self.primary.port)
        else:
            self.replica.options = [*self._options, "--replicaof", self.host, str(self.primary.port)]
            self.replica.start()
        wait_until(lambda: follows(self.replica, self.primary), 60, "the replica follows the master")
        offset = self.primary.cli("ROLE")[1]
        wait_until(lambda: any(int(acknowledged) >= max(offset, 1) for *_, acknowledged in self.primary.cli("ROLE")[2]),
                   60, "the replica has caught up")

    def settle(self) -> None:
        """The promise needs the master to know all sidecars. If it never does, the next cut shows that."""
        since_ms, end = int(self.primary.cli("TIME")[0]) * 1000, boottime_ns() + POLLED_S * S
        fields = [f"a {pod.name}" for pod in self.pods]
        wait_until(lambda: boottime_ns() > end or all(
            int(seen or 0) >= since_ms for seen in self.primary.cli("HMGET", "gavel:{default}:sidecars", *fields)),
            2 * POLLED_S, poll=0.1)


@contextlib.contextmanager
def _zone(fault: Fault, of_master: bool) -> Iterator[Zone]:
    pair = fault.testbed
    old = pair.primary
    server = old if of_master else pair.replica
    provider = threading.Timer(PROVIDER_S, pair.promote, [fault.pod] if of_master else [])
    if of_master:
        provider.start()
    yield Zone(pair.servers.index(server), [server], lambda: pair.primary is not old,
               is_needed=not of_master and len(pair.pods) == 2)
    provider.cancel()
    fault.wait(fault.rng.uniform(0, 2))
    pair.reunite()


@kind("master killed and replaced", "server", PAIR, root=PAIR, weight=3)
def _(fault: Fault) -> None:
    fault.testbed.primary.kill()
    fault.wait(fault.seconds)
    fault.testbed.promote()
    fault.testbed.reunite()


@kind("only replica killed", "server", PAIR, weight=2)
def _(fault: Fault) -> None:
    fault.testbed.replica.kill()
    fault.wait(fault.seconds)
    fault.testbed.reunite()


@kind("only replica frozen", "server", PAIR, weight=2)
def _(fault: Fault) -> None:
    stopped(fault, fault.testbed.replica.process)
    fault.testbed.reunite()


TESTBEDS["pair"] = Pair
ZONES["pair"] = _zone
