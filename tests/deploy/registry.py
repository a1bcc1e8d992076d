"""A real container registry on loopback, which requires TLS and a login."""

import json
import os
from pathlib import Path

from kit.certificates import Authority
from kit.daemon import Daemon
from kit.ports import free_port

USER, PASSWORD = "publisher", "secret"
PASSWORD_HASH = "$2b$04$f1oIRYcfh2G6hAF/KKOTzurLVHu.z.MeRCSjxGg3QqIsOCGommniO"  # the registry reads only bcrypt


class Registry(Daemon):
    def __init__(self, folder: Path) -> None:
        authority = Authority(folder)
        own = authority.issue("registry")
        self.address = f"127.0.0.1:{free_port()}"
        # For buildah and helm, which then trust the registry and keep their logins in the folder.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(folder), "SSL_CERT_FILE": authority.file,
                            "REGISTRY_AUTH_FILE": str(folder / "auth.json")}
        (folder / "users").write_text(f"{USER}:{PASSWORD_HASH}\n")
        (folder / "registry.yaml").write_text(json.dumps({
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(folder / "data")}},
            "auth": {"htpasswd": {"realm": "test", "path": str(folder / "users")}},
            "http": {"addr": self.address, "tls": {"certificate": own.certificate, "key": own.key}}}))
        super().__init__(["docker-registry", "serve", str(folder / "registry.yaml")], str(folder / "registry.log"))
        self.wait_ready(lambda: "listening on" in self.log(), 30)
