"""application.py run|ask: a program with the Python client. Prints CLOCK_BOOTTIME when it begins to work.

With `run` it is attached. With `ask` it only asks, once a second.
"""

import sys
import time

from gavel import Gavel, Leadership


def report() -> None:
    print(time.clock_gettime_ns(time.CLOCK_BOOTTIME), flush=True)


def work(leadership: Leadership) -> None:
    report()
    while not leadership.wait(1):
        pass


def ask(gavel: Gavel) -> None:
    led = False
    while True:
        leads = gavel.is_leader()
        if leads and not led:
            report()
        led = leads
        time.sleep(1)


if sys.argv[1] == "run":
    Gavel().run(work)
else:
    ask(Gavel())
