"""asyncio program for ../test_fakes.py: fakes_asyncio.py fake|real"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable

from gavel import AsyncGavel, AsyncLock, Leadership, LockError, Undecided
from gavel_fake import FakeAsyncGavel


def say(*words: object) -> None:
    print(*(str(word).lower() if isinstance(word, bool) else word for word in words))


async def require(lock: AsyncLock) -> int:
    return lock.require()


async def locked(gavel: AsyncGavel, work: Callable[[AsyncLock], Awaitable[object]] = require,
                 wait: float | None = 0, slots: int = 1):
    """The result of the work, or the code of the error."""
    try:
        async with gavel.lock("order 42", wait, slots) as lock:
            return await work(lock)
    except LockError as error:
        return error.code


async def leadership(fake: FakeAsyncGavel) -> None:
    say("new", await fake.is_leader(), (await fake.holder()).is_self)
    first = fake.lead()
    say("lead", await fake.is_leader(), (await fake.holder()).is_self, await fake.token() == first)
    fake.follow()
    say("follow", await fake.is_leader())
    say("again", fake.lead() > first)
    changes, events = asyncio.Queue(), asyncio.Queue()
    fake.on_change(lambda leader, token: changes.put_nowait(leader))
    for change in (fake.follow, fake.lead, fake.lead, fake.follow):
        change()
    say("changes", *[int(await changes.get()) for _ in range(6)])

    async def work(leadership: Leadership) -> None:
        events.put_nowait(leadership)
        if not finish:
            await asyncio.Event().wait()
    finish = False
    running = asyncio.create_task(fake.run(work))
    token = fake.lead()
    say("run", await fake.is_leader(), (current := await events.get()).token == token)
    fake.follow()
    say("cancelled", current.cancelled(), await fake.is_leader())
    finish = True
    token = fake.lead()
    say("rerun", (await events.get()).token == token)
    await running
    fake.attach(events.put)
    before = await fake.is_leader()
    fake.follow()
    say("revoked", before, await events.get() == token)
    await fake.detach()


async def jobs(fake: FakeAsyncGavel) -> None:
    tokens = asyncio.Queue()
    say("job", *[await fake.job("a", 3600, tokens.put) for _ in range(2)], tokens.get_nowait() < tokens.get_nowait())
    fake.skip_job("a")
    say("skip", *[await fake.job(name, 3600, tokens.put) for name in "baa"])
    say("retries", await fake.job("a", 3600, tokens.put, retries=3))

    async def work(_: int, due: str) -> None:
        print("due", due)
    for _ in range(2):
        await fake.job("a", 3600, work, due="any time")
        fake.set_due("2027-01-08T01:00:00.000Z")


async def locks(fake: FakeAsyncGavel) -> None:
    say("lock", await locked(fake) < await locked(fake))
    fake.hold_lock("order 42")
    waiting = asyncio.create_task(locked(fake, wait=None))
    say("held", await locked(fake), await locked(fake, wait=0.05))
    fake.free_lock("order 42")
    say("freed", await waiting > 0)

    async def nest(lock: AsyncLock) -> str:
        return f"{lock.slot} {await locked(fake, nest, slots=2)}"
    say("slots", await locked(fake, nest, slots=2))
    say("other", await locked(fake, lambda lock: locked(fake, slots=3), slots=2))
    noticed = []

    async def lose(lock: AsyncLock) -> None:
        fake.lose_lock("order 42")
        noticed.append(lock.cancelled())
        await asyncio.Event().wait()  # the task is cancelled
    code = await locked(fake, lose)
    say("lost", *noticed, code)
    say("relock", await locked(fake) > 0)


async def real(gavel: AsyncGavel) -> None:
    say("is_leader", await gavel.is_leader())
    say("problem", *gavel.problem)
    try:
        await gavel.run(asyncio.sleep)
    except RuntimeError as error:
        say("run", error)
    try:
        await gavel.job("a", 3600, asyncio.sleep)
    except Undecided as error:
        say("job", error)
    try:
        async with gavel.lock("a"):
            pass
    except LockError as error:
        say("lock", error.code, error)


async def scenario() -> None:
    async with FakeAsyncGavel() as fake:
        for part in (leadership, jobs, locks):
            await part(fake)


asyncio.run(real(AsyncGavel()) if sys.argv[1] == "real" else scenario())
