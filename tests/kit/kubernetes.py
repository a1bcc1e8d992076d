"""A fake Kubernetes API server and a real one, behind one interface.

    cluster = FakeKubernetes(folder)
    Sidecar(folder, "kubernetes", env=cluster.account("gavel", lease_rules("a")).env)
"""

import abc
import base64
import copy
import json
import os
import secrets
import ssl
import subprocess
import time
from collections.abc import Sequence
from typing import Any

from kit.certificates import Authority
from kit.daemon import Daemon, find_program
from kit.etcd import Etcd
from kit.fake_api_server import CONTENT_TYPES, FakeApiServer, Fault, Request
from kit.json_http import UNREACHABLE, Json, connect, request
from kit.ports import free_port

LABEL_RULE = {"apiGroups": [""], "resources": ["pods/status"], "verbs": ["patch"]}
POD_RULE = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "watch"]}
NO_REAL_SERVER = "kube-apiserver is not in PATH"
ISSUER = "https://kubernetes.default.svc"


def has_real_server() -> bool:
    return find_program("kube-apiserver") is not None


def lease_rules(*elections: str) -> list[Json]:
    """The documented Role for these elections. Without any, it covers all Leases."""
    leases = {"apiGroups": ["coordination.k8s.io"], "resources": ["leases"]}
    jobs = [f"gavel-jobs.{name}" for name in elections]
    names = {"resourceNames": [*elections, *jobs, "gavel-locks"]} if elections else {}
    return [{**leases, "verbs": ["create"]}, {**leases, **names, "verbs": ["get", "patch", "watch"]}]


def lease_path(name: str = "", namespace: str = "default") -> str:
    return f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}".rstrip("/")


class Account:
    """The files and variables that a pod gets for its ServiceAccount."""

    def __init__(self, cluster: "Kubernetes", name: str, namespace: str, token: str) -> None:
        self.token = token
        self.folder = f"{cluster.folder}/{namespace}.{name}"
        self.env = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(cluster.port),
                    "KUBERNETES_SERVICE_ACCOUNT_DIR": self.folder}
        os.makedirs(self.folder, exist_ok=True)
        self.write("token", token)
        self.write("namespace", namespace)
        with open(cluster.authority.file) as ca:
            self.write("ca.crt", ca.read())

    def write(self, name: str, text: str) -> None:
        """Replaces a file atomically, like the kubelet."""
        with open(f"{self.folder}/new", "w") as file:
            file.write(text)
        os.replace(file.name, f"{self.folder}/{name}")


class Kubernetes(abc.ABC):
    url = "kubernetes"
    names = "IP:127.0.0.1,DNS:localhost"  # in the server's certificate

    def __init__(self, folder: str) -> None:
        self.folder = str(folder)
        self.port = free_port()
        self.admin_token = secrets.token_hex(16)
        self.make_certificates()

    def make_certificates(self) -> None:
        """Makes a new CA. The server uses it from its next start."""
        self.authority = Authority(self.folder)
        self.certificate = self.authority.issue("apiserver", self.names)
        self.client_tls = ssl.create_default_context(cafile=self.authority.file)

    def headers(self, method: str, token: str = "") -> dict[str, str]:
        return {"authorization": f"Bearer {token or self.admin_token}",
                "content-type": CONTENT_TYPES.get(method, "application/json")}

    def api(self, method: str, path: str, body: Json | None = None, token: str = "") -> tuple[int, Json]:
        """Sends a request, by default as administrator. PATCH is a merge patch."""
        return request(connect(self.port, self.client_tls), method, path, body, self.headers(method, token))

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """Like api(), but the request must succeed."""
        status, reply = self.api(method, path, body)
        assert status < 300, reply
        return reply

    def apply(self, collection: str, name: str, body: Json) -> Json:
        """Creates an object, or patches it if it exists."""
        status, reply = self.api("POST", collection, {**body, "metadata": {**body.get("metadata", {}), "name": name}})
        assert status in (201, 409), reply
        return reply if status == 201 else self.call("PATCH", f"{collection}/{name}", body)

    def admin(self) -> Account:
        return Account(self, "admin", "default", self.admin_token)

    def account(self, name: str = "gavel", rules: Sequence[Json] | None = None, namespace: str = "default") -> Account:
        """Creates or updates a ServiceAccount with exactly these rights, by default lease_rules()."""
        rbac = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}"
        self.apply("/api/v1/namespaces", namespace, {})
        self.apply(f"/api/v1/namespaces/{namespace}/serviceaccounts", name, {})
        self.apply(rbac + "/roles", name, {"rules": lease_rules() if rules is None else rules})
        self.apply(rbac + "/rolebindings", name, {
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
            "subjects": [{"kind": "ServiceAccount", "name": name, "namespace": namespace}]})
        return Account(self, name, namespace, self.token(name, namespace))

    def lease(self, name: str = "a", namespace: str = "default") -> Json:
        """Empty if there is no such Lease."""
        status, reply = self.api("GET", lease_path(name, namespace))
        assert status in (200, 404), reply
        return reply if status == 200 else {}

    def add_pod(self, name: str, labels: dict[str, str] | None = None, namespace: str = "default") -> None:
        self.apply(f"/api/v1/namespaces/{namespace}/pods", name, {
            "metadata": {"labels": labels or {}}, "spec": {"containers": [{"name": "app", "image": "app"}]}})

    def labels(self, pod: str, namespace: str = "default") -> dict[str, str]:
        return dict(self.call("GET", f"/api/v1/namespaces/{namespace}/pods/{pod}")["metadata"].get("labels", {}))

    @abc.abstractmethod
    def token(self, account: str = "gavel", namespace: str = "default", seconds: int = 86400) -> str:
        """A new token that expires after this time. A real server caches a successful check for 10 s more."""

    @abc.abstractmethod
    def start(self) -> None:
        """Starts the server and waits until it answers."""

    @abc.abstractmethod
    def stop(self) -> None:
        """Kills the server. Its objects stay."""

    @abc.abstractmethod
    def freeze(self) -> None:
        """Requests wait until thaw(), and then take effect."""

    @abc.abstractmethod
    def thaw(self) -> None:
        """Undoes freeze()."""

    @abc.abstractmethod
    def snapshot(self) -> None:
        """Makes a backup of all objects."""

    @abc.abstractmethod
    def restore(self) -> None:
        """Restarts from the backup. Resource versions go back too."""

    def close(self) -> None:
        self.stop()


class FakeKubernetes(Kubernetes):
    """Without `tls`, requests need no token. With `any_namespace`, namespaces need not exist."""

    def __init__(self, folder: str, tls: bool = True, any_namespace: bool = False) -> None:
        super().__init__(folder)
        self._tls = tls
        self.server = FakeApiServer(self.port, any_namespace)
        self.server.tokens[self.admin_token] = ("admin", float("inf"))
        if not tls:
            self.url = f"kubernetes:http://127.0.0.1:{self.port}"
        self.start()

    def api(self, method: str, path: str, body: Json | None = None, token: str = "") -> tuple[int, Json]:
        """Not logged, and not affected by faults, freeze() or stop()."""
        return self.server.handle(Request(method, path, self.headers(method, token), json.dumps(body).encode()))

    def requests(self, **members: object) -> list[Request]:
        """Logged requests, for example requests(verb="patch", resource="pods/status", status=200)."""
        return [r for r in list(self.server.requests) if all(getattr(r, k) == v for k, v in members.items())]

    def fault(self, verb: str = "", **members: Any) -> Fault:
        """Adds a Fault. The first one that matches a request applies."""
        self.server.faults.append(Fault(verb, **members))
        return self.server.faults[-1]

    def heal(self) -> None:
        self.server.faults.clear()

    def disconnect(self) -> None:
        self.server.disconnect()

    def token(self, account: str = "gavel", namespace: str = "default", seconds: int = 86400) -> str:
        token = secrets.token_urlsafe(750)  # as long as a real one
        self.server.tokens[token] = (f"system:serviceaccount:{namespace}:{account}", time.time() + seconds)
        return token

    def start(self) -> None:
        if self._tls:
            self.server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.server.tls.load_cert_chain(self.certificate.certificate, self.certificate.key)
        self.server.start()

    def stop(self) -> None:
        self.server.stop()

    def freeze(self) -> None:
        self.server.thawed.clear()

    def thaw(self) -> None:
        self.server.thawed.set()

    def snapshot(self) -> None:
        with self.server.changed:
            self._backup = copy.deepcopy(self.server.objects)

    def restore(self) -> None:
        self.stop()
        with self.server.changed:
            self.server.objects = copy.deepcopy(self._backup)
        self.start()


def _base64url(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


class RealKubernetes(Kubernetes):
    """kube-apiserver with RBAC, on its own `etcd`. No controllers run."""

    def __init__(self, folder: str, any_namespace: bool = False) -> None:
        assert has_real_server(), NO_REAL_SERVER
        super().__init__(folder)
        self._key = self.folder + "/accounts.key"
        subprocess.run(["openssl", "genrsa", "-out", self._key, "2048"], check=True, capture_output=True)
        with open(self.folder + "/tokens.csv", "w") as tokens:
            tokens.write(f"{self.admin_token},admin,admin,system:masters\n")
        self.etcd = Etcd(self.folder)
        self.server = Daemon([
            "kube-apiserver", "--etcd-servers", self.etcd.endpoints[0], "--secure-port", str(self.port),
            "--tls-cert-file", self.certificate.certificate, "--tls-private-key-file", self.certificate.key,
            "--client-ca-file", self.authority.file, "--token-auth-file", tokens.name, "--authorization-mode=RBAC",
            "--service-account-issuer", ISSUER, "--service-account-key-file", self._key,
            "--service-account-signing-key-file", self._key, *self.flags(any_namespace),
            # Kubernetes 1.36 has these policies by default.
            "--feature-gates=MutatingAdmissionPolicy=true",
            "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
        ], self.folder + "/apiserver.log")
        try:
            self.start()
        except BaseException:
            self.close()
            raise

    def flags(self, any_namespace: bool) -> list[str]:
        """Those that depend on whether there are nodes and controllers."""
        return ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
                "--service-cluster-ip-range=10.0.0.0/24",
                "--disable-admission-plugins=ServiceAccount" + (",NamespaceLifecycle" if any_namespace else "")]

    def write_kubeconfig(self, path: str) -> None:
        """For the administrator."""
        server = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": self.authority.file}
        with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            json.dump({"clusters": [{"name": "test", "cluster": server}],
                       "users": [{"name": "test", "user": {"token": self.admin_token}}],
                       "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
                       "current-context": "test"}, file)

    def token(self, account: str = "gavel", namespace: str = "default", seconds: int = 86400) -> str:
        """Signed here, because the server issues no token for less than ten minutes."""
        uid = self.call("GET", f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}")["metadata"]["uid"]
        now = int(time.time()) - 60  # the server tolerates this much clock skew
        claims = {"iss": ISSUER, "aud": [ISSUER], "sub": f"system:serviceaccount:{namespace}:{account}",
                  "iat": now, "nbf": now, "exp": now + seconds, "jti": secrets.token_hex(8),
                  "kubernetes.io": {"namespace": namespace, "serviceaccount": {"name": account, "uid": uid}}}
        text = b".".join(_base64url(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self._key], input=text)
        return (text + b"." + _base64url(signature)).decode()

    def _ready(self) -> bool:
        try:
            return all(self.api("GET", path)[0] == 200 for path in ("/readyz", "/api/v1/namespaces/default"))
        except UNREACHABLE:
            return False

    def start(self) -> None:
        self.server.start()
        self.server.wait_ready(self._ready, 180, poll=0.2)

    def stop(self) -> None:
        self.server.kill()

    def freeze(self) -> None:
        self.server.freeze()

    def thaw(self) -> None:
        self.server.thaw()

    def snapshot(self) -> None:
        self.etcd.snapshot()

    def restore(self) -> None:
        self.stop()
        self.etcd.restore()
        self.start()

    def close(self) -> None:
        self.stop()
        self.etcd.close()
