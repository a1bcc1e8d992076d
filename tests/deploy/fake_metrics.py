"""Plays the metrics server of a kit.cluster.Cluster. An application uses a whole CPU, and a sidecar almost none."""

import json
import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from kit.cluster import Cluster
from kit.json_http import Json

GROUP, VERSION = "metrics.k8s.io", "v1beta1"
API = f"{GROUP}/{VERSION}"


def _usage(pod: Json) -> Json:
    containers = pod["spec"].get("initContainers", []) + pod["spec"]["containers"]
    return {"metadata": {key: pod["metadata"][key] for key in ("name", "namespace")},
            "timestamp": time.strftime("%FT%TZ", time.gmtime()), "window": "1s",
            "containers": [{"name": c["name"], "usage": {"cpu": "1m" if c["name"] == "gavel" else "1"}}
                           for c in containers]}


def _reply(cluster: Cluster, path: str) -> Json | None:
    if not path.startswith(f"/apis/{API}"):
        return None
    if "/pods" in path:
        pods = cluster.call("GET", path.replace(f"/apis/{API}", "/api/v1"))["items"]
        return {"kind": "PodMetricsList", "apiVersion": API, "items": [_usage(pod) for pod in pods]}
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": API,
            "resources": [{"name": "pods", "namespaced": True, "kind": "PodMetrics", "verbs": ["list"]}]}


class FakeMetrics:
    def __init__(self, cluster: Cluster) -> None:
        class Handler(BaseHTTPRequestHandler):
            def log_message(self, *_: object) -> None:
                pass

            def do_GET(self) -> None:
                reply = _reply(cluster, self.path)
                self.send_response(200 if reply else 404)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(reply or {}).encode())

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(cluster.certificate.certificate, cluster.certificate.key)
        self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        cluster.apply("/api/v1/namespaces/default/services", "metrics",
                      {"spec": {"type": "ExternalName", "externalName": "localhost"}})
        cluster.apply("/apis/apiregistration.k8s.io/v1/apiservices", f"{VERSION}.{GROUP}", {"spec": {
            "group": GROUP, "version": VERSION, "groupPriorityMinimum": 100, "versionPriority": 100,
            "insecureSkipTLSVerify": True,
            "service": {"namespace": "default", "name": "metrics", "port": self._server.server_port}}})

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
