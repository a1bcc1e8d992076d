"""Fencing guard for files.

    fence = FileFence("/srv/report")
    fence.write(b"...", token)       # raises Stale if a newer leader has written
    fence.read()                     # (b"...", token); FileNotFoundError if nothing is written yet

Each version is a file of its own, with its number in the name. It is created with link(2), which fails if
the name exists. So a writer that was overtaken finds its number taken, compares again, and sees the newer
leader's token. Readers use the last version.

If a write depends on data, call number, _ = look() before read(), then write_after(number, ...). When that
returns False, another write came in between: read again. Like write(), it can raise Stale.

tidy() removes old versions. A writer that was paused for longer than they are kept may seem to succeed,
but its version is below the last one and is never read.

This works on one host, or on a network file system whose link(2) is atomic, as it is on NFS.
"""

import contextlib
import os
import re
import time

TOKEN_MAX = 10**14  # the minimum is 1: clients return 0 when they do not lead
VERSION = re.compile("v([1-9][0-9]*)")
UNFINISHED = re.compile(r"\.[0-9]+\.[0-9]+\.[0-9a-f]{12}")


def _sync(folder):
    """Without this, a power failure could remove the new file and with it the token."""
    fd = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def _check(token):
    if not 1 <= token <= TOKEN_MAX:
        raise ValueError(f"invalid fencing token: {token}")


class Stale(Exception):
    """A newer leader, with a higher token, has written."""


class FileFence:
    def __init__(self, folder):
        self._folder = folder
        os.makedirs(folder, exist_ok=True)

    def _versions(self):
        matches = map(VERSION.fullmatch, os.listdir(self._folder))
        return sorted(int(x[1]) for x in matches if x)

    def _open_last(self):
        """Returns the number of the last version and its open file, or (0, None) if there is none."""
        while True:
            versions = self._versions()
            if not versions:
                return 0, None
            try:
                return versions[-1], open(f"{self._folder}/v{versions[-1]}", "rb")
            except FileNotFoundError:
                pass  # removed by tidy(), so there is a later one

    def look(self):
        """Returns (number, token) of the last version, or (0, 0) if there is none."""
        number, file = self._open_last()
        if file is None:
            return 0, 0
        with file:
            return number, int(file.readline())

    def read(self):
        _, file = self._open_last()
        if file is None:
            raise FileNotFoundError(f"{self._folder}: nothing is written yet")
        with file:
            token = int(file.readline())
            return file.read(), token

    def write(self, content, token):
        while True:
            number, _ = self.look()
            if self.write_after(number, content, token):
                return

    def write_after(self, number, content, token):
        """Returns False if there is a newer version than that number. Raises Stale if a newer leader wrote
        the version with that number."""
        _check(token)
        last, highest = self.look()
        if last != number:
            return False
        if highest > token:
            raise Stale(self._folder)
        name = f"{self._folder}/.{token}.{os.getpid()}.{os.urandom(6).hex()}"
        with open(name, "wb") as f:
            f.write(b"%d\n" % token + content)
            f.flush()
            os.fsync(f.fileno())
        try:
            os.link(name, f"{self._folder}/v{number + 1}")
        except (FileExistsError, FileNotFoundError):  # not found: tidy() removed it during a long pause
            return False
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(name)
        _sync(self._folder)
        return True

    def tidy(self, older_than_s=86400.0):
        """Removes versions older than that, except the last one, and files left by killed writers."""
        unfinished = [x for x in os.listdir(self._folder) if UNFINISHED.fullmatch(x)]
        for name in [f"v{number}" for number in self._versions()[:-1]] + unfinished:
            path = f"{self._folder}/{name}"
            with contextlib.suppress(FileNotFoundError):  # another process may tidy, too
                if time.time() - os.stat(path).st_mtime > older_than_s:
                    os.unlink(path)
