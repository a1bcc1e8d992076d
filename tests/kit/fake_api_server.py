"""The HTTP side of the fake Kubernetes API server. Tests use it through kit.kubernetes."""

import collections
import contextlib
import dataclasses
import http
import json
import re
import select
import socket
import ssl
import threading
import time
import urllib.parse
from collections.abc import Callable
from typing import BinaryIO

from kit.clock import boottime_ns
from kit.fake_api_objects import Objects, Refusal
from kit.json_http import Json

_PATH = re.compile(r"/(?:api|apis/([^/]+))/v1(?:/namespaces/([^/]+))?/([a-z]+)(?:/([^/]+)(/status)?)?")
CONTENT_TYPES = {"POST": "application/json", "PATCH": "application/merge-patch+json"}
JSON_PATCH = "application/json-patch+json"


def _as_go_writes(value: object) -> bytes:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return re.sub("[<>&\u2028\u2029]", lambda match: f"\\u{ord(match[0]):04x}", text).encode()


class Request:
    """`verb` and `resource` are those of RBAC. `status` is 0 until the request is answered."""

    def __init__(self, method: str, target: str, headers: dict[str, str], body: bytes) -> None:
        self.method, self.headers, self.body = method, headers, body
        self.arrived_ns = boottime_ns()
        self.status = 0
        self.token = headers.get("authorization", "").removeprefix("Bearer ")
        self.path, _, query = target.partition("?")
        self.query = dict(urllib.parse.parse_qsl(query))
        match = _PATH.fullmatch(urllib.parse.unquote(self.path))
        self.group, self.namespace, resource, self.name, subresource = match.groups("") if match else [""] * 5
        self.resource = resource + subresource
        self.verb = {"POST": "create", "PUT": "update"}.get(method, method.lower())
        if match and method == "GET" and not self.name:
            self.verb = "watch" if self.query.get("watch") in ("1", "true") else "list"
            self.name = self.query.get("fieldSelector", "").partition("metadata.name=")[2]
        self.key = (resource, self.namespace, self.name)

    def __repr__(self) -> str:
        return f"<{self.verb} {self.resource or self.path} {self.name}: {self.status}>"


@dataclasses.dataclass
class Fault:
    """What happens to requests with this verb (all, if empty) for which `when` holds."""
    verb: str = ""
    when: Callable[[Request], bool] = lambda request: True
    times: float = float("inf")
    status: int = 0  # reply with this status, `body` and `headers`
    body: bytes = b'{"kind":"Status","status":"Failure","message":"scripted fault"}'
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    hang_up: bool = False  # close the connection instead of replying
    applied: bool = False  # with `status` or `hang_up`: the request still takes effect
    request_delay_s: float = 0
    reply_delay_s: float = 0
    silent: bool = False  # a watch reports nothing
    hits: int = 0


def _read_request(stream: BinaryIO) -> Request | None:
    words = stream.readline().decode().split()
    headers = {}
    while line := stream.readline().decode().strip():
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip()
    if len(words) != 3:
        return None
    return Request(words[0], words[1], headers, stream.read(int(headers.get("content-length", 0))))


def _head(status: int, headers: dict[str, str]) -> bytes:
    lines = [f"{name}: {value}\r\n" for name, value in {"Content-Type": "application/json", **headers}.items()]
    return f"HTTP/1.1 {status} {http.HTTPStatus(status).phrase}\r\n{''.join(lines)}\r\n".encode()


def _line(value: Json) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode() + b"\n"


class FakeApiServer:
    def __init__(self, port: int, any_namespace: bool) -> None:
        self.port = port
        self.tls: ssl.SSLContext | None = None
        self.objects = Objects(any_namespace)
        self.tokens: dict[str, tuple[str, float]] = {}  # user and expiry
        self.requests: collections.deque[Request] = collections.deque(maxlen=10000)
        self.faults: list[Fault] = []
        self.changed = threading.Condition()  # also guards `objects`
        self.thawed = threading.Event()
        self.thawed.set()
        self._connections: set[socket.socket] = set()
        self._listener: socket.socket | None = None

    def start(self) -> None:
        if not self._listener:
            self._listener = socket.create_server(("127.0.0.1", self.port), backlog=256)
            threading.Thread(target=self._accept, args=(self._listener,), daemon=True).start()

    def stop(self) -> None:
        if self._listener:
            self._listener.shutdown(socket.SHUT_RDWR)
            self._listener.close()
            self._listener = None
        self.disconnect()
        self.thawed.set()

    def disconnect(self) -> None:
        for connection in list(self._connections):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection = listener.accept()[0]
                self._connections.add(connection)
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, raw: socket.socket) -> None:
        with raw, contextlib.suppress(OSError, UnicodeError):
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.thawed.wait()
            peer = self.tls.wrap_socket(raw.dup(), server_side=True) if self.tls else raw
            with peer, peer.makefile("rb") as stream:
                while (request := _read_request(stream)) and self._listener and self._reply(peer, request):
                    pass
        self._connections.discard(raw)

    def _fault_for(self, request: Request) -> Fault:
        with self.changed:
            for fault in list(self.faults):
                if fault.hits < fault.times and fault.verb in ("", request.verb) and fault.when(request):
                    fault.hits += 1
                    return fault
        return Fault()

    def _reply(self, peer: socket.socket, request: Request) -> bool:
        """Returns whether the connection stays open."""
        self.requests.append(request)
        self.thawed.wait()
        fault = self._fault_for(request)
        if fault.request_delay_s:
            time.sleep(fault.request_delay_s)
        status, reply = self.handle(request) if fault.applied or not (fault.status or fault.hang_up) else (0, {})
        if fault.reply_delay_s:
            time.sleep(fault.reply_delay_s)
        if fault.hang_up:
            return False
        request.status = fault.status or status
        if request.verb == "watch" and status == 200 and not fault.status:
            peer.sendall(_head(200, {"Transfer-Encoding": "chunked"}))
            self._stream(peer, request, fault)
            peer.sendall(b"0\r\n\r\n")
        else:
            body = fault.body if fault.status else _line(reply)
            peer.sendall(_head(request.status, {"Content-Length": str(len(body)), **fault.headers}) + body)
        return True

    def _events_after(self, request: Request, version: int) -> list[tuple[int, Json]]:
        if not version:
            thing = self.objects.things.get(request.key)
            return [(self.objects.version, {"type": "ADDED", "object": thing})] if thing else []
        if version < self.objects.compacted.get(request.key, 0):
            return [(-1, {"type": "ERROR", "object": Refusal(410, "Expired", "too old resource version").status})]
        return [event for event in self.objects.events.get(request.key, []) if event[0] > version]

    def _stream(self, peer: socket.socket, request: Request, fault: Fault) -> None:
        version = int(request.query.get("resourceVersion", 0))
        end = time.monotonic() + int(request.query.get("timeoutSeconds", 1800))
        closed = select.poll()
        closed.register(peer, select.POLLIN)
        while version >= 0 and time.monotonic() < end and not closed.poll(0):
            with self.changed:
                events = self.changed.wait_for(lambda: self._events_after(request, version), 1)
            self.thawed.wait()
            for version, event in events:
                if not fault.silent:
                    line = _line(event)
                    peer.sendall(b"%x\r\n%s\r\n" % (len(line), line))

    def handle(self, request: Request) -> tuple[int, Json]:
        with self.changed:
            try:
                return 201 if request.verb == "create" else 200, self._apply(request)
            except Refusal as refusal:
                return refusal.code, refusal.status

    def _user(self, request: Request) -> str:
        if not request.token:
            return "system:anonymous" if self.tls else "admin"  # plain HTTP acts like kubectl proxy
        user, expiry = self.tokens.get(request.token, ("", 0))
        if expiry < time.time():
            raise Refusal(401, "Unauthorized", "Unauthorized")
        return user

    def _apply(self, request: Request) -> Json:
        user = self._user(request)
        if (request.method, request.path) == ("GET", "/version"):
            return {"major": "1", "minor": "34", "gitVersion": "v1.34.0"}
        if not request.resource or (request.resource == "leases") != (request.group == "coordination.k8s.io"):
            raise Refusal(404, "NotFound", "the server could not find the requested resource")
        self.objects.authorize(user, request.verb, request.group, (request.resource, request.namespace, request.name))
        if request.verb in ("get", "watch"):
            return self.objects.get(request.key) if request.verb == "get" else {}
        self.changed.notify_all()
        if request.verb == "delete":
            return self.objects.delete(request.key)
        if request.method not in CONTENT_TYPES:
            raise Refusal(405, "MethodNotAllowed", f"this fake does not implement {request.verb}")
        json_patch = request.method == "PATCH" and request.headers.get("content-type") == JSON_PATCH
        if not json_patch and request.headers.get("content-type") != CONTENT_TYPES[request.method]:
            raise Refusal(415, "UnsupportedMediaType", f"expected {CONTENT_TYPES[request.method]}")
        try:
            body = json.loads(request.body)
        except ValueError as error:
            raise Refusal(400, "BadRequest", str(error)) from None
        if isinstance(body, list) != json_patch:
            raise Refusal(400, "BadRequest", "the body does not fit its content type")
        if json_patch and any(step["op"] == "test" and _as_go_writes(step["value"]) not in request.body
                              for step in body):  # a real server compares the bytes
            raise Refusal(422, "Invalid", "the server rejected our request due to an error in our request")
        if request.verb == "create":
            return self.objects.create(request.resource, request.namespace, body, request.query.get("dryRun") == "All")
        if request.resource.endswith("/status") and not json_patch:
            body.pop("spec", None)
        return self.objects.patch(request.key, body)
