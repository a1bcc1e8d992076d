import asyncio
from gavel import AsyncGavel, Gavel
from gavel_fake import FakeAsyncGavel, FakeGavel


async def work(token: int) -> None:
    print("work")


async def call_job() -> bool:
    async with AsyncGavel() as gavel:
        return await gavel.job("import", 60, work, now=True)


async def take_lock(gavel: AsyncGavel) -> int:
    async with gavel.lock("a", wait=0, slots=2) as lock:
        return lock.require()


with Gavel() as gavel:
    print("token", gavel.require_leader())
    wrong: str = gavel.token()  # type: ignore[assignment]  # --strict fails unless this is an error
assert asyncio.run(call_job())
fake: Gavel = FakeGavel()
assert fake.job("import", 60, lambda token, due: due.upper(), due="02:00Z", retries=0)
assert not fake.is_leader() and asyncio.run(take_lock(FakeAsyncGavel())) > 0
