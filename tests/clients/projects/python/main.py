import asyncio
from gavel import AsyncGavel, Gavel


async def work(token: int) -> None:
    print("work")


async def call_job() -> bool:
    async with AsyncGavel() as gavel:
        return await gavel.job("import", 60, work, now=True)


with Gavel() as gavel:
    print("token", gavel.require_leader())
    wrong: str = gavel.token()  # type: ignore[assignment]  # --strict fails unless this is an error
assert asyncio.run(call_job())
