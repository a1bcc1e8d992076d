"""The kinds of faults. Each one undoes its changes at the end, or calls `fault.no_effect()` if there was
nothing to affect. Faults stay within the conditions of gavel's promises:

- A round has either clock steps or data loss on servers, never both. Tokens rise only while the store keeps
  the record, or its clock is not behind the last token. On etcd and Kubernetes the sidecars' clocks count, so
  these step forward by a few seconds at most. So they do with named locks in local files.
- A backup is restored only after the store was down for a ttl.
- A replaced master returns as a replica, because two masters are not covered. See wait_failover() for an exception.
  zone_cuts.py has the two masters that are covered.
"""

import contextlib
import dataclasses
import os
import signal
import time
import typing

from kit.clock import S, boottime_ns
from kit.json_http import UNREACHABLE
from kit.relay import REPLY, REQUEST
from kit.resp import RespError

if typing.TYPE_CHECKING:
    from chaos.schedule import Fault

LEASES = ("kubernetes", "kube-apiserver")
CAS = ("etcd", *LEASES)
RELAYED = ("redis", "redlock", "postgres", *CAS)
UNRELAYED = ("sentinel", "cluster", "pair")  # pods connect to the servers themselves
NETWORKED = (*UNRELAYED, *RELAYED)
EVERYWHERE = ("local", *NETWORKED)
NOT_DONE = (AssertionError, *UNREACHABLE)  # the record is missing, or the server has not recovered yet


@dataclasses.dataclass(frozen=True)
class Kind:
    name: str
    on: str             # the target; only one fault at a time affects it
    stores: tuple
    inject: typing.Callable
    root: tuple = ()    # the stores for which it needs separate networks or disks
    scenario: str = ""  # "clock" or "amnesia"; a round has only one of them
    weight: float = 1.0
    locks: bool = False  # only in runs with named locks
    also: tuple = ()    # further targets in the pod, which no other fault may affect meanwhile


KINDS = {}


def kind(name, on, stores=EVERYWHERE, **more):
    def add(inject):
        KINDS[name] = Kind(name, on, stores, inject, **more)
        return inject
    return add


def of_store(store, root, locks=False):
    return [k for k in KINDS.values()
            if store in k.stores and (root or store not in k.root) and (locks or not k.locks)]


@contextlib.contextmanager
def _no_effect_if(fault, *errors):
    try:
        yield
    except errors:
        fault.no_effect()


def stopped(fault, process):
    with _no_effect_if(fault, ProcessLookupError):
        process.send_signal(signal.SIGSTOP)
    try:
        fault.wait(fault.seconds)
    finally:
        process.send_signal(signal.SIGCONT)


def _throttled(fault, stop, go):
    """The process runs for only a part of each period, as with a CPU limit."""
    period = fault.rng.choice((0.02, 0.1, 0.3))
    share = fault.rng.uniform(0.1, 0.6)
    end = boottime_ns() + int(fault.seconds * S)
    while boottime_ns() < end and not fault.cancelled():
        stop()
        try:
            fault.wait(period * (1 - share))
        finally:
            go()
        fault.wait(period * share)


# Sidecars.
@kind("sidecar frozen", "sidecar", weight=2)
def _(fault):
    stopped(fault, fault.pod.sidecar.process)


@kind("sidecar throttled", "sidecar")
def _(fault):
    _throttled(fault, fault.pod.sidecar.freeze, fault.pod.sidecar.thaw)


@kind("sidecar killed", "sidecar", weight=2)
def _(fault):
    fault.pod.sidecar.kill9()
    fault.pod.sidecar.wait()
    fault.wait(fault.seconds)
    fault.pod.start_sidecar()


@kind("sidecar drained", "sidecar")
def _(fault):
    fault.pod.sidecar.terminate()
    fault.pod.wait_clean_exit(fault.rounds.history)
    fault.wait(fault.seconds / 2)
    fault.pod.start_sidecar()


@kind("leadership resigned", "sidecar")
def _(fault):
    with _no_effect_if(fault, OSError), fault.pod.sidecar.connection(timeout=5) as s:
        s.sendall(b"resign\n")
        with contextlib.suppress(TimeoutError):  # the sidecar may still be draining
            if s.recv(512) != b"ok\n":
                fault.no_effect()


def _clock_stepped(fault: "Fault", seconds: float) -> None:
    fault.pod.shim.step(seconds)
    try:
        fault.wait(fault.seconds)
    finally:
        fault.pod.shim.step(0)


@kind("wall clock steps", "clock", tuple(store for store in EVERYWHERE if store not in CAS))
def _(fault):
    seconds = fault.rng.choice((-1, 1)) * fault.rng.choice((0.3, 1, 5, 60, 3600))
    _clock_stepped(fault, min(seconds, 5) if fault.testbed.locks and not fault.testbed.servers else seconds)


@kind("wall clock of tokens steps", "clock", CAS, scenario="clock", weight=2)
def _(fault: "Fault") -> None:
    _clock_stepped(fault, fault.rng.choice((-3600, -60, -5, -1, 0.3, 1, 3, 3)))


# Applications.
@kind("application frozen", "application", weight=2)
def _(fault):
    stopped(fault, fault.pod.app.process)


@kind("application throttled", "application", weight=0.5)
def _(fault):
    process = fault.pod.app.process
    _throttled(fault, lambda: process.send_signal(signal.SIGSTOP),
               lambda: process.send_signal(signal.SIGCONT))


@kind("application killed", "application")
def _(fault):
    fault.pod.app.kill()
    fault.wait(fault.seconds / 2)
    fault.pod.start_app()


@kind("application resigns", "application", weight=0.5)
def _(fault):
    since = boottime_ns()
    fault.pod.app.send("resign")
    while not fault.resigned(since):
        if boottime_ns() > since + 2 * S or fault.cancelled():
            fault.no_effect()  # the application is not attached
            return
        fault.wait(0.02)


# The network between sidecars and servers.
def _cut(fault, interfaces, directions):
    network = fault.pod.network
    if network:
        network.drop_packets(interfaces)
    else:
        for relay in fault.pod.relays.values():
            relay.freeze(directions)
    try:
        fault.wait(fault.seconds)
    finally:
        if network:
            network.restore(interfaces)
        else:
            for relay in fault.pod.relays.values():
                relay.freeze(())


@kind("cut off", "link", NETWORKED, root=UNRELAYED, weight=2)
def _(fault):
    _cut(fault, ("in", "out"), (REQUEST, REPLY))


@kind("cut off, requests only", "link", NETWORKED, root=UNRELAYED)
def _(fault):
    _cut(fault, ("out",), (REQUEST,))


@kind("cut off, replies only", "link", NETWORKED, root=UNRELAYED)
def _(fault):
    _cut(fault, ("in",), (REPLY,))


def _some_relays(fault):
    relays = list(fault.pod.relays.values())
    return fault.rng.sample(relays, fault.rng.randint(1, len(relays)))


@kind("delayed", "relay", RELAYED)
def _(fault):
    relays = _some_relays(fault)
    delay_max = fault.testbed.ttl_ms * 0.8
    for relay in relays:
        relay.delay(fault.rng.random() ** 2 * delay_max, fault.rng.random() ** 2 * delay_max)
    fault.wait(fault.seconds)
    for relay in relays:
        relay.delay()


@kind("lossy", "relay", RELAYED)
def _(fault):
    relays = _some_relays(fault)
    for relay in relays:
        relay.drop_data(fault.rng.choice((5, 20, 50)))
    fault.wait(fault.seconds)
    for relay in relays:
        relay.drop_data(0)


@kind("half-open", "relay", RELAYED)
def _(fault):
    """Existing connections go silent, but new ones work."""
    relays = _some_relays(fault)
    if not sum([relay.freeze_connections() for relay in relays]):
        fault.no_effect()
    fault.wait(fault.seconds)
    for relay in relays:
        relay.thaw_connections()


@kind("refused", "relay", RELAYED)
def _(fault):
    relays = _some_relays(fault)
    for relay in relays:
        relay.refuse()
    fault.wait(fault.seconds)
    for relay in relays:
        relay.accept_again()


# Servers: Redis.
@kind("server frozen", "server", RELAYED)
def _(fault):
    server = fault.server
    server.freeze()
    try:
        fault.wait(fault.seconds)
    finally:
        server.thaw()


@kind("server throttled", "server", RELAYED)
def _(fault):
    _throttled(fault, fault.server.freeze, fault.server.thaw)


@kind("server killed", "server", ("redis",), weight=2)
def _(fault):
    fault.server.kill()
    fault.wait(fault.seconds / 2)
    fault.server.start()


@kind("server emptied", "server", ("redis", "redlock"), scenario="amnesia", weight=2)
def _(fault):
    fault.testbed.empty(fault.server)


@kind("all keys gone", "server", ("redis", "redlock"), scenario="amnesia")
def _(fault):
    with _no_effect_if(fault, RespError, OSError):
        fault.server.cli("FLUSHALL")


@kind("lease gone", "server", ("redis", "redlock", *UNRELAYED))
def _(fault):
    server = fault.testbed.writable(fault.server)
    with _no_effect_if(fault, RespError, OSError):
        if server.cli("DEL", server.lease_key("a")) != 1:
            fault.no_effect()


@kind("connections killed", "server", ("redis", "redlock", *UNRELAYED))
def _(fault):
    server = fault.testbed.writable(fault.server)
    with _no_effect_if(fault, RespError, OSError):
        if not sum(server.cli("CLIENT", "KILL", "TYPE", t) for t in ("normal", "pubsub")):
            fault.no_effect()


@kind("server's clock steps", "server", ("redis", "redlock"), scenario="clock", weight=2)
def _(fault):
    fault.testbed.shim_of(fault.server).step(fault.rng.choice((-1, 1)) * fault.rng.choice((0.2, 1, 3)))
    try:
        fault.wait(fault.seconds)
    finally:
        fault.testbed.shim_of(fault.server).step(0)


# Named locks.
@kind("table of locks gone", "server", EVERYWHERE, scenario="amnesia", locks=True)
def _(fault: "Fault") -> None:
    with _no_effect_if(fault, *NOT_DONE, RespError, OSError):
        fault.testbed.delete_locks()


# Disks.
@kind("disk full", "disk", ("local",), root=("local",))
@kind("server's disk full", "server", ("redis",), root=("redis",))
def _(fault):
    path = fault.testbed.disk + "/filler"
    try:
        with _no_effect_if(fault, OSError), open(path, "wb", buffering=0) as f:
            for size in (1 << 16, 1 << 9, 1):
                with contextlib.suppress(OSError):
                    while f.write(bytes(size)) > 0:
                        pass
        fault.wait(fault.seconds)
    finally:
        os.unlink(path)


@kind("lock file gone", "disk", ("local",))
def _(fault):
    with _no_effect_if(fault, FileNotFoundError):
        fault.testbed.remove_lock_file()


# Sentinel.
@kind("master killed", "server", ("sentinel",), weight=3)
def _(fault):
    fault.testbed.wait_failover_ended()
    old = fault.testbed.master()
    old.kill()
    failed_over = fault.testbed.wait_failover(old)
    fault.wait(fault.seconds / 2)
    fault.testbed.restart(old, fault.testbed.master() if failed_over else None)


@kind("replica killed", "server", ("sentinel",))
def _(fault):
    replica = fault.rng.choice(fault.testbed.replicas())
    replica.kill()
    fault.wait(fault.seconds)
    fault.testbed.restart(replica, fault.testbed.master())


@kind("replica frozen", "server", ("sentinel",))
def _(fault):
    stopped(fault, fault.rng.choice(fault.testbed.replicas()).process)


@kind("sentinel killed", "sentinel", ("sentinel",))
def _(fault):
    sentinel = fault.rng.choice(fault.testbed.sentinel_setup.sentinels)
    sentinel.kill()
    fault.wait(fault.seconds)
    sentinel.start()


@kind("sentinel frozen", "sentinel", ("sentinel",))
def _(fault):
    stopped(fault, fault.rng.choice(fault.testbed.sentinel_setup.sentinels).process)


# PostgreSQL.
@kind("server restarted", "server", ("postgres",), weight=2)
def _(fault):
    server = fault.testbed.primary
    server.stop(fault.rng.choice(("fast", "immediate")))
    fault.wait(fault.seconds / 2)
    server.start()


def _lock_holder(fault):
    """The process id of the backend that holds the lock, as a list; empty if there is none."""
    pids = fault.testbed.primary.locks()[:1]
    if not pids:
        fault.no_effect()
    return pids


@kind("backend killed", "server", ("postgres",))
def _(fault):
    """PostgreSQL then ends all sessions and recovers."""
    for pid in _lock_holder(fault):
        with _no_effect_if(fault, ProcessLookupError):  # another fault may have killed it already
            os.kill(pid, signal.SIGKILL)
    fault.testbed.wait_recovered()


@kind("session ended", "server", ("postgres",))
def _(fault):
    for pid in _lock_holder(fault):
        fault.testbed.primary.terminate_backend(pid)


@kind("standby frozen", "server", ("postgres",), weight=0.5)
def _(fault):
    if not fault.testbed.has_standby:
        fault.no_effect()
        return
    standby = fault.testbed.servers[1]
    standby.freeze()
    try:
        fault.wait(fault.seconds)
    finally:
        standby.thaw()


@kind("commits hang", "server", ("postgres",), weight=2)
def _(fault: "Fault") -> None:
    """They wait for a standby that doesn't exist. Reads go on."""
    server = fault.testbed.primary
    server.sql("ALTER SYSTEM SET synchronous_standby_names = 'missing'")
    server.sql("SELECT pg_reload_conf()")
    try:
        fault.wait(fault.seconds)
    finally:
        server.sql("ALTER SYSTEM RESET synchronous_standby_names")
        server.sql("SELECT pg_reload_conf()")


@kind("standby promoted", "server", ("postgres",), weight=2)
def _(fault):
    if not fault.testbed.has_standby:
        fault.no_effect()
        return
    fault.testbed.fail_over()
    fault.wait(fault.seconds / 2)
    fault.testbed.rebuild()


# etcd and Kubernetes.
@kind("record deleted", "server", CAS, scenario="amnesia", weight=2)
def _(fault: "Fault") -> None:
    with _no_effect_if(fault, *NOT_DONE):
        fault.testbed.delete_record()


@kind("record emptied", "server", CAS, scenario="amnesia", weight=2)
def _(fault: "Fault") -> None:
    with _no_effect_if(fault, *NOT_DONE):
        fault.testbed.empty_record()


@kind("nodes killed", "server", ("etcd",), weight=2)
def _(fault: "Fault") -> None:
    for node in fault.rng.sample(fault.server.nodes, fault.rng.choice((1, 1, 2, 3))):
        node.kill()
    fault.wait(fault.seconds)
    fault.server.start()


@kind("nodes frozen", "server", ("etcd",), weight=2)
def _(fault: "Fault") -> None:
    for node in fault.rng.sample(fault.server.nodes, fault.rng.choice((1, 1, 2))):
        node.freeze()
    fault.wait(fault.seconds)
    fault.server.thaw()


@kind("backup restored", "server", ("etcd",), scenario="amnesia")
def _(fault: "Fault") -> None:
    try:
        fault.server.snapshot()
    except NOT_DONE:
        fault.no_effect()
        return
    fault.wait(fault.seconds)
    fault.server.stop()
    time.sleep(fault.testbed.ttl_ms / 1000)  # also if the run is ending
    fault.server.restore(fault.rng.choice(("etcd-cluster", "another")))


@kind("API server killed", "server", LEASES)
def _(fault: "Fault") -> None:
    fault.server.stop()
    fault.wait(fault.seconds / 2)
    fault.server.start()


@kind("API server's etcd frozen", "server", ("kube-apiserver",))
def _(fault: "Fault") -> None:
    stopped(fault, fault.server.etcd.nodes[0].process)


@kind("API server misbehaves", "server", ("kubernetes",), weight=3)
def _(fault: "Fault") -> None:
    scripted = fault.server.fault(**fault.rng.choice((
        {"status": 429, "headers": {"Retry-After": "1"}},
        {"verb": "patch", "status": 500},
        {"verb": "patch", "status": 504, "applied": True},
        {"verb": "patch", "hang_up": True, "applied": True},
        {"verb": "patch", "request_delay_s": fault.seconds},
        {"verb": "watch", "silent": True})))
    if scripted.silent:
        fault.server.disconnect()  # it only affects new watches
    fault.wait(fault.seconds)
    fault.server.heal()
    if not scripted.hits:
        fault.no_effect()


@kind("Lease labelled", "server", LEASES)
def _(fault: "Fault") -> None:
    with _no_effect_if(fault, *NOT_DONE):
        for _ in range(5):
            fault.testbed.label_record(str(boottime_ns()))
            fault.wait(fault.seconds / 5)
