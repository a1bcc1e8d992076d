"""Faults that last, for lasting.py. Each leaves the rest of the store healthy, and hits the leader if it can.

A fault is a function that breaks something, and registers the repair with `trial.undo`.
"""

import contextlib
import dataclasses
import random
import subprocess
import time
from collections.abc import Callable
from typing import Any

from chaos.pods import Pod
from kit.clock import wait_until
from kit.redis_server import Redis
from kit.relay import Relay

TTL_S = 2
REPEAT_S = TTL_S  # long enough to reconnect and lead again
ROUND_TRIPS_S = (0.05 * TTL_S, 0.2 * TTL_S, 0.5 * TTL_S, TTL_S)


@dataclasses.dataclass
class Trial:
    """A lasting fault while it is injected."""
    testbed: Any
    pods: list[Pod]
    leader: Pod
    rng: random.Random
    undo: contextlib.ExitStack
    excused: Pod | None = None  # this pod need not get locks or run jobs
    repeat: Callable[[], None] = lambda: None  # called every REPEAT_S

    def relays(self, name: str) -> list[Relay]:
        return [pod.relays[name] for pod in self.pods]

    def busiest_node(self) -> str:
        """The node that the leader uses now. On etcd, an earlier fault may have made it move."""
        seen: list[str] = []
        for name, relay in self.leader.relays.items():
            relay.tap = lambda *_, name=name: seen.append(name)
        time.sleep(TTL_S / 2)
        wait_until(lambda: seen, 60, "the leader sends a request")
        for relay in self.leader.relays.values():
            relay.tap = None
        return max(set(seen), key=seen.count)

    def slow_down(self, name: str) -> None:
        round_trip_s = self.rng.choice(ROUND_TRIPS_S)
        for relay in self.relays(name):
            relay.slow(round_trip_s)
            self.undo.callback(relay.slow, 0)

    def freeze(self, relay: Relay) -> None:
        relay.freeze()
        self.undo.callback(relay.thaw)

    def fill(self, server: Redis) -> None:
        server.cli("CONFIG", "SET", "maxmemory", 1)
        self.undo.callback(server.cli, "CONFIG", "SET", "maxmemory", 0)


def reset_leader(trial: Trial) -> None:
    def reset() -> None:
        for relay in trial.leader.relays.values():
            relay.cut()
    trial.excused, trial.repeat = trial.leader, reset


def slow_node(trial: Trial) -> None:
    trial.slow_down(trial.busiest_node())


# Redlock.
def full_node(trial: Trial) -> None:
    """Another node restarts with its data, and is healthy again at once."""
    full, other = trial.rng.sample(trial.testbed.servers, 2)
    trial.fill(full)
    other.cli("SAVE")
    other.kill()
    other.start()


def cut_zones(trial: Trial) -> None:
    """Each zone has a pod and a node. The other zone's node misses the release of the leader's lock, so the pod there
    has no majority for it."""
    other = trial.excused = trial.pods[trial.leader.number - 1]
    trial.freeze(trial.leader.relays[f"node {other.number}"])
    trial.freeze(other.relays[f"node {trial.leader.number}"])


# PostgreSQL.
def standby_first(trial: Trial) -> None:
    """The servers swap their addresses, as after a switchover."""
    ports = [server.port for server in trial.testbed.slots]
    for slot in (0, 1):
        for relay in trial.relays(f"postgres {slot}"):
            relay.switch(ports[1 - slot])
            trial.undo.callback(relay.switch, ports[slot])


def slow_standby_first(trial: Trial) -> None:
    trial.slow_down("postgres 0")
    standby_first(trial)


def cut_from_primary(trial: Trial) -> None:
    trial.excused = trial.leader
    trial.freeze(trial.leader.relays["postgres 0"])


# Sentinel, which has no relays.
def full_master_replaced(trial: Trial) -> None:
    """Sentinels don't replace a full master by themselves. Nor can they demote it while it is full."""
    old = trial.testbed.master()
    trial.undo.callback(wait_until, lambda: old.cli("ROLE")[0] == "slave", 60, "the old master is a replica")
    trial.fill(old)
    trial.testbed.sentinel_setup.sentinels[0].cli("SENTINEL", "FAILOVER", "mymaster")


def slow_sentinel_and_replica(trial: Trial) -> None:
    servers = trial.testbed.sentinel_setup.sentinels[0], trial.testbed.replicas()[0]

    def run_briefly() -> None:
        for server in servers:
            server.thaw()
            time.sleep(0.02)
            server.freeze()
    trial.repeat = run_briefly
    for server in servers:
        trial.undo.callback(server.thaw)
    trial.testbed.master().cli("CLIENT", "KILL", "USER", "gavel")  # so that they ask for the master again


def cut_from_master(trial: Trial) -> None:
    rule = ["ipproto", "tcp", "dport", str(trial.testbed.master().port), "blackhole"]
    command = ["ip", "-n", trial.leader.network.name, "rule"]
    subprocess.run([*command, "add", *rule], check=True)
    trial.undo.callback(subprocess.run, [*command, "del", *rule], check=True)
    trial.excused = trial.leader


def reset_by_servers(trial: Trial) -> None:
    def reset() -> None:
        for server in trial.testbed.servers:
            for field in server.cli("CLIENT", "LIST").split():
                if field.startswith(f"addr={trial.leader.network.there}:"):
                    server.cli("CLIENT", "KILL", "ADDR", field.removeprefix("addr="))
    trial.excused, trial.repeat = trial.leader, reset


# etcd.
def refuse_write(_: str, data: bytes) -> bytes:
    """Sends a write to an unknown path, and replaces the reply with that of a member that has fallen behind."""
    if data.startswith(b"HTTP/1.1 404"):
        body = b'{"code":8,"message":"etcdserver: too many requests"}'
        return b"HTTP/1.1 429 Too Many Requests\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    if b"request_put" in data:
        return data.replace(b"/v3/kv/txn", b"/v3/kv/off")
    return data


def refusing_member(trial: Trial) -> None:
    for relay in trial.relays(trial.busiest_node()):
        relay.edit = refuse_write
        trial.undo.callback(setattr, relay, "edit", None)


def cut_from_member(trial: Trial) -> None:
    trial.freeze(trial.leader.relays[trial.busiest_node()])


@dataclasses.dataclass(frozen=True)
class Lasting:
    name: str
    inject: Callable[[Trial], None]
    keeps_leader: bool = False  # not even a takeover is allowed
    root: bool = False          # it needs separate networks


REFUSES, SLOW, CUT, RESETS = "node that refuses writes", "slow node", "cut link", "replica that is reset repeatedly"
LASTING = {
    "redlock": (Lasting(SLOW, slow_node, keeps_leader=True), Lasting(CUT, cut_zones, keeps_leader=True, root=True),
                Lasting(RESETS, reset_leader, root=True), Lasting(REFUSES, full_node)),
    "postgres": (Lasting(RESETS, reset_leader), Lasting(CUT, cut_from_primary), Lasting(REFUSES, standby_first),
                 Lasting(SLOW, slow_standby_first)),
    "sentinel": (Lasting(SLOW, slow_sentinel_and_replica), Lasting(CUT, cut_from_master, root=True),
                 Lasting(RESETS, reset_by_servers, root=True), Lasting(REFUSES, full_master_replaced)),
    "etcd": (Lasting(REFUSES, refusing_member), Lasting(SLOW, slow_node), Lasting(CUT, cut_from_member),
             Lasting(RESETS, reset_leader))}
