"""Python test program for ../languages.py: program.py SOCKET ELECTION"""

import logging
import os
import sys
import threading
import time
from datetime import timedelta

sys.path.insert(0, os.environ["GAVEL_CLIENTS"] + "/python")
from gavel import Gavel, NotLeader, Undecided  # noqa: E402

gavel = Gavel(sys.argv[1], sys.argv[2])
finish = threading.Event()
go = threading.Event()  # lets on_revoke return
throws = "THROWS" in os.environ  # every callback fails
if throws:
    threading.excepthook = lambda args: say("failed")
    logging.getLogger("gavel").addFilter(lambda record: 1 / 0)


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def say_and_throw(*words):
    say(*words)
    if throws:
        raise ValueError(words)


def changed(leader: bool, token: object) -> None:
    say_and_throw("change", str(leader).lower(), token or "-")
    while leader and os.path.exists(os.environ.get("BLOCKER", "")):
        time.sleep(0.01)


def exit_if_asked() -> None:
    if "EXITS" in os.environ:
        sys.exit(1)


def revoked(token):
    say_and_throw("revoked", token, now_ns())
    if "SLOW" in os.environ:
        go.wait()


def churn():
    for _ in range(25):
        gavel.attach(revoked)
        gavel.detach()


def now_ns():
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


def require():
    try:
        return gavel.require_leader()
    except NotLeader as e:
        return f"not-leader {e}"


def work(leadership):
    say("started", leadership.token, now_ns())
    exit_if_asked()
    while not finish.is_set() and not leadership.wait(0.01):
        pass
    if leadership.cancelled():
        say("cancelled", leadership.token, now_ns())
    finish.wait()
    finish.clear()
    say("stopped", leadership.token, now_ns())
    if "FAILS" in os.environ:
        raise ValueError("as the test wants")


def run():
    try:
        gavel.run(work)
        say("returned")
    except ValueError:
        say("refused")


def work_on_job(*run: object) -> None:
    say("working", *run)
    exit_if_asked()
    finish.wait()
    finish.clear()
    if "FAILS" in os.environ:
        raise ValueError("as the test wants")


def run_job():
    try:
        timeout = int(os.environ.get("JOB_TIMEOUT_MS", 60000)) / 1000
        options = {"overlap": True, "overdue_after": timedelta(days=4)} if "JOB_OPTIONS" in os.environ else {}
        if "JOB_RETRIES" in os.environ:
            retries = os.environ["JOB_RETRIES"]
            options["retries"] = int(retries) if retries.isdecimal() else retries
        if "JOB_DUE" in os.environ:
            options["due"] = os.environ["JOB_DUE"]
        name = os.environ.get("JOB_NAME", "import")
        period = timedelta(milliseconds=int(os.environ.get("JOB_PERIOD_MS", 60000)))
        say("job", str(gavel.job(name, period, work_on_job, timeout=timeout, **options)).lower())
    except Undecided as e:
        say("job", "undecided", e)
    except ValueError:
        say("job", "failed")


def record(due, token):
    with open(os.environ["RUNS"], "a", encoding="ascii") as f:
        f.write(f"{due} {token}\n")


def schedule():
    while True:
        time.sleep(1 - time.time() % 1)
        due = round(time.time())
        say("called", str(gavel.job("tick", 1, lambda token: record(due, token))).lower())


for line in sys.stdin:
    verb = line.strip()
    if verb == "is_leader":
        say("is_leader", str(gavel.is_leader()).lower())
    elif verb == "token":
        say("token", gavel.token() or "-")
    elif verb == "require":
        say("require", require())
    elif verb == "holder":
        holder = gavel.holder()
        say("holder", *((holder.identity, str(holder.is_self).lower(), holder.address or "") if holder else "-"))
    elif verb == "problem":
        say("problem", *(gavel.problem or "-"))
    elif verb == "watch":
        gavel.on_change(changed)
    elif verb == "attach":
        try:
            gavel.attach(revoked)
        except RuntimeError:
            say("cannot")
    elif verb == "attach_only":
        gavel.attach()
    elif verb == "detach":
        gavel.detach()
        say("detached")
    elif verb == "close":
        gavel.close()
        say("closed")
    elif verb == "run":
        threading.Thread(target=run, daemon=True).start()
    elif verb == "job":
        threading.Thread(target=run_job, daemon=True).start()
    elif verb == "schedule":
        threading.Thread(target=schedule, daemon=True).start()
    elif verb == "finish":
        finish.set()
    elif verb == "go":
        go.set()
    elif verb == "churn":
        threads = [threading.Thread(target=churn) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        say("churned")
