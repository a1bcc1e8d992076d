"""The example's loop for production, with pieces that only print the time. With the argument `alone`, it asks nobody,
because its parent holds the lock."""

import os
import signal
import sys
import time
import types

os.environ["DATABASE_URL"] = "unused"
sys.modules["psycopg2"] = types.ModuleType("psycopg2")

import loop  # noqa: E402


def piece(_: int) -> None:
    print(time.time(), flush=True)


signal.signal(signal.SIGTERM, lambda *_: loop.stopping.set())
if sys.argv[1:] == ["alone"]:
    piece(0)
    while not loop.stopping.wait(1):
        piece(0)
else:
    loop.poll(piece, work="20s")
