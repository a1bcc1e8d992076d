"""Reads gavel's Lua scripts, and recognizes their calls on the wire."""

import hashlib
import os

LUA = os.path.join(os.path.dirname(__file__), "..", "..", "sidecar", "store", "redis", "lua")
NAMES = ("acquire", "renew", "release")


def joined(*parts: str) -> bytes:
    text = b""
    for part in parts:
        with open(os.path.join(LUA, part + ".lua"), "rb") as f:
            text += f.read()
    return text


def script_text(name: str) -> bytes:
    return joined("server", "replicas", "common", name)


def is_script(name):
    """Returns a function that tells whether data calls this script, by hash or with its full
    text."""
    body = script_text(name)
    sha1 = hashlib.sha1(body).hexdigest().encode()
    return lambda data: sha1 in data or body in data
