"""python3 -m kit.serve redis|cluster|postgres|etcd|kubernetes|kube-apiserver [OPTION...]

Runs a server for a test in C, see served.h. `kubernetes` is the fake, and the options are for Redis or PostgreSQL.
Prints lines `env NAME VALUE`, `port NUMBER` and `socket PATH`, then `url STORE_URL` or `skip WHY`. Then answers `ok`
or `failed` to each of these lines, until its input ends:

    freeze, thaw                        stop and continue the server
    kill, start                         Redis: end the server, and start it again
    sql DATABASE STATEMENTS             PostgreSQL: run them as the superuser
    disconnect                          cluster, etcd, Kubernetes: close all connections
    damage NAMESPACE ELECTION RECORD    the same: overwrite a job record with a value that is too long
    touch NAMESPACE ELECTION            etcd, Kubernetes: give the election's record a new version, and no new contents
    txn JSON                            etcd: send this transaction
"""

import contextlib
import json
import signal
import sys
import tempfile
from collections.abc import Callable

from kit.etcd import Etcd
from kit.kubernetes import NO_REAL_SERVER, FakeKubernetes, Kubernetes, RealKubernetes, has_real_server, lease_path
from kit.postgres_server import Postgres, postgres_bin
from kit.redis_cluster import RedisCluster
from kit.redis_server import Redis, redis_binary
from kit.relay import Relay

DAMAGED = "x" * 501
Server = Redis | RedisCluster | Postgres | Etcd | Kubernetes
SERVERS: dict[str, Callable[[str, list[str]], Server]] = {
    "redis": Redis,
    "cluster": lambda folder, _: RedisCluster(folder),
    "postgres": Postgres,
    "etcd": lambda folder, _: Etcd(folder, auth=True),
    "kubernetes": lambda folder, _: FakeKubernetes(folder, any_namespace=True),
    "kube-apiserver": lambda folder, _: RealKubernetes(folder, any_namespace=True),
}


def serve(server: Server, url: str, **commands: Callable[..., bool | None]) -> None:
    """A command gets the rest of its line, if there is one."""
    commands.update(freeze=server.freeze, thaw=server.thaw)
    print(f"port {server.port}\nurl {url}", flush=True)
    for line in sys.stdin:
        verb, *rest = line.split(maxsplit=1)
        print("failed" if commands[verb](*rest) is False else "ok", flush=True)


def serve_postgres(server: Postgres) -> None:
    def sql(text: str) -> bool:
        database, statements = text.split(maxsplit=1)
        return not server.psql(statements, database=database, check=False).returncode

    serve(server, server.url, sql=sql)


def serve_cluster(cluster: RedisCluster) -> None:
    def damage(text: str) -> None:
        namespace, election, record = text.split()
        cluster.owner(election, namespace).cli("HSET", f"gavel:{{{namespace}/{election}}}:jobs", record, DAMAGED)

    serve(cluster, cluster.nodes[-1].url, damage=damage,
          disconnect=lambda: cluster.each("CLIENT", "KILL", "TYPE", "normal"))


def serve_record(server: Etcd | Kubernetes, relay: Relay) -> None:
    def damage(text: str) -> None:
        namespace, election, record = text.split()
        if isinstance(server, Etcd):
            server.put(f"gavel/{namespace}/{election}/{record}", DAMAGED)
        else:
            server.apply(lease_path(namespace=namespace), f"gavel-jobs.{election}",
                         {"metadata": {"annotations": {f"gavel/{record}": DAMAGED}}})

    def touch(text: str) -> None:
        namespace, election = text.split()
        if isinstance(server, Etcd):
            value = server.get(f"gavel/{namespace}/{election}")
            assert value is not None
            server.put(f"gavel/{namespace}/{election}", value)
        else:
            server.apply(lease_path(namespace=namespace), election, {"metadata": {"labels": {"touched": "yes"}}})

    def txn(text: str) -> bool:
        assert isinstance(server, Etcd)
        status, reply = server.post("kv/txn", json.loads(text))
        if status != 200:
            print("etcd:", reply, file=sys.stderr)
        return status == 200

    if isinstance(server, Etcd):
        url = server.url_for([relay.port])
    else:
        for name, value in {**server.admin().env, "KUBERNETES_SERVICE_PORT": relay.port}.items():
            print("env", name, value)
        url = server.url
    serve(server, url, disconnect=relay.cut, damage=damage, touch=touch, txn=txn)


def assert_installed(name: str) -> None:
    if name in ("redis", "cluster"):
        redis_binary()
    elif name == "postgres":
        postgres_bin()
    elif name == "kube-apiserver":
        assert has_real_server(), NO_REAL_SERVER


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[1] not in SERVERS:
        sys.exit(__doc__)
    name, *options = sys.argv[1:]
    try:
        assert_installed(name)
    except AssertionError as why:
        print("skip", why)
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, \
            contextlib.closing(SERVERS[name](f"{folder}/{name}", options)) as server:
        if isinstance(server, Redis):
            print("socket", server.unix_path)
            serve(server, server.url, kill=server.kill, start=server.start)
        elif isinstance(server, RedisCluster):
            serve_cluster(server)
        elif isinstance(server, Postgres):
            serve_postgres(server)
        else:
            with contextlib.closing(Relay(server.port)) as relay:
                serve_record(server, relay)


if __name__ == "__main__":
    main()
