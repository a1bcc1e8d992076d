"""Builds the Go code of "Go to production" into a static program.

The program reads DATABASE_URL, and stops at SIGTERM. Its driver is lib/pq, which needs `?sslmode=disable` in the URL
of a server without TLS.
"""

import os
import subprocess
from pathlib import Path

from kit.readme import block_with, guides

(PAGE,) = guides("production")
# What the page leaves to its reader.
MAIN = """package main

import (
    "context"
    "database/sql"
    "fmt"
    "log"
    "net/http"
    "os"
    "os/signal"
    "strconv"
    "syscall"
    "time"

    _ "github.com/lib/pq"
)

func main() {
    stop, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
    db, err := sql.Open("postgres", os.Getenv("DATABASE_URL"))
    if err != nil {
        log.Fatal(err)
    }
    poll(stop, db)
}

"""


def build(folder: Path, replacements: dict[str, str] | None = None) -> Path:
    """Each key of `replacements` must occur once in the page's code. A replacement may use the package `os`."""
    code = block_with("func poll(", PAGE)
    for old, new in (replacements or {}).items():
        assert code.count(old) == 1, f"{old} in:\n{code}"
        code = code.replace(old, new)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "billing.go").write_text(MAIN + code)
    subprocess.run(["go", "build", "-o", "billing", "billing.go"], cwd=folder, check=True, timeout=300,
                   env={**os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "CGO_ENABLED": "0"})
    return folder.resolve() / "billing"
