"""The guards of released versions, from git's history."""

import subprocess

import pytest

from kit.readme import ROOT

# Up to 0.5.0, postgres.sql was the only guard for a SQL database, and it did not change.
COMMITS = {"0.5.0": "1a187febd0e01afadc4f2f4fd30e870e94989d51", "0.6.0": "2b0cd3e5613eeef5741331f802d2b14d050b47c6",
           "0.7.0": "401ce7562af17c68176e1ca5b3bcc075fe04e3ea"}


def released_guard(name: str, version: str) -> str:
    done = subprocess.run(["git", "show", f"{COMMITS[version]}:sidecar/clients/guards/{name}"], cwd=ROOT,
                          capture_output=True, text=True)
    if done.returncode != 0:
        pytest.skip(f"version {version} is not in this clone's history")
    return done.stdout
