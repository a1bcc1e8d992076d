"""Fencing guard for an object store with conditional writes (If-Match and If-None-Match, as in S3 and
Azure). It uses plain HTTP and signs no requests, so for those services it is only a pattern: make the same
requests with their SDK.

    store = ObjectFence("storage.local", 9000)
    store.put("/bucket/report", b"...", token)       # raises Stale if a newer leader has written it
    store.get("/bucket/report")                      # (b"...", token)

The token is stored in the object. A write first compares tokens, then replaces only the version that it
compared. Any write in between changes the ETag, so the store refuses the late one, and the tokens are
compared again.

The token is the first line of the object. Metadata would not do, because some stores drop or rename it.
Besides, S3's ETag is a digest of the content alone, and would not change if a newer leader wrote the same
content again. Objects without such a first line are refused.

If a write depends on data, call condition = look(path, token) before get(), then put_if() with that
condition and the same token. When that returns False, another write came in between: read again.

Do not delete a fenced object. Its token would be lost, and a late write would be accepted. Write an empty
one instead.
"""

import http.client
import random
import re
import time

TOKEN_MAX = 10**14  # the minimum is 1: clients return 0 when they do not lead
TRIES = 1000
FIRST_LINE = re.compile(rb"([1-9][0-9]{0,14})\n")


def _check(token: int) -> None:
    if not 1 <= token <= TOKEN_MAX:
        raise ValueError(f"invalid fencing token: {token}")


class Stale(Exception):
    """A newer leader, with a higher token, has written the object."""


class ObjectFence:
    def __init__(self, host, port, timeout=10.0):
        self._host, self._port, self._timeout = host, port, timeout

    def _request(self, method, path, body=None, headers=(), max_bytes=None):
        """Returns the response and its body, or the first max_bytes of it."""
        connection = http.client.HTTPConnection(self._host, self._port, timeout=self._timeout)
        try:
            connection.request(method, path, body, dict(headers))
            reply = connection.getresponse()
            return reply, reply.read(max_bytes)
        finally:
            connection.close()

    def look(self, path, token):
        """Returns the condition under which this token may write. Raises Stale if it must not."""
        _check(token)
        # Stores without support for ranges send the whole object, so limit what is read.
        reply, start = self._request("GET", path, headers={"Range": "bytes=0-15"}, max_bytes=16)
        if reply.status == 404:
            return {"If-None-Match": "*"}
        if reply.status not in (200, 206, 416):  # 416: the object is empty
            raise OSError(f"GET {path}: {reply.status}")
        match = FIRST_LINE.match(start) if reply.status != 416 else None
        if not match or not reply.getheader("ETag"):
            raise ValueError(f"{path} has no fencing token in its first line, or no ETag")
        if reply.getheader("ETag").startswith("W/"):
            raise ValueError(f"{path} has a weak ETag, which If-Match never matches; does a proxy compress it?")
        if int(match[1]) > token:
            raise Stale(path)
        return {"If-Match": reply.getheader("ETag")}

    def get(self, path):
        reply, content = self._request("GET", path)
        if reply.status != 200:
            raise OSError(f"GET {path}: {reply.status}")
        token, body = content.split(b"\n", 1)
        return body, int(token)

    def put(self, path, body, token):
        for _ in range(TRIES):
            if self.put_if(path, body, token, self.look(path, token)):
                return
            time.sleep(random.uniform(0, 0.01))
        raise OSError(f"PUT {path}: refused {TRIES} times, although no newer leader has written")

    def put_if(self, path, body, token, condition):
        """Returns False if another write came in between."""
        _check(token)
        reply, _ = self._request("PUT", path, b"%d\n" % token + body, condition)
        if reply.status in (409, 412):
            return False
        if reply.status not in (200, 201, 204):
            raise OSError(f"PUT {path}: {reply.status}")
        return True
