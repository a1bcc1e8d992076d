"""A zone that can be cut off, although all servers listen on 127.0.0.1. Its processes are those that run in the Unix
group GROUP. Needs root, iproute2 and nftables."""

import ctypes
import os
import subprocess
from collections.abc import Iterable

GROUP = 64040
PREFIX = ("setpriv", "--regid", str(GROUP), "--clear-groups")  # runs a program in the zone
CLONE_NEWNET = 0x40000000
# Each end of a connection marks it: with 1 from inside the zone, and with 2 from outside. A dead server has no
# socket, so the ports of the zone's servers count too. Packets are dropped on input, where the sender gets no error.
RULES = f"""table ip zone {{
    set servers {{ type inet_service; }}
    chain marks {{
        type filter hook output priority 0
        meta skgid {GROUP} ct mark set ct mark or 1
        tcp dport @servers ct mark set ct mark or 1
        meta skgid != {GROUP} ct mark set ct mark or 2
    }}
    chain cut {{ type filter hook input priority 0; }}
}}"""


def _nft(rules: str) -> None:
    subprocess.run(["nft", "-f", "-"], input=rules + "\n", text=True, check=True)


class Zone:
    """Moves the calling thread, and all that it starts later, into a new network namespace for good. So the
    machine's own firewall doesn't change."""

    def __init__(self) -> None:
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "unshare: " + os.strerror(ctypes.get_errno()))
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        _nft(RULES)

    def add_servers(self, ports: Iterable[int]) -> None:
        _nft(f"add element ip zone servers {{ {', '.join(map(str, ports))} }}")

    def spare(self, port: int) -> None:
        """Keeps this port reachable during a cut."""
        _nft(f"insert rule ip zone cut tcp dport {port} accept; insert rule ip zone cut tcp sport {port} accept")

    def cut(self) -> None:
        _nft("add rule ip zone cut ct mark 3 drop")

    def cut_port(self, port: int) -> None:
        """Cuts only the connections to this port."""
        _nft(f"add rule ip zone cut tcp dport {port} drop")

    def heal(self) -> None:
        _nft("flush chain ip zone cut")
