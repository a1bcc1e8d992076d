"""The stores under test: their servers, how pods connect to them, and operations for faults.py."""

import base64
import os
import random
import shutil
import subprocess
import time

from chaos import cluster_faults  # noqa: F401 (adds its kinds)
from chaos.history import History
from chaos.pods import COMMON, Pod, has_networks, make_common_address
from kit.clock import MS, S, boottime_ns, wait_until
from kit.clockshim import ClockShim
from kit.etcd import PASSWORD, USER, Etcd, encode
from kit.kubernetes import FakeKubernetes, Kubernetes, RealKubernetes, lease_path, lease_rules
from kit.pgbouncer import PgBouncer
from kit.ports import free_port
from kit.postgres_server import Postgres, standby_of
from kit.redis_cluster import LOCKS, LOGIN, RedisCluster, in_groups
from kit.redis_server import Redis
from kit.resp import Resp, RespError
from kit.sentinel import SentinelSetup
from kit.zone import Hosts

POOL_MODES = {"session": {"GAVEL_PG_POOLER": "session"}, "transaction": {"GAVEL_PG_LOCK": "transaction"}}
COMMITS = {"GAVEL_PG_SYNCHRONOUS": "commit"}  # by default, renewals with a short ttl only read


class Testbed:
    """Common parts of all stores."""
    ttl_ms = 1000        # the longest ttl of the current and the previous setting
    min_ttl_ms = 1000
    locks = False        # the run has named locks
    independent = False  # servers are independent, so several may have faults at a time
    shared_network = False  # all pods share one network connection to the servers
    commits_unseen = False  # renewals should commit, but look_for_commits() hasn't seen that yet
    cuts = False         # some rounds cut off or pause a zone
    long_pauses = False  # the run has time for pauses that outlast a failover
    wait_replicas = 0    # of the current setting

    def __init__(self, folder, history, out):
        self.folder, self.history, self.out = folder, history, out
        self.networks = has_networks()
        self.servers = []
        self._mounts = []
        if self.networks:
            make_common_address()

    @property
    def host(self):
        """The address of the servers."""
        return COMMON if self.networks else "127.0.0.1"

    def small_disk(self, path, megabytes):
        """A separate disk that can be filled. Without root, just a folder."""
        os.makedirs(path, exist_ok=True)
        if self.networks:
            subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={megabytes}m,mode=0755", "none",
                            path], check=True)
            self._mounts.append(path)
        return path

    @property
    def disk(self):
        return self._mounts[0] if self._mounts else None

    def targets(self):
        """The servers that faults may affect."""
        return self.servers

    def writable(self, server):
        """The server itself, or the master if only that accepts writes."""
        return server

    def join(self, pod):
        """Connects a new pod to the servers."""

    def env(self, _):
        return {}

    def delete_locks(self) -> None:
        """Deletes the table of named locks."""
        raise NotImplementedError

    def list_locks(self) -> list[str]:
        """The locks in the table, read without gavel. Sessions and claims may stay for another minute."""
        raise NotImplementedError

    def probe(self) -> None:
        """Writes to the store without a relay, if that takes several processes. A busy host delays such a write by
        much more than it delays a timer."""

    def settle(self):
        """Called after all faults of a round. Waits until the store works normally."""

    def look_for_commits(self) -> None:
        """Call this while there is a leader and no fault."""

    def close(self):
        for server in self.servers:
            server.close()
        for path in self._mounts:
            subprocess.run(["umount", "-l", path], check=False)


class RedisLocks(Testbed):
    key = "gavel:{default}:locks"

    def master_of_locks(self) -> Redis:
        return self.writable(self.servers[0])

    def delete_locks(self) -> None:
        assert self.master_of_locks().cli("DEL", self.key) == 1

    def list_locks(self) -> list[str]:
        items = self.master_of_locks().cli("HGETALL", self.key)
        assert items, "there is no table"
        return [f"{field} {text}" for field, text in zip(items[::2], items[1::2]) if field.startswith("l:")]


class Local(Testbed):
    table = "/default/named.locks/table"

    def __init__(self, folder, history, out):
        super().__init__(folder, history, out)
        self.path = self.small_disk(folder + "/locks", 1)

    def url(self, _):
        return "local:" + self.path

    def remove_lock_file(self):
        os.unlink(self.path + "/default/a.lock")

    def delete_locks(self) -> None:
        os.unlink(self.path + self.table)

    def list_locks(self) -> list[str]:
        with open(self.path + self.table, encoding="utf-8") as f:
            _, locks = f.read().removesuffix("\nend\n").split("\n\n", 1)
        return locks.splitlines()


class OneRedis(RedisLocks):

    def __init__(self, folder, history, out):
        super().__init__(folder, history, out)
        self.shim = ClockShim(folder)
        disk = self.small_disk(folder + "/redis", 24)
        self.servers = [Redis(disk, ["--appendonly", "yes", "--appendfsync", "everysec"],
                              env=self.shim.env)]
        self.relays = []

    def join(self, pod):
        first = self.relays[0].port if self.relays and self.networks else 0
        self.relays.append(pod.relay("redis", self.servers[0].port, first))

    def url(self, pod):
        return f"redis://{self.host}:{pod.relays['redis'].port}"

    def shim_of(self, _):
        return self.shim

    def empty(self, server):
        """Restarts the server without its data."""
        server.kill()
        shutil.rmtree(server.folder + "/appendonlydir", ignore_errors=True)
        server.start()


class Redlock(Testbed):
    independent = True
    count = 5
    key = "gavel:{default}:votes"

    def __init__(self, folder, history, out):
        super().__init__(folder, history, out)
        self.shims = [ClockShim(folder) for _ in range(self.count)]
        self.servers = [Redis(f"{folder}/node-{i}", env=shim.env)
                        for i, shim in enumerate(self.shims)]
        # All sidecars must list the same node names, so a node has the same port in all networks.
        self.ports = [free_port() for _ in self.servers]
        self.shared = {}
        self.shared_network = not self.networks

    def join(self, pod):
        for i, server in enumerate(self.servers):
            if self.networks:
                pod.relay(f"node {i}", server.port, self.ports[i])
            elif i in self.shared:
                pod.relays[f"node {i}"] = self.shared[i]
            else:
                self.shared[i] = pod.relay(f"node {i}", server.port, self.ports[i])

    def url(self, _):
        return "redlock:" + ",".join(f"redis://{self.host}:{p}" for p in self.ports)

    def shim_of(self, server):
        return self.shims[self.servers.index(server)]

    def empty(self, server):
        server.kill()
        server.start()

    def delete_locks(self) -> None:
        assert sum(server.cli("DEL", self.key) for server in self.servers) > 0

    def list_locks(self) -> list[str]:
        tables = [server.cli("HGETALL", self.key) for server in self.servers]
        assert any(tables), "there is no table"
        return [f"node {node}: {field} {text}" for node, items in enumerate(tables)
                for field, text in zip(items[::2], items[1::2]) if field.startswith("l:")]


class ThreeZones(Redlock):
    """A node for each pod. With one node broken, both others are needed."""
    count = 3


class Replicated(RedisLocks):
    """Each server and each pod is a host of its own. The servers fail over as soon as gavel's promise allows."""
    first_pod = 8  # its host

    def __init__(self, folder: str, history: History, out: str) -> None:
        super().__init__(folder, history, out)
        self.cuts = self.networks
        self.groups = Hosts.GROUPS if self.networks else ()
        if self.networks:
            self.hosts = Hosts()

    def join(self, pod: Pod) -> None:
        if pod.network:
            self.hosts.add_address(self.first_pod + pod.number, pod.network.there)


class Sentinels(Replicated):
    """Redis with Sentinels. After a failover the killed master returns only as a replica."""

    def __init__(self, folder, history, out):
        super().__init__(folder, history, out)
        self.sentinel_setup = SentinelSetup(folder, host=self.host, groups=self.groups, lines=[
            "sentinel down-after-milliseconds mymaster 5000"])
        self.servers = self.sentinel_setup.sentinels + self.sentinel_setup.servers
        self.cut_off = None  # a master that excuses nothing
        self._single_at = boottime_ns()
        self._double_since = 0

    def env(self, _):
        return self.sentinel_setup.env

    def url(self, _):
        return self.sentinel_setup.url

    def targets(self):
        return self.sentinel_setup.servers

    def _ask(self, question: str) -> list[list[str]]:
        """The reply of each Sentinel that answers."""
        replies = []
        for sentinel in self.sentinel_setup.sentinels:
            try:
                with Resp(sentinel.port, timeout=1) as client:
                    replies.append(client.call("SENTINEL", question, "mymaster"))
            except (OSError, RespError):
                pass  # this Sentinel has a fault itself
        return replies

    def _named(self):
        """The port of the master according to each Sentinel that answers."""
        return [int(port) for _, port in self._ask("GET-MASTER-ADDR-BY-NAME")]

    def wait_failover_ended(self) -> None:
        """A Sentinel names the new master before it has moved the other replicas there. If that master dies in
        between, this Sentinel can keep naming it, although the others choose another one."""
        wait_until(lambda: not any("reconf_slaves" in reply for reply in self._ask("MASTER")), 60,
                   "the last failover has ended")

    def master(self):
        def majority():
            ports = self._named()
            return max(ports, key=ports.count) if len(ports) > 1 else None
        return self.sentinel_setup.server(wait_until(majority, 60, "two Sentinels answer"))

    def writable(self, _):
        return self.master()

    def replicas(self):
        master = self.master()
        return [s for s in self.sentinel_setup.servers if s is not master]

    def wait_failover(self, old, seconds=40):
        """Whether the Sentinels choose another master. If no replica is suitable they do not, and the old
        master must return. They may also disagree for that long, and then its return makes two masters."""
        end = boottime_ns() + seconds * S
        while boottime_ns() < end:
            ports = self._named()
            if len(ports) > 1 and old.port not in ports:
                return True
            time.sleep(0.05)
        return False

    def restart(self, server, master=None):
        """Starts the server without data, as a replica of `master` or as the master itself."""
        users = [x for user, password in (("replica", "rp"), ("sentinel", "sp"), ("gavel", "gp"))
                 for x in ("--user", user, "on", ">" + password, "~*", "&*", "+@all")]
        kept = server.options[:server.options.index("--replicaof")] \
            if "--replicaof" in server.options else server.options
        server.options = kept[:kept.index("--user")] if "--user" in kept else list(kept)
        server.options += users
        if master:
            server.options += ["--replicaof", f"{self.host} {master.port}"]
        server.start()
        if master:
            wait_until(lambda: "master_link_status:up" in server.cli("INFO", "replication"), 60)

    def check_masters(self) -> bool:
        """Returns whether two masters answer now. gavel's promises exclude that time, so it is recorded at its end."""
        masters = 0
        for server in self.sentinel_setup.servers:
            if server is self.cut_off:
                continue
            try:
                with Resp(server.port, timeout=0.2) as client:
                    masters += client.call("ROLE")[0] == "master"
            except (OSError, RespError):
                pass
        now = boottime_ns()
        if masters > 1:
            self._double_since = self._double_since or self._single_at
        elif self._double_since:
            self.history.record("two_masters", self._double_since, now + 2 * self.ttl_ms * MS)
            self._double_since = 0
        else:
            self._single_at = now
        return masters > 1

    def settle(self):
        wait_until(self._agree, 60, "the Sentinels agree on a master that answers")

    def _agree(self):
        ports = self._named()
        if len(ports) < len(self.sentinel_setup.sentinels) or len(set(ports)) != 1:
            return False
        try:
            return self.sentinel_setup.server(ports[0]).cli("ROLE")[0] == "master"
        except (OSError, RespError):
            return False


class Shards(Replicated):
    """Redis Cluster: three masters with a replica each. Each pod's URL names another node."""

    def __init__(self, folder: str, history: History, out: str) -> None:
        super().__init__(folder, history, out)
        self.cluster = RedisCluster(folder, node_timeout_ms=10_000, host=self.host, start=in_groups(self.groups))
        self.servers = self.cluster.nodes

    def env(self, _: Pod) -> dict[str, str]:
        return LOGIN

    def url(self, pod: Pod) -> str:
        return f"redis://{self.host}:{self.servers[2 * pod.number].port}"

    def master(self) -> Redis:
        return self.cluster.owner()

    def writable(self, _: Redis) -> Redis:
        return self.master()

    def subject(self, rng: random.Random) -> str:
        """The election whose slot a fault is to hit, or LOCKS."""
        return rng.choice(("a", LOCKS, LOCKS)) if self.locks else "a"

    def master_of_locks(self) -> Redis:
        return self.cluster.owner(LOCKS)

    def settle(self) -> None:
        self.cluster.wait_whole()


class Standby(Testbed):
    """PostgreSQL with a streaming standby. A replaced primary never returns. The first pod's renewals only read, and
    those of the others commit."""

    has_standby = True
    commits_unseen = True
    pool_mode = None  # of a PgBouncer in front of each server

    def __init__(self, folder, history, out):
        super().__init__(folder, history, out)
        self.made = 0
        self.servers = [Postgres(folder + "/pg-0", ["wal_keep_size=64MB"])]
        if self.has_standby:
            self.servers.append(self._new_standby())
        self.slots = list(self.servers)  # in the order of the URL
        self.pods = []
        self._poolers = {}  # by server

    def _port_for(self, server: Postgres) -> int:
        if not self.pool_mode:
            return server.port
        if server not in self._poolers:
            # By default, PgBouncer leaves a server alone for 15 s after a failed login.
            self._poolers[server] = PgBouncer(server.folder + "-pooler", server, self.pool_mode, 40,
                                              ["server_login_retry = 0.2"])
        return self._poolers[server].port

    def env(self, pod: Pod) -> dict[str, str]:
        return {**POOL_MODES.get(self.pool_mode, {}), **(COMMITS if pod.number > 0 else {})}

    def look_for_commits(self) -> None:
        self.commits_unseen = self.commits_unseen and not self.primary.sees_renewals_commit(2 * self.ttl_ms / 1000)

    def close(self) -> None:
        for pooler in self._poolers.values():
            pooler.close()
        super().close()

    def _new_standby(self):
        self.made += 1
        return standby_of(self.servers[0], f"{self.folder}/pg-{self.made}")

    def join(self, pod):
        for i, server in enumerate(self.slots):
            first = self.pods[0].relays[f"postgres {i}"] if self.pods and self.networks else None
            pod.relay(f"postgres {i}", self._port_for(server), first.port if first else 0)
        self.pods.append(pod)

    def url(self, pod):
        hosts = ",".join(f"{self.host}:{pod.relays[f'postgres {i}'].port}" for i in range(len(self.slots)))
        return f"postgres://app@{hosts}/app"

    def targets(self):
        return self.servers[:1]

    @property
    def primary(self):
        return self.servers[0]

    def delete_locks(self) -> None:
        assert self.primary.psql("DELETE FROM gavel_lock", check=False).returncode == 0

    def list_locks(self) -> list[str]:
        done = self.primary.psql("SELECT items FROM gavel_lock WHERE part > 32 AND items <> '{}'", check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    def wait_recovered(self):
        wait_until(lambda: self.primary.psql("SELECT 1", check=False).returncode == 0, 60,
                   "PostgreSQL has recovered")

    def fail_over(self):
        """Stops the primary for good and promotes the standby."""
        old, new = self.servers
        old.stop("immediate")
        new.promote()
        if self.pool_mode:
            # PgBouncer keeps telling new clients that its server is a standby, so it has to restart.
            for server in old, new:
                self._poolers.pop(server).close()
            self._switch_relays(new)
        self.servers = [new, old]

    def rebuild(self):
        """Replaces the stopped server with a new standby."""
        old = self.servers[1]
        shutil.rmtree(old.folder, ignore_errors=True)
        slot = self.slots.index(old)
        self.servers[1] = self._new_standby()
        self.slots[slot] = self.servers[1]
        self._switch_relays(self.servers[1])

    def _switch_relays(self, server: Postgres) -> None:
        for pod in self.pods:
            pod.relays[f"postgres {self.slots.index(server)}"].switch(self._port_for(server))


class OnePostgres(Standby):
    """Only without a standby can a leader clear a missed deadline, or come back after its lease."""

    has_standby = False


class EtcdCluster(Testbed):
    """Three nodes with a login. For faults they are one server, which chooses among its nodes."""
    key = "gavel/default/a"
    table = {"key": encode("gavel/default/_locks/"), "range_end": encode("gavel/default/_locks0")}

    def __init__(self, folder: str, history: History, out: str) -> None:
        super().__init__(folder, history, out)
        self.etcd = Etcd(folder + "/etcd", nodes=3, auth=True)
        self.servers = [self.etcd]

    def join(self, pod: Pod) -> None:
        for i, port in enumerate(self.etcd.ports):
            pod.relay(f"node {i}", port)

    def url(self, pod: Pod) -> str:
        """Each pod lists another node first."""
        hosts = [f"{self.host}:{relay.port}" for relay in pod.relays.values()]
        return f"etcd://{USER}:{PASSWORD}@" + ",".join(hosts[pod.number:] + hosts[:pod.number])

    def delete_record(self) -> None:
        self.etcd.delete(self.key)

    def empty_record(self) -> None:
        self.etcd.put(self.key, "")

    def delete_locks(self) -> None:
        assert self.etcd.call("kv/deleterange", self.table).get("deleted")

    def list_locks(self) -> list[str]:
        items = [" ".join(base64.b64decode(pair.get(part, "")).decode() for part in ("key", "value"))
                 for pair in self.etcd.call("kv/range", self.table).get("kvs", ())]
        assert items, "there is no table"
        return [item for item in items if item.split("/")[3] in ("lock", "use")]

    def probe(self) -> None:
        self.etcd.put("probe", "")

    def settle(self) -> None:
        self.etcd.start()


class FakeLease(Testbed):
    """An API server with TLS, and a ServiceAccount with only the documented Role."""
    server_class: type[Kubernetes] = FakeKubernetes

    def __init__(self, folder: str, history: History, out: str) -> None:
        super().__init__(folder, history, out)
        self.server_class.names = f"{Kubernetes.names},IP:{COMMON}"
        self.cluster = self.server_class(folder + "/kubernetes")
        self.servers = [self.cluster]
        self.account = self.cluster.account("gavel", lease_rules("a"))

    def join(self, pod: Pod) -> None:
        pod.relay("api", self.cluster.port)

    def env(self, pod: Pod) -> dict[str, str]:
        return {**self.account.env, "KUBERNETES_SERVICE_HOST": self.host,
                "KUBERNETES_SERVICE_PORT": str(pod.relays["api"].port)}

    def url(self, pod: Pod) -> str:
        return "kubernetes"

    def delete_record(self) -> None:
        self.cluster.call("DELETE", lease_path("a"))

    def empty_record(self) -> None:
        self.cluster.call("PATCH", lease_path("a"), {"spec": {"holderIdentity": ""}})

    def delete_locks(self) -> None:
        self.cluster.call("DELETE", lease_path("gavel-locks"))

    def list_locks(self) -> list[str]:
        notes = self.cluster.call("GET", lease_path("gavel-locks"))["metadata"]["annotations"]
        return [f"{key} {text!r}" for key, text in notes.items() if key.startswith("lock.gavel/")]

    def label_record(self, value: str) -> None:
        self.cluster.call("PATCH", lease_path("a"), {"metadata": {"labels": {"chaos": value}}})

    def settle(self) -> None:
        self.cluster.start()


class RealLease(FakeLease):
    server_class = RealKubernetes

    def probe(self) -> None:
        self.cluster.add_pod("probe", {"at": str(boottime_ns())})


TESTBEDS = {"redis": OneRedis, "sentinel": Sentinels, "redlock": Redlock, "postgres": Standby,
            "local": Local, "etcd": EtcdCluster, "kubernetes": FakeLease, "kube-apiserver": RealLease,
            "cluster": Shards}
