"""Asks a sidecar whether it leads, again and again on one connection. The Sampler, the Observer and the applications
of the chaos run all get their answers from here."""

import json
import re
import socket
from typing import Any

from kit.clock import MS, boottime_ns
from kit.history import Answer

RETRY_NS = 2 * MS
HEAD_END = b"\r\n\r\n"
LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
Reply = tuple[str, Answer, bool]  # the state, the answer, and whether the connection stays open


class Target:
    """One replica, polled over HTTP or its socket."""

    def __init__(self, spec: dict[str, Any]) -> None:
        self.replica = spec["replica"]
        self.way = spec["way"]
        self.address = tuple(spec["address"]) if self.way == "http" else spec["address"]
        self.select(spec.get("election", ""))
        self.socket: socket.socket | None = None
        self.buffer = b""
        self.send_ns = 0
        self.retry_ns = 0
        self.due_ns = 0  # when to send the next request; 0 while one is in flight
        self.last: tuple[str, int] | None = None

    def select(self, election: str, query: str = "") -> None:
        if self.way == "http":
            path = f"/v1/elections/{election}/leader" if election else "/v1/leader"
            self.request = f"GET {path}{query} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
        else:
            self.request = f"check {election}".strip().encode() + b"\n"

    def connect(self, timeout_s: float = 0) -> None:
        """`timeout_s`: how long read() may block."""
        family = socket.AF_INET if self.way == "http" else socket.AF_UNIX
        s = socket.socket(family, socket.SOCK_STREAM)
        try:
            s.settimeout(0.2)
            s.connect(self.address)
            s.settimeout(timeout_s)
            if self.way == "http":
                s.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError:
            s.close()
            raise
        self.socket = s
        self.buffer = b""

    def ask(self) -> None:
        assert self.socket
        self.due_ns = 0
        self.send_ns = boottime_ns()
        self.socket.send(self.request)

    def close(self, now: int = 0) -> None:
        if self.socket is not None:
            self.socket.close()
        self.socket = None
        self.retry_ns = now + RETRY_NS

    def read(self) -> Reply | None:
        """None while the reply is incomplete. Raises OSError if the connection is lost, and ValueError if the
        reply contradicts itself."""
        assert self.socket
        data = self.socket.recv(65536)
        now = boottime_ns()
        if not data:
            raise ConnectionError
        self.buffer += data
        return self._parse_http(now) if self.way == "http" else self._parse_socket(now)

    def wait_reply(self) -> Reply:
        while (reply := self.read()) is None:
            pass
        return reply

    def _parse_http(self, now: int) -> Reply | None:
        end = self.buffer.find(HEAD_END)
        if end < 0:
            return None
        length = LENGTH.search(self.buffer, 0, end)
        body_end = end + 4 + (int(length.group(1)) if length else 0)
        if len(self.buffer) < body_end:
            return None
        head = self.buffer[:end].lower()
        body = json.loads(self.buffer[end + 4:body_end])
        self.buffer = self.buffer[body_end:]
        leader = body.get("leader") is True
        if leader and not (b" 200 " in head.split(b"\r\n", 1)[0] + b" "
                           and body["holder"] == body["identity"] and body["valid_for_ms"] > 0):
            raise ValueError(f"contradicts itself: {head!r} {body!r}")
        answer = Answer(self.replica, self.send_ns, now, leader, body.get("token") or 0,
                        self.send_ns + body.get("valid_for_ms", 0) * MS if leader else 0)
        return body.get("state", "error"), answer, b"connection: close" not in head

    def _parse_socket(self, now: int) -> Reply | None:
        line, newline, rest = self.buffer.partition(b"\n")
        if not newline:
            return None
        self.buffer = rest
        words = line.decode().split(" ")
        if words[0] != "leader":
            return words[0], Answer(self.replica, self.send_ns, now, False), words[0] != "error"
        token, valid_ms, deadline = map(int, words[1:4])
        if deadline > now + valid_ms * MS:
            raise ValueError(f"deadline further away than {valid_ms} ms: {line!r}")
        return "leader", Answer(self.replica, self.send_ns, now, True, token, deadline), True
