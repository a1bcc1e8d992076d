"""A single fault shorter than half the ttl never ends leadership. Three leaders with their own
servers are tested at the same time."""

import concurrent.futures
import time

from e2e.support.takeovers import Host
from kit.clock import MS, S, boottime_ns, wait_until
from kit.clockshim import ClockShim
from kit.redis_server import Redis
from kit.relay import Relay
from kit.resp import Resp

TTL_MS = 1500
FAULT_NS = TTL_MS * MS * 45 // 100
RENEWED = 'gavel_last_renewal_timestamp_seconds{election="a"}'


class Leader:
    """A sidecar with its own relay and server."""

    def __init__(self, name, folder, closing, start, observe):
        self.shim = ClockShim(folder)
        self.redis = closing(Redis(f"{folder}/{name}", ["--repl-diskless-sync-delay", "0"],
                                   env=self.shim.env))
        self.relay = closing(Relay(self.redis.port))
        self.sidecar = start(name, "--ttl", f"{TTL_MS}ms", store=self.relay.url,
                             env=self.shim.env if name == "pod-clocks" else None)
        self.key, self.record = self.redis.lease_key("a"), self.redis.record_key("a")
        self.sidecar.wait_leader()
        self.observer = observe([self.sidecar])

    def wait_renewal(self):
        """Waits for the next successful renewal."""
        last = self.sidecar.metrics()[RENEWED]
        wait_until(lambda: self.sidecar.metrics()[RENEWED] != last, 10, "a renewal")

    def survive(self, fault):
        """Starts the fault right after a renewal. If the fault returns an undo function, it lasts
        45% of the ttl. Returns its duration."""
        self.wait_renewal()
        begun = boottime_ns()
        undo = fault(self)
        if undo:
            since = boottime_ns()
            wait_until(lambda: boottime_ns() - since > FAULT_NS)
            undo()
        lasted = boottime_ns() - begun
        self.wait_renewal()
        return lasted


# Each function causes one fault. If it returns a function, that ends the fault.

def close_connections(leader):
    leader.relay.cut()


def freeze_connections(leader):
    leader.relay.freeze()
    return leader.relay.thaw


def freeze_existing_connections_forever(leader):
    leader.relay.freeze_connections()


def delay_replies(leader):
    leader.relay.delay(reply_ms=TTL_MS // 10)
    return leader.relay.delay


def lose_a_renewal_reply(leader):
    before = leader.redis.record()["end"]
    leader.relay.drop_reply_when(lambda: leader.redis.record()["end"] != before)
    wait_until(lambda: leader.relay.dropped, 5)


def refuse_connections(leader):
    port = leader.relay.backend_port
    leader.relay.sever()
    return lambda: leader.relay.switch(port)


def freeze_the_server(leader):
    leader.redis.freeze()
    return leader.redis.thaw


def restart_with_data(leader):
    leader.redis.cli("SAVE")
    leader.redis.kill()
    leader.redis.start()


def flush_scripts(leader):
    leader.redis.cli("SCRIPT", "FLUSH")


def limit_the_clients(leader):
    admin = Resp(leader.redis.port)
    admin.call("CONFIG", "SET", "maxclients", "1")
    admin.call("CLIENT", "KILL", "TYPE", "normal")

    def undo():
        admin.call("CONFIG", "SET", "maxclients", "1000")
        admin.close()
    return undo


def require_a_missing_replica(leader):
    leader.redis.cli("CONFIG", "SET", "min-replicas-to-write", "1")
    return lambda: leader.redis.cli("CONFIG", "SET", "min-replicas-to-write", "0")


def demote_the_master(leader):
    leader.redis.cli("REPLICAOF", "127.0.0.1", "1")
    return lambda: leader.redis.cli("REPLICAOF", "NO", "ONE")


def remove_the_expiry(leader):
    leader.redis.cli("PERSIST", leader.key)


def delete_the_record(leader):
    leader.redis.cli("DEL", leader.record)


def corrupt_the_record(leader):
    leader.redis.cli("DEL", leader.record)
    leader.redis.cli("SET", leader.record, "x")
    return lambda: leader.redis.cli("DEL", leader.record)


def step_all_clocks_back(leader):
    leader.shim.step(-3600)


def speed_up_the_server_clock(leader):
    leader.shim.rate("real", 1.02)
    time.sleep(FAULT_NS / S)
    leader.shim.rate("real", 1)


FAULTS = {
    "pod-network": [close_connections, freeze_connections, delay_replies,
                    refuse_connections, lose_a_renewal_reply,
                    freeze_existing_connections_forever],
    "pod-server": [freeze_the_server, flush_scripts, limit_the_clients,
                   require_a_missing_replica, demote_the_master,
                   restart_with_data],
    "pod-clocks": [remove_the_expiry, delete_the_record, corrupt_the_record,
                   step_all_clocks_back,
                   speed_up_the_server_clock],
}


def test_faults_shorter_than_half_the_ttl(folder, closing, start, observe):
    leaders = {name: Leader(name, folder, closing, start, observe) for name in FAULTS}
    host = closing(Host(TTL_MS))

    def run(name):
        leader = leaders[name]
        for fault in FAULTS[name]:
            leader.sidecar.wait_leader()
            leader.observer.restart()
            lasted = leader.survive(fault)
            if lasted > TTL_MS * MS // 2:  # for example because the server started slowly
                print(f"{fault.__name__} not judged: it lasted for {lasted // MS} ms")
                continue
            host.assert_kept(leader.observer, leader.sidecar, what=fault.__name__)
    with concurrent.futures.ThreadPoolExecutor(len(FAULTS)) as pool:
        list(pool.map(run, FAULTS))
    for leader in leaders.values():
        assert leader.sidecar.process.poll() is None
        leader.observer.check()
