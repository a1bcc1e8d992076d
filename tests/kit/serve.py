"""python3 -m kit.serve etcd|kubernetes|kube-apiserver

Runs a server for the contract suite; `kubernetes` is the fake. Prints lines `env NAME VALUE`, then `url STORE_URL`
or `skip WHY`. Then answers `ok` to each of these lines, until its input ends:

    freeze, thaw                        stop and continue the server
    disconnect                          close all connections
    damage NAMESPACE ELECTION RECORD    overwrite a job record with a value that is too long
"""

import contextlib
import signal
import sys
import tempfile
from collections.abc import Callable

from kit.etcd import Etcd
from kit.kubernetes import NO_REAL_SERVER, FakeKubernetes, Kubernetes, RealKubernetes, has_real_server, lease_path
from kit.relay import Relay

DAMAGED = "x" * 501
SERVERS: dict[str, Callable[[str], Etcd | Kubernetes]] = {
    "etcd": lambda folder: Etcd(folder, auth=True),
    "kubernetes": lambda folder: FakeKubernetes(folder, any_namespace=True),
    "kube-apiserver": lambda folder: RealKubernetes(folder, any_namespace=True),
}


def serve(server: Etcd | Kubernetes, relay: Relay) -> None:
    def damage(namespace: str, election: str, record: str) -> None:
        if isinstance(server, Etcd):
            server.put(f"gavel/{namespace}/{election}/{record}", DAMAGED)
        else:
            server.apply(lease_path(namespace=namespace), f"gavel-jobs.{election}",
                         {"metadata": {"annotations": {f"gavel/{record}": DAMAGED}}})

    if isinstance(server, Etcd):
        print("url", server.url_for([relay.port]), flush=True)
    else:
        for name, value in {**server.admin().env, "KUBERNETES_SERVICE_PORT": relay.port}.items():
            print("env", name, value)
        print("url", server.url, flush=True)
    commands: dict[str, Callable[..., None]] = {
        "freeze": server.freeze, "thaw": server.thaw, "disconnect": relay.cut, "damage": damage}
    for line in sys.stdin:
        verb, *arguments = line.split()
        commands[verb](*arguments)
        print("ok", flush=True)


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1] not in SERVERS:
        sys.exit(__doc__)
    if sys.argv[1] == "kube-apiserver" and not has_real_server():
        print("skip", NO_REAL_SERVER)
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="gv-") as folder, \
            contextlib.closing(SERVERS[sys.argv[1]](folder)) as server, contextlib.closing(Relay(server.port)) as relay:
        serve(server, relay)


if __name__ == "__main__":
    main()
