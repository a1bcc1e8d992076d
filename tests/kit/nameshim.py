"""Gives one sidecar a fake resolver for the name redis.test."""

import os
import subprocess

SOURCE = os.path.join(os.path.dirname(__file__), "nameshim.c")


class NameShim:
    def __init__(self, folder, *addresses):
        self.library = os.path.join(str(folder), "nameshim.so")
        self.path = os.path.join(str(folder), "nameshim.names")
        self.log = os.path.join(str(folder), "nameshim.log")
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", self.library, SOURCE], check=True)
        open(self.log, "wb").close()
        self.resolve_to(*addresses)

    def url(self, port):
        return f"redis://redis.test:{port}"

    @property
    def env_offline(self):
        """Like `env`, but all other names are unknown and no name server is asked."""
        return {**self.env, "NAMESHIM_ALONE": "1"}

    @property
    def env(self):
        options = os.environ.get("ASAN_OPTIONS", "")
        return {"LD_PRELOAD": self.library, "NAMESHIM_FILE": self.path, "NAMESHIM_LOG": self.log,
                "ASAN_OPTIONS": options + ":verify_asan_link_order=0"}

    def resolve_to(self, *addresses):
        """Sets the addresses that redis.test resolves to. Without any, the name is unknown."""
        with open(self.path + ".new", "w") as f:
            f.write(" ".join(addresses) + "\n")
        os.replace(self.path + ".new", self.path)

    def block_lookups(self):
        """Blocks look-ups until the next resolve_to()."""
        self.resolve_to("hang")

    def resolve_slowly_to(self, *addresses: str) -> None:
        """Each look-up takes just over 5 s, as when the first name server is silent."""
        self.resolve_to("slow", *addresses)

    def lookups(self):
        """Returns (started, in flight, the most ever in flight at once)."""
        with open(self.log, "rb") as f:
            marks = f.read()
        under_way = most = 0
        for mark in marks:
            under_way += 1 if mark == ord("+") else -1
            most = max(most, under_way)
        return marks.count(b"+"), under_way, most
