"""Builds the loop in Go that "Go to production" links to into a static program.

The program reads DATABASE_URL, and stops at SIGTERM. Its driver is lib/pq, which needs `?sslmode=disable` in the URL
of a server without TLS.
"""

import os
import subprocess
from pathlib import Path

from kit.readme import guides, text_of

(PAGE,) = guides("production")
LOOP = "deploy/example/go/loop.go"
SIDECAR = "deploy/example/go/sidecar/sidecar.go"


def build(folder: Path, replacements: dict[str, str] | None = None, main: str = "") -> Path:
    """Each key of `replacements` must occur once in the two files. `main` takes the place of the loop's file.
    The program is alone in its folder."""
    files = {"main.go": main or text_of(LOOP), "sidecar/sidecar.go": text_of(SIDECAR)}
    for old, new in (replacements or {}).items():
        assert sum(code.count(old) for code in files.values()) == 1, old
        files = {name: code.replace(old, new) for name, code in files.items()}
    folder = folder.resolve()
    (folder / "src/billing/sidecar").mkdir(parents=True)
    for name, code in files.items():
        (folder / "src/billing" / name).write_text(code)
    env = {**os.environ, "GO111MODULE": "off", "GOPATH": f"{folder}:/usr/share/gocode", "CGO_ENABLED": "0"}
    subprocess.run(["go", "build", "-o", "bin/billing", "billing"], cwd=folder, check=True, timeout=300, env=env)
    return folder / "bin/billing"
