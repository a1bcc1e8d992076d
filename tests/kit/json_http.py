"""JSON requests to a test server on this host."""

import contextlib
import http.client
import json
import ssl
from typing import Any

Json = dict[str, Any]
UNREACHABLE = (OSError, http.client.HTTPException)


def connect(port: int, tls: ssl.SSLContext | None, timeout: float = 10) -> http.client.HTTPConnection:
    if tls:
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=timeout, context=tls)
    return http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)


def request(connection: http.client.HTTPConnection, method: str, path: str, body: Json | None,
            headers: dict[str, str]) -> tuple[int, Json]:
    """Returns status and body, and closes the connection. Plain text is returned as the member `message`."""
    with contextlib.closing(connection):
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        reply = connection.getresponse()
        text = reply.read().decode()
    return reply.status, json.loads(text) if text.startswith("{") else {"message": text}
