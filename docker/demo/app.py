"""A small replicated application: the leader increments a counter in PostgreSQL.

It attaches to its sidecar, checks leadership before each write, and includes the fencing token, so
that the table refuses an old leader. Without DATABASE_URL it only prints what it would write.
"""

import os
import signal
import socket
import sys
import threading
import time

SOCKET = os.environ.get("GAVEL_SOCKET") or "/run/gavel/gavel.sock"
NAME = os.environ.get("HOSTNAME", "app")
MARGIN_S = 0.2  # more than a write takes

WRITE = """UPDATE counter SET value = value + 1, fence_token = %(token)s, writer = %(name)s
           WHERE id = 1 AND fence_token <= %(token)s RETURNING value"""


def say(*words):
    print(time.strftime("%H:%M:%S"), NAME, *words, flush=True)


class Sidecar:
    """Two connections: one attaches this application, the other one checks leadership."""

    def __init__(self):
        self.attached = self.connect()
        self.asking = self.connect()
        self.writing = threading.Lock()
        self.attached.sendall(b"attach\n")
        self.lines = self.attached.makefile()
        answer = self.lines.readline().strip()
        if answer != "ok":
            raise OSError(answer or "the sidecar closed the connection")
        threading.Thread(target=self.listen, daemon=True).start()

    @staticmethod
    def connect():
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(None)
        connection.connect(SOCKET)
        return connection

    def listen(self):
        """Before leadership ends, finishes the current write and sends `done`."""
        for line in self.lines:
            if line.startswith("revoke"):
                token = line.split()[1]
                with self.writing:
                    say("stopping, token", token)
                    self.attached.sendall(f"done {token}\n".encode())
        say("lost the connection to the sidecar")
        os._exit(1)  # the container is restarted

    def beat(self) -> None:
        """If the heartbeats stop for --app-timeout, the sidecar lets another replica lead."""
        self.attached.sendall(b"beat\n")

    def leads(self):
        """(token, monotonic deadline), or None. The deadline counts from before the request."""
        before = time.monotonic()
        self.asking.sendall(b"check\n")
        words = self.asking.makefile().readline().split()
        if not words or words[0] != "leader":
            return None
        return int(words[1]), before + int(words[2]) / 1000 - MARGIN_S


def wait_for_sidecar():
    """The sidecar may start later than this application."""
    for _ in range(120):
        try:
            return Sidecar()
        except OSError as error:
            problem = error
            time.sleep(0.5)
    sys.exit(f"no sidecar at {SOCKET}: {problem}")


def connect_to_database():
    if not os.environ.get("DATABASE_URL"):
        return None
    import psycopg2  # pylint: disable=import-outside-toplevel
    database = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=5,
                                keepalives_idle=5, keepalives_interval=1, tcp_user_timeout=10_000)
    database.autocommit = True
    return database.cursor()


def write(cursor, token):
    if cursor is None:
        return "would write"
    cursor.execute(WRITE, {"token": token, "name": NAME})
    row = cursor.fetchone()
    return f"wrote {row[0]}" if row else "was refused: a newer leader has written"


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # closing the connections is enough
    cursor = connect_to_database()  # first, so that a replica that cannot write doesn't lead
    sidecar = wait_for_sidecar()
    every = float(os.environ.get("EVERY_S", "0.5"))
    while True:
        with sidecar.writing:
            sidecar.beat()
            answer = sidecar.leads()
            if answer and time.monotonic() < answer[1]:
                say(write(cursor, answer[0]), "token", answer[0])
        time.sleep(every)


if __name__ == "__main__":
    main()
