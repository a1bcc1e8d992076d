"""Python program for ../test_fakes.py: fakes.py fake|real"""

from __future__ import annotations

import queue
import sys
import threading
from collections.abc import Callable

from gavel import Gavel, Leadership, Lock, LockError, Undecided
from gavel_fake import FakeGavel


def say(*words: object) -> None:
    print(*(str(word).lower() if isinstance(word, bool) else word for word in words))


def start(function: Callable[[], object]) -> threading.Thread:
    thread = threading.Thread(target=function, daemon=True)
    thread.start()
    return thread


def locked(gavel: Gavel, work: Callable[[Lock], object] = Lock.require, wait: float | None = 0, slots: int = 1):
    """The result of the work, or the code of the error."""
    try:
        with gavel.lock("order 42", wait, slots) as lock:
            return work(lock)
    except LockError as error:
        return error.code


def leadership(fake: FakeGavel) -> None:
    say("new", fake.is_leader(), fake.holder().is_self)
    first = fake.lead()
    say("lead", fake.is_leader(), fake.holder().is_self, fake.token() == first)
    fake.follow()
    say("follow", fake.is_leader())
    say("again", fake.lead() > first)
    changes, events = queue.Queue(), queue.Queue()
    fake.on_change(lambda leader, token: changes.put(leader))
    for change in (fake.follow, fake.lead, fake.lead, fake.follow):
        change()
    say("changes", *[int(changes.get()) for _ in range(6)])

    def work(leadership: Leadership) -> None:
        events.put(leadership)
        if not finish:
            leadership.wait(None)
    finish = False
    running = start(lambda: fake.run(work))
    token = fake.lead()
    say("run", fake.is_leader(), (current := events.get()).token == token)
    fake.follow()
    say("cancelled", current.cancelled(), fake.is_leader())
    finish = True
    token = fake.lead()
    say("rerun", events.get().token == token)
    running.join()
    fake.attach(events.put)
    before = fake.is_leader()
    fake.follow()
    say("revoked", before, events.get() == token)
    fake.detach()


def jobs(fake: FakeGavel) -> None:
    tokens = []
    say("job", *[fake.job("a", 3600, tokens.append) for _ in range(2)], tokens[1] > tokens[0])
    fake.skip_job("a")
    say("skip", *[fake.job(name, 3600, tokens.append) for name in "baa"])
    say("retries", fake.job("a", 3600, tokens.append, retries=3))
    for _ in range(2):
        fake.job("a", 3600, lambda _, due: print("due", due), due="any time")
        fake.set_due("2027-01-08T01:00:00.000Z")


def locks(fake: FakeGavel) -> None:
    say("lock", locked(fake) < locked(fake))
    fake.hold_lock("order 42")
    results = []
    waiting = start(lambda: results.append(locked(fake, lambda lock: True, wait=None)))
    say("held", locked(fake), locked(fake, wait=0.05))
    fake.free_lock("order 42")
    waiting.join()
    say("freed", *results)

    def nest(lock: Lock) -> str:
        return f"{lock.slot} {locked(fake, nest, slots=2)}"
    say("slots", locked(fake, nest, slots=2))
    say("other", locked(fake, lambda lock: locked(fake, slots=3), slots=2))

    def lose(lock: Lock) -> None:
        fake.lose_lock("order 42")
        results[0] = lock.cancelled()
    code = locked(fake, lose)
    say("lost", *results, code)
    say("relock", locked(fake, lambda lock: True))


def real(gavel: Gavel) -> None:
    say("is_leader", gavel.is_leader())
    say("problem", *gavel.problem)
    try:
        gavel.run(print)
    except RuntimeError as error:
        say("run", error)
    try:
        gavel.job("a", 3600, print)
    except Undecided as error:
        say("job", error)
    try:
        with gavel.lock("a"):
            pass
    except LockError as error:
        say("lock", error.code, error)


if sys.argv[1] == "real":
    real(Gavel())
else:
    with FakeGavel() as client:
        for part in (leadership, jobs, locks):
            part(client)
