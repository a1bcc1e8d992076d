"""Runs a Patroni cluster with its etcd and HAProxy, on free ports. Patroni keeps its default times."""

import contextlib
import json
import os
import signal
from pathlib import Path

from kit.clock import wait_until
from kit.daemon import Daemon
from kit.etcd import Etcd
from kit.json_http import UNREACHABLE, Json, connect, request
from kit.pg_wire import PgError, PgWire
from kit.ports import free_port
from kit.postgres_server import chown_to_nobody, postgres_bin, run_as_nobody
from kit.readme import guides, text_of

HAPROXY = "/usr/sbin/haproxy"
PATIENCE_S = 120


def query(port: int, sql: str) -> str | None:
    """Runs one statement as the superuser."""
    with contextlib.closing(PgWire(port, "super", "postgres")) as session:
        return session.ask(sql)


def url_for(*ports: int) -> str:
    return "postgres://app@" + ",".join(f"127.0.0.1:{port}" for port in ports) + "/app"


class Node(Daemon):
    """One Patroni and its PostgreSQL."""

    def __init__(self, folder: str, etcd: Etcd, group: int | None, synchronous: bool) -> None:
        self.name, self.data = os.path.basename(folder), os.path.realpath(folder + "/data")
        self.port, self.api_port = free_port(), free_port()
        os.mkdir(folder)
        Path(folder, "patroni.yml").write_text(json.dumps(self._settings(etcd, synchronous)))
        chown_to_nobody(folder)
        user = run_as_nobody()
        if group is not None:
            user["group"] = group
        super().__init__(["patroni", "patroni.yml"], folder + "/patroni.log", cwd=folder,
                         env={"PATH": os.defpath, "HOME": folder, "LANG": "C.UTF-8"}, **user)

    def _settings(self, etcd: Etcd, synchronous: bool) -> Json:
        api, address = f"127.0.0.1:{self.api_port}", f"127.0.0.1:{self.port}"
        return {
            "scope": "gavel", "name": self.name,
            "etcd3": {"host": f"127.0.0.1:{etcd.port}"},
            "watchdog": {"mode": "off"},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"initdb": ["no-sync", {"auth": "trust"}],
                          "dcs": {"synchronous_mode": synchronous,
                                  "postgresql": {"use_pg_rewind": True, "parameters": {"max_connections": 200}}}},
            "postgresql": {
                "listen": address, "connect_address": address, "bin_dir": postgres_bin(), "data_dir": self.data,
                "authentication": {"superuser": {"username": "super"}, "replication": {"username": "standby"}},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "parameters": {"unix_socket_directories": "", "fsync": "off", "shared_buffers": "16MB"}}}

    def has_role(self, role: str) -> bool:
        """`role`: primary, replica, or sync for the synchronous standby."""
        try:
            return request(connect(self.api_port, None, 2), "GET", "/" + role, None, {})[0] == 200
        except UNREACHABLE:
            return False

    def post(self, path: str, body: Json) -> tuple[int, Json]:
        return request(connect(self.api_port, None, PATIENCE_S), "POST", path, body, {})

    def restart_postgres(self) -> None:
        """Like `patronictl restart`."""
        status, reply = self.post("/restart", {})
        assert status == 200, reply

    def _postgres_pids(self) -> list[int]:
        """Patroni detaches PostgreSQL, so its processes are found by their working directory."""
        pids = []
        for link in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.readlink(link / "cwd") == self.data:
                    pids.append(int(link.name))
        return pids

    def kill(self) -> None:
        """PostgreSQL gets SIGQUIT, because SIGKILL would leave its shared memory behind."""
        super().kill()
        for pid in self._postgres_pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGQUIT)
        wait_until(lambda: not self._postgres_pids(), PATIENCE_S, "PostgreSQL ends")


class Patroni:
    """`nodes[0]` is the first primary. HAProxy listens on `port`. The role `app` owns the database `app`."""

    def __init__(self, folder: str, nodes: int = 2, rise: int = 2, first_group: int | None = None,
                 synchronous: bool = False) -> None:
        """HAProxy checks every 3 s, and uses a new primary after `rise` checks. The first node runs in the Unix
        group `first_group`. If `synchronous`, `nodes[1]` is the first synchronous standby."""
        self.port = free_port()
        self.nodes: list[Node] = []
        self._folder, self._rise, self._synchronous = folder, rise, synchronous
        os.chmod(folder, 0o755)
        with contextlib.ExitStack() as stack:
            etcd = stack.enter_context(contextlib.closing(Etcd(folder + "/etcd")))
            for i in range(nodes):
                self.nodes.append(Node(f"{folder}/db{i}", etcd, first_group if i == 0 else None, synchronous))
                stack.callback(self.nodes[i].close)
                self.nodes[0].wait_ready(lambda: self.nodes[0].has_role("primary"), PATIENCE_S, poll=0.3)
            query(self.nodes[0].port, "CREATE ROLE app LOGIN")
            query(self.nodes[0].port, "CREATE DATABASE app OWNER app")
            self.haproxy = self.start_haproxy(self.port)
            stack.callback(self.haproxy.close)
            self.wait_whole()
            if synchronous:
                self.nodes[1:] = sorted(self.nodes[1:], key=lambda node: not node.has_role("sync"))
            self._stack = stack.pop_all()

    def start_haproxy(self, port: int, group: int | None = None, replaces: Daemon | None = None) -> Daemon:
        """With the guide's configuration and our addresses. `replaces` makes it a reload of that process."""
        (config,) = [block for block in text_of(*guides("replicated-stores")).split("\n\n") if "httpchk" in block]
        config = config.replace(":5000", f"127.0.0.1:{port}").replace("rise 2", f"rise {self._rise}")
        lines = [line for line in config.splitlines() if line.split()[0] != "server"]
        lines += [f"server {node.name} 127.0.0.1:{node.port} check port {node.api_port}" for node in self.nodes]
        path = f"{self._folder}/haproxy-{port}"
        Path(path + ".cfg").write_text("\n".join(lines) + "\n")
        command = [HAPROXY, "-db", "-n", "400", "-f", path + ".cfg"]
        if replaces is not None:
            command += ["-sf", str(replaces.process.pid)]
        return Daemon(command, path + ".log", group=group)

    @property
    def url(self) -> str:
        return url_for(self.port)

    def _is_whole(self) -> bool:
        """HAProxy takes turns among the nodes that it hasn't checked yet, so this connects once for each."""
        streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        standbys = len(self.nodes) - 1
        try:
            return all(query(self.port, streaming) == str(standbys) for _ in self.nodes) \
                and sum(node.has_role("replica") for node in self.nodes) == standbys \
                and any(node.has_role("sync") for node in self.nodes) == self._synchronous
        except (OSError, PgError):
            return False

    def wait_whole(self) -> None:
        wait_until(self._is_whole, PATIENCE_S, "HAProxy leads to a primary with all its standbys", poll=0.5)

    def switch_over(self, old: Node, new: Node) -> None:
        """Like `patronictl switchover`."""
        status, reply = old.post("/switchover", {"leader": old.name, "candidate": new.name})
        assert status in (200, 503), reply  # 503 if Patroni has stopped waiting for the result
        wait_until(lambda: new.has_role("primary"), PATIENCE_S, f"{new.name} is the primary: {reply}", poll=0.3)

    def close(self) -> None:
        self._stack.close()
