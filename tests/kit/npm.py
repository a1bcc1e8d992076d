"""Packages for the manual's Node programs."""

import subprocess

import pytest

NODE_PG = "pg@8.23.1"


def install_pg(folder: str) -> None:
    """Debian's node-pg can't be installed beside a Node from elsewhere."""
    done = subprocess.run(["npm", "install", "--prefix", folder, "--prefer-offline", "--ignore-scripts", "--save-exact",
                           "--no-audit", "--fetch-retries=1", NODE_PG], capture_output=True, text=True, timeout=150)
    if done.returncode != 0:
        pytest.skip(f"cannot download from npm: {done.stderr[:200]!r}")
