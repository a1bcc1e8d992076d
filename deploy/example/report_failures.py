"""A loop with gavel's Python client that lets another replica try if its work keeps failing.

Each report gets a yes, which adds up to 2 s to a takeover after a shutdown or a crash.
See "Report failures" in deploy/docs/guides/clients.md.
"""

import logging
import signal
from contextlib import closing
from http.client import HTTPConnection

from gavel import Gavel, Leadership


def save(token: int) -> None:  # your work: send the token with each write
    print("write with", token, flush=True)


def report(failing: bool) -> None:
    try:
        with closing(HTTPConnection("localhost:4040", timeout=1)) as sidecar:
            sidecar.request("GET", f"/v1/leader?failing={failing}")
            sidecar.getresponse().read()
    except Exception as error:  # the work can go on without the report
        logging.warning("cannot report to gavel: %s", error)


def work(leadership: Leadership) -> None:
    failures = 0  # after three in a row, let another replica try
    while not leadership.wait(1):
        try:
            report(failures >= 3)
            save(leadership.require())
            failures = 0
        except Exception:
            logging.exception("saving failed; trying again")
            failures += 1


gavel = Gavel()
signal.signal(signal.SIGTERM, lambda *_: gavel.close())  # cancels the work
try:
    gavel.run(work)  # after close(), returns when the work has ended
except KeyboardInterrupt:  # Ctrl-C; run() has released leadership
    pass
