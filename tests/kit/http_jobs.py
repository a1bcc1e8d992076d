"""Calls jobs over HTTP."""

import socket
from urllib.parse import quote, urlencode

from kit.sidecar import Reply, Sidecar

WAITING_MAX = 1024  # requests
PATIENCE_S = 100


def post(pod: Sidecar, name: str = "mail", once_per: str = "1h", ttl: str = "10m", **more: object) -> Reply:
    query = urlencode({"once_per": once_per, "ttl": ttl, **more})
    return pod.request(f"/v1/jobs/{quote(name, safe='')}?{query}", "POST", timeout=PATIENCE_S)


def delete(pod: Sidecar, run: Reply, **more: object) -> int:
    """`run` is the reply to the POST."""
    query = urlencode({"token": run.json()["token"], **more})
    return int(pod.request(f"/v1/jobs/{quote(run.json()['name'], safe='')}?{query}", "DELETE").status)


def beat(pod: Sidecar, run: Reply, ttl: str) -> int:
    return int(pod.request(beat_path(run, ttl), "POST").status)


def beat_path(run: Reply, ttl: str) -> str:
    return f"/v1/jobs/{quote(run.json()['name'], safe='')}?token={run.json()['token']}&ttl={ttl}"


def verdict(reply: Reply) -> str:
    """Such as "200" or "409 done"."""
    return f"{reply.status} {reply.json().get('code', '')}".strip()


def begin_post(pod: Sidecar, **more: object) -> socket.socket:
    """Sends the default request of post(), and doesn't wait for the reply."""
    connection = socket.create_connection(("127.0.0.1", pod.http_port), PATIENCE_S)
    query = urlencode({"once_per": "1h", "ttl": "10m", **more})
    connection.sendall(f"POST /v1/jobs/mail?{query} HTTP/1.0\r\n\r\n".encode())
    return connection


def fill_up(pod: Sidecar) -> list[socket.socket]:
    """Begins as many calls as may wait. The store must be away."""
    connections = []
    for count in range(1, WAITING_MAX + 1):
        connections.append(begin_post(pod))
        if count % 64 == 0:  # lets the sidecar catch up, because it evicts connections that it hasn't read yet
            pod.request("/")
    return connections
