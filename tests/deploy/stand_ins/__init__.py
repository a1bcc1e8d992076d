"""Gives a private Docker engine what it would otherwise download: base images, and Debian's packages for builds."""

import ctypes
import re
import select
import socket
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

from deploy import containers
from kit.docker import HOST, Engine
from kit.readme import text_of

PROXY_PORT = 3142


@contextmanager
def apt_proxy(engine: Engine, mirror: str) -> Iterator[None]:
    """The only way out of the engine's network. It passes each connection on to the mirror."""
    url = urlsplit(mirror)

    class Forward(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection((url.hostname, url.port or 80)) as server:
                other = {self.request: server, server: self.request}
                while data := (source := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                    other[source].sendall(data)

    def listen_on_the_node() -> socketserver.ThreadingTCPServer:
        with open(f"{engine.namespaces}/net", "rb") as network:
            assert ctypes.CDLL(None).setns(network.fileno(), 0) == 0
        return socketserver.ThreadingTCPServer((HOST, PROXY_PORT), Forward)

    with ThreadPoolExecutor(1) as thread:  # setns() moves only the thread that calls it
        proxy = thread.submit(listen_on_the_node).result()
    with proxy:
        proxy.daemon_threads = True
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            proxy.shutdown()


@contextmanager
def stand_ins(engine: Engine) -> Iterator[None]:
    """Builds the images on the Debian of prepare.sh. Within the block, other builds can install packages too."""
    files = text_of("docker/Dockerfile", "docker/compose.yaml")
    images = {name: tag for tag, name in re.findall(r"(?:FROM|image:) (docker\.io/\w+/(\w+):\S+)", files)}
    archive = engine.home / "debian.tar"
    subprocess.run(["podman", "push", "-q", images["debian"], f"docker-archive:{archive}:localhost/bare-debian"],
                   env=containers.environment(), check=True)
    engine.sh(f"docker load -i {archive}; rm {archive}")
    with apt_proxy(engine, engine.sh("docker run --rm localhost/bare-debian cat /etc/apt/sources.list").split()[1]):
        for target, tag in images.items():
            engine.sh(f"docker build --build-arg APT_PROXY=http://{HOST}:{PROXY_PORT} --target {target} -t {tag} .",
                      Path(__file__).parent, timeout=1200)
        yield
