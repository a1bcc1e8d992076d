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


def redirect(port: int, targets: dict[str, int]) -> None:
    """From now on, new connections that arrive at this port go to another one, which depends on their source address.
    The first source that matches counts. Call it only in a private network."""
    chain = f"ip names port_{port}"
    _nft("\n".join([
        "add table ip names", f"add chain {chain} {{ type nat hook prerouting priority -100; }}",
        f"flush chain {chain}",
        *(f"add rule {chain} ip saddr {source} tcp dport {port} dnat to :{to}" for source, to in targets.items())]))


def _libc(function: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")


class PrivateNetwork:
    """Moves the calling thread, and all that it starts until close(), into a new network namespace. So the machine's
    own firewall doesn't change."""

    def __init__(self) -> None:
        self._before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        _libc("unshare", CLONE_NEWNET)
        subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    def close(self) -> None:
        _libc("setns", self._before, CLONE_NEWNET)
        os.close(self._before)


class Zone:
    """The calling thread stays in a private network for good."""

    def __init__(self) -> None:
        PrivateNetwork()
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


class Hosts:
    """For a zone that is chosen only at the moment of the cut. Host N consists of the processes in the Unix group
    GROUP + N, or of those at an added address. The caller belongs to no host, and so always reaches all of them.
    Create this in a private network, before any server starts."""

    COUNT = 16
    GROUPS = range(GROUP, GROUP + COUNT)

    def __init__(self) -> None:
        """Each end of a connection marks it with the bit of its host."""
        _nft("""table ip hosts {
            chain sent { type filter hook output priority 0; }
            chain arrived { type filter hook prerouting priority 0; }
            chain cut_in { type filter hook input priority 0; }
            chain cut_out { type filter hook postrouting priority 0; }
        }""")
        self._mark("sent", {f"meta skgid {group}": host for host, group in enumerate(self.GROUPS)})

    @staticmethod
    def _mark(chain: str, hosts: dict[str, int]) -> None:
        _nft("\n".join(f"add rule ip hosts {chain} {match} ct mark set ct mark or {1 << host}"
                       for match, host in hosts.items()))

    def add_address(self, host: int, address: str) -> None:
        """Of another network namespace."""
        self._mark("arrived", {f"ip saddr {address}": host})

    def prefix(self, host: int) -> list[str]:
        """Runs a program on this host."""
        return ["setpriv", "--regid", str(self.GROUPS[host]), "--clear-groups"]

    def cut(self, *hosts: int) -> None:
        """Drops all packets between these hosts and the others."""
        zone = sum(1 << host for host in hosts)
        drop = f"ct mark and {zone} != 0 ct mark and {(1 << self.COUNT) - 1 - zone} != 0 drop"
        _nft(f"add rule ip hosts cut_in {drop}; add rule ip hosts cut_out oifname != lo {drop}")

    def heal(self) -> None:
        _nft("flush chain ip hosts cut_in; flush chain ip hosts cut_out")
