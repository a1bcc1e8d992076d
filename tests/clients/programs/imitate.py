"""imitate.py linux|darwin|windows PROGRAM ARGUMENT...: runs a Python program without what that system lacks."""

import asyncio  # noqa: F401  # on Linux, it needs some of what is removed below
import functools
import os
import runpy
import select
import socket
import sys
import time

DARWIN = [(time, "CLOCK_BOOTTIME"), (socket, "MSG_NOSIGNAL SO_PEERCRED"), (select, "poll")]
WINDOWS = [*DARWIN, (time, "clock_gettime clock_gettime_ns CLOCK_MONOTONIC CLOCK_REALTIME"),
           (socket, "AF_UNIX MSG_DONTWAIT"), (select, "POLLIN"),
           (os, "fork register_at_fork getuid geteuid getgid getegid getgroups")]

system, sys.argv = sys.argv[1], sys.argv[2:]
socket.socketpair = functools.partial(socket.socketpair, socket.AF_UNIX)  # for asyncio; Windows has one, too
for module, names in {"linux": [], "darwin": DARWIN, "windows": WINDOWS}[system]:
    for name in names.split():
        delattr(module, name)
if system == "windows":
    sys.modules.update(dict.fromkeys(("fcntl", "grp", "pwd", "resource", "termios")))
sys.platform = "win32" if system == "windows" else system
sys.path.insert(0, os.environ["GAVEL_CLIENTS"] + "/python")
runpy.run_path(sys.argv[0], run_name="__main__")
