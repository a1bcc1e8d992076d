"""Uses deploy/example/sidecar.py. sidecar_files.py describes its arguments and output."""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from threading import Event

from sidecar import Busy, Job, lock, poll, until_sigterm


def say(*words: object) -> None:
    os.write(1, " ".join(map(str, (time.time() * 1000, *words))).encode() + b"\n")


def work(kind: str, token: int, is_over: Callable[[], bool], due: str = "") -> None:
    say("begin", kind, token, due)
    while (order := Path(kind).read_text()) != "finish":
        if order == "fail":
            raise ValueError("as ordered")
        if order == "exit":
            sys.exit(3)
        if order == "misuse":
            with lock(""):
                pass
        if order == "work" and is_over():
            return say("cancelled", kind, token)
        time.sleep(0.05)
    say("end", kind, token)


def piece(token: int, deadline: float) -> None:
    work("poll", token, lambda: time.monotonic() >= deadline)


def run(token: int, due: str, deadline: float) -> None:
    work("job", token, lambda: time.monotonic() >= deadline, due)


def take_lock(_: Event) -> None:
    def is_lost() -> bool:
        try:
            return not renew(0.1)
        except Exception:
            say("cancelled", "lock", token)
            raise

    try:
        with lock(os.environ["NAME"], wait=os.environ["WAIT_S"] + "s") as renew:
            token = renew(0)
            work("lock", token, is_lost)
        say("returned", "lock")
    except Exception as error:
        say("busy" if isinstance(error, Busy) else "failed", "lock")


job = Job(os.environ["NAME"], run, once_per="1d", due=os.environ["DUE"], max_time=os.environ["MAX_TIME_S"] + "s")
tasks = {"poll": lambda stop: poll(stop, piece, work=os.environ["WORK_S"] + "s"), "job": job.keep_calling,
         "lock": take_lock}
if sys.argv[1] == "make-up":
    job.make_up(sys.argv[2])
else:
    until_sigterm(*(tasks[kind] for kind in sys.argv[1:]))
