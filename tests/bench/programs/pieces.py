"""The example's loop for production, with pieces that only print the time. With the argument `alone`, it asks nobody,
because its parent holds the lock."""

import sys
import time
from threading import Event

from sidecar import poll, until_sigterm


def piece(*_: object) -> None:
    print(time.time(), flush=True)


def alone(stop: Event) -> None:
    piece()
    while not stop.wait(1):
        piece()


until_sigterm(alone if sys.argv[1:] == ["alone"] else lambda stop: poll(stop, piece, work="20s"))
