"""Fencing guard for an HTTP service, as WSGI middleware.

    application = Fenced(application, "/var/lib/app/fence")

| response | reason |
|---|---|
| 412 | Fencing-Token is lower than the highest one so far |
| 428 | Fencing-Token is missing or invalid |
| 413 | the body is too long |
| 411 | the body's length is unknown |

This is one fence. A job or lock needs its own, with another file, or its larger token locks out the leader.

The highest token is stored in a file, which is synced before the request is passed on.

Writing requests are handled one at a time. Otherwise one could pass the check, be overtaken, and take
effect after a newer leader's request. The body is read before that, so that a leader paused in the middle
of it does not block its successor.

The threads and worker processes of one host take turns by locking a second file, PATH.lock. Replicas that
don't share these files each have their own fence, so they need a shared database and its guard instead.
"""

import contextlib
import fcntl
import io
import os
import threading
from typing import Iterator

SAFE = ("GET", "HEAD", "OPTIONS")
TOKEN_MAX = 10**14  # the minimum is 1: clients return 0 when they do not lead


class Fenced:
    def __init__(self, application, path, body_most=1 << 20):
        """body_most is the maximum length of a body in bytes."""
        self._application, self._path, self._body_max = application, path, body_most
        self._lock = threading.Lock()
        self._highest = self._load()

    def __call__(self, environ, start_response):
        if environ["REQUEST_METHOD"] in SAFE:
            return self._application(environ, start_response)
        token = environ.get("HTTP_FENCING_TOKEN", "")
        if not (token.isascii() and token.isdigit() and len(token) <= 15
                and 1 <= int(token) <= TOKEN_MAX):
            return self._refuse(start_response, "428 Precondition Required",
                                "missing or invalid Fencing-Token")
        length = environ.get("CONTENT_LENGTH") or "0"
        if "HTTP_TRANSFER_ENCODING" in environ or not (
                length.isascii() and length.isdigit()):
            return self._refuse(start_response, "411 Length Required",
                                "missing or invalid Content-Length")
        if int(length) > self._body_max:
            return self._refuse(start_response, "413 Content Too Large",
                                f"the maximum is {self._body_max} bytes")
        body = environ["wsgi.input"].read(int(length))
        if len(body) < int(length):
            return self._refuse(start_response, "400 Bad Request",
                                "the body is shorter than Content-Length")
        environ["wsgi.input"] = io.BytesIO(body)
        with self._lock, self._lock_file():
            self._highest = max(self._highest, self._load())  # another process may have raised it
            if int(token) < self._highest:
                return self._refuse(start_response, "412 Precondition Failed",
                                    f"a newer leader has written with token {self._highest}")
            if int(token) > self._highest:
                self._store(int(token))
            # The application may produce its response lazily, so all of it is read under the lock.
            response = self._application(environ, start_response)
            try:
                return list(response)
            finally:
                getattr(response, "close", lambda: None)()

    @contextlib.contextmanager
    def _lock_file(self) -> Iterator[None]:
        """Opens the file each time, because forked workers would share the lock of an inherited one."""
        with open(f"{self._path}.lock", "ab") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            try:
                yield
            finally:
                fcntl.flock(file, fcntl.LOCK_UN)  # closing is not enough if the application has forked

    def _load(self) -> int:
        try:
            with open(self._path, encoding="ascii") as f:
                return int(f.read())
        except FileNotFoundError:
            return 0

    def _store(self, token):
        with open(self._path + ".new", "w", encoding="ascii") as f:
            f.write(str(token))
            f.flush()
            os.fsync(f.fileno())
        os.replace(self._path + ".new", self._path)
        folder = os.open(os.path.dirname(self._path) or ".", os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(folder)  # otherwise a power failure could restore the old file
        finally:
            os.close(folder)
        self._highest = token

    @staticmethod
    def _refuse(start_response, status, reason):
        body = reason.encode()
        start_response(status, [("Content-Type", "text/plain"),
                                ("Content-Length", str(len(body)))])
        return [body]
