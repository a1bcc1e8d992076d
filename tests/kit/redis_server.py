"""Runs a redis-server on a free port."""

import os

from kit.daemon import Daemon, find_program
from kit.ports import free_port
from kit.resp import Resp, RespError


def redis_binary():
    """redis-server, or redis-check-rdb from Debian's redis-tools, which is the same program."""
    found = find_program("redis-server") or find_program("redis-check-rdb")
    assert found, "redis-server is missing: sh tests/run.sh installs it"
    return found


class Redis(Daemon):
    def __init__(self, folder, options=(), env=None, port=None, group=None):
        self.folder = str(folder)
        self.port = port or free_port()
        self.options = list(options)
        self.env = {**os.environ, **(env or {})}
        os.makedirs(self.folder, exist_ok=True)
        self.unix_path = os.path.join(self.folder, "r.sock")
        super().__init__(self.command(), self.folder + "/redis.log", self.program(), env=self.env, group=group)
        self._wait()

    @property
    def url(self):
        return f"redis://127.0.0.1:{self.port}"

    def program(self) -> str:
        return redis_binary()

    def command(self):
        # argv[0] decides whether the program acts as redis-server or redis-check-rdb.
        return ["redis-server", "--port", str(self.port), "--bind", "127.0.0.1",
                "--unixsocket", self.unix_path, "--dir", self.folder, "--save", "",
                "--appendonly", "no", "--daemonize", "no", *self.options]

    def start(self, wait=True):
        super().start()
        if wait:
            self._wait()

    def _wait(self):
        self.wait_ready(self._answers, 10, poll=0.005)

    def _answers(self):
        try:
            return self.cli("PING") == "PONG"
        except RespError as e:
            return "NOAUTH" in str(e)
        except OSError:
            return False

    def cli(self, *args):
        with Resp(self.port) as resp:
            return resp.call(*args)

    # gavel's keys
    @staticmethod
    def lease_key(election, namespace="default"):
        return "gavel:{%s/%s}:lease" % (namespace, election)

    @staticmethod
    def record_key(election, namespace="default"):
        return "gavel:{%s/%s}:record" % (namespace, election)

    def lease(self, election="a", namespace="default"):
        return self.cli("GET", self.lease_key(election, namespace))

    def record(self, election="a", namespace="default"):
        flat = self.cli("HGETALL", self.record_key(election, namespace))
        return dict(zip(flat[::2], flat[1::2]))
