import asyncio
from gavel import AsyncGavel, Leadership


async def work(leadership: Leadership) -> None:
    while True:    # the task is cancelled before the lease ends
        print("write with", leadership.require(), flush=True)
        await asyncio.sleep(1)


async def main() -> None:
    async with AsyncGavel() as gavel:
        await gavel.run(work)


try:
    asyncio.run(main())
except KeyboardInterrupt:
    pass
