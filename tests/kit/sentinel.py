"""Runs a Redis master with replicas and Sentinels."""

import os

from kit.clock import wait_until
from kit.redis_server import Redis
from kit.resp import RespError

MASTER = "mymaster"


class Sentinel(Redis):
    """One redis-sentinel, which is redis-server under another name. It rewrites its config file."""

    def __init__(self, folder, watched_port, quorum=1, lines=(), host="127.0.0.1", group=None, port=None):
        self.watched_port = watched_port
        self.host = host
        self.quorum = quorum
        self.lines = lines
        super().__init__(folder, port=port, group=group)

    def _write(self, path):
        with open(path, "w") as f:
            f.write("\n".join([
                f"port {self.port}", "bind " + " ".join(sorted({"127.0.0.1", self.host})),
                f"dir {self.folder}",
                f"sentinel monitor {MASTER} {self.host} {self.watched_port} {self.quorum}",
                f"sentinel down-after-milliseconds {MASTER} 1000",
                f"sentinel failover-timeout {MASTER} 3000", *self.lines, ""]))

    def command(self):
        path = os.path.join(self.folder, "sentinel.conf")
        if not os.path.exists(path):
            self._write(path)
        return ["redis-sentinel", path, "--sentinel"]

    def details(self):
        flat = self.cli("SENTINEL", "MASTER", MASTER)
        return dict(zip(flat[::2], flat[1::2]))

    def master_port(self):
        return int(self.cli("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER)[1])


class SentinelSetup:
    """By default one master, two replicas and three Sentinels with a quorum of two. Replicas,
    Sentinels and sidecars (see `env`) log in as different users, so that each group can be cut off
    from a server separately."""

    env = {"GAVEL_STORE_USER": "gavel", "GAVEL_STORE_PASSWORD": "gp"}

    def __init__(self, folder, replicas=2, sentinels=3, host="127.0.0.1", lines=(), groups=()):
        """`host`: address that the servers use for each other. `lines`: added to each Sentinel's
        config file. The first servers and Sentinels run in the Unix `groups`."""
        group_of = dict(enumerate(groups)).get
        self.host = host
        self.servers = []
        self.sentinels = []
        try:
            for i in range(1 + replicas):
                self._add_server(f"{folder}/redis-{i}", group_of(i))
            for i in range(sentinels):
                self.sentinels.append(Sentinel(
                    f"{folder}/sentinel-{i}", self.servers[0].port, sentinels // 2 + 1,
                    [f"sentinel auth-user {MASTER} sentinel", f"sentinel auth-pass {MASTER} sp",
                     *lines], host, group_of(i)))
            wait_until(lambda: all(self._knows_all(s) for s in self.sentinels), 20,
                       "the Sentinels know each other and the replicas")
        except BaseException:
            self.close()
            raise

    def _add_server(self, folder, group):
        options = ["--repl-diskless-sync-delay", "0", "--masteruser", "replica",
                   "--masterauth", "rp"]
        if self.host != "127.0.0.1":
            options += ["--bind", f"127.0.0.1 {self.host}", "--protected-mode", "no"]
        if self.servers:
            options += ["--replicaof", self.host, str(self.servers[0].port)]
        server = Redis(folder, options, group=group)
        self.servers.append(server)
        self._prepare(server)

    def start_as_replica(self, server: Redis) -> None:
        """Starts a stopped server again, as a replica of the current master."""
        server.options += ["--replicaof", self.host, str(self.master().port)]
        server.start()
        self._prepare(server)

    @staticmethod
    def add_users(server: Redis) -> None:
        for user, password in (("replica", "rp"), ("sentinel", "sp"), ("gavel", "gp")):
            server.cli("ACL", "SETUSER", user, "on", ">" + password, "~*", "&*", "+@all")

    def _prepare(self, server: Redis) -> None:
        self.add_users(server)
        if len(self.servers) > 1:
            wait_until(lambda: "master_link_status:up" in server.cli("INFO", "replication"), 10,
                       "the replica is in step")

    def _knows_all(self, sentinel):
        details = sentinel.details()
        return details["flags"] == "master" \
            and int(details["num-slaves"]) == len(self.servers) - 1 \
            and int(details["num-other-sentinels"]) == len(self.sentinels) - 1

    @property
    def url(self):
        hosts = ",".join(f"{self.host}:{s.port}" for s in self.sentinels)
        return f"redis+sentinel://{hosts}/{MASTER}"

    def server(self, port):
        return next(s for s in self.servers if s.port == port)

    def master(self):
        """The master according to the first Sentinel."""
        return self.server(self.sentinels[0].master_port())

    def replicas(self):
        return [s for s in self.servers if s is not self.master()]

    @staticmethod
    def cut_off(server, *users):
        """Cuts off the users "replica" and "sentinel"."""
        # Without a login they are the default user, for whom the server must not look healthy.
        server.cli("ACL", "SETUSER", "default", "-@all", "+role", "+info", "+get", "+hgetall",
                   "+acl", "+client")
        for user in users:
            server.cli("ACL", "SETUSER", user, "off")
            try:
                server.cli("CLIENT", "KILL", "USER", user)
            except RespError:
                pass  # the user has no connection

    def wait_failover(self, old, timeout=40):
        """Waits until all Sentinels agree on a master other than `old`, and returns it."""
        def moved():
            try:
                ports = {s.master_port() for s in self.sentinels}
            except TimeoutError:
                return None  # the Sentinel is writing its config file to a busy disk
            return ports.pop() if len(ports) == 1 and old.port not in ports else None
        return self.server(wait_until(moved, timeout, "the Sentinels name another master"))

    def close(self):
        for process in self.sentinels + self.servers:
            process.close()
