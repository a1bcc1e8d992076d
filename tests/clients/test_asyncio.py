"""AsyncGavel, and `with`. Its protocol code is Gavel's, which the other files test."""

from __future__ import annotations

import asyncio
import functools
import socket
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from clients.fake_sidecar import FakeSidecar
from clients.test_python import client, lease
from kit.clock import wait_stopped, wait_until


@pytest.fixture
def fake(folder: str, closing: Callable[[FakeSidecar], FakeSidecar]) -> FakeSidecar:
    sidecar = closing(FakeSidecar(folder + "/fake"))
    sidecar.accept_attach = True
    return sidecar


@pytest.fixture
def gavel(fake: FakeSidecar, closing: Callable[[object], object]) -> client.AsyncGavel:
    result = client.AsyncGavel(fake.path, timeout=20)
    closing(result._gavel)
    return result


def in_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    return functools.wraps(test)(lambda **fixtures: asyncio.run(asyncio.wait_for(test(**fixtures), 30)))


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.005)


async def grant(fake: FakeSidecar, token: int) -> None:
    await until(lambda: b"lease\n" in fake.received)
    lease(fake.attached[-1], token)


async def assert_not_released(fake: FakeSidecar) -> None:
    """Beats show that the attachment is open, and that no `done` was sent before them."""
    fake.attached[-1].sendall(b"beat 40\n")
    await until(lambda: fake.received.count(b"beat\n") > 3 or fake.detached)
    assert b"done 7\n" not in fake.received and not fake.detached


@in_loop
async def test_holder(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    fake.reply = b'{"leader":false,"holder":"b","holder_address":"http://b"}\n'
    assert await asyncio.gather(gavel.holder(), gavel.holder()) == [client.Holder("b", "http://b", False)] * 2
    fake.reply = b'{"leader":false,"holder":""}\n'
    assert await gavel.holder() is None


class Work:
    """Runs until it is cancelled, and then cleans up until the test lets it finish."""

    def __init__(self) -> None:
        self.started, self.stopping, self.finish = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def __call__(self, _: object) -> str:
        if self.finish.is_set():
            return "second call"
        self.started.set()
        try:
            return await asyncio.Future()
        finally:
            self.stopping.set()
            await asyncio.wait_for(self.finish.wait(), 30)


async def start_run(fake: FakeSidecar, gavel: client.AsyncGavel) -> tuple[Work, asyncio.Task[str | None]]:
    work = Work()
    run = asyncio.create_task(gavel.run(work))
    await grant(fake, 7)
    await work.started.wait()
    return work, run


@in_loop
async def test_a_revocation_waits_for_the_cleanup(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    work, run = await start_run(fake, gavel)
    assert await gavel.require_leader() == 7
    fake.attached[-1].sendall(b"revoke 7 60000\n")
    await work.stopping.wait()
    await assert_not_released(fake)
    work.finish.set()
    await until(lambda: b"done 7\n" in fake.received)
    await grant(fake, 8)
    assert await run == "second call"
    await until(lambda: fake.detached)


@in_loop
async def test_a_cancelled_run_waits_for_the_cleanup(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    work, run = await start_run(fake, gavel)
    run.cancel()
    await work.stopping.wait()
    run.cancel()
    await assert_not_released(fake)
    work.finish.set()
    await until(lambda: run.cancelled() and fake.detached)


@pytest.mark.parametrize("cause", ["expiry", "lost sidecar", "close"])
@in_loop
async def test_work_is_cancelled(fake: FakeSidecar, gavel: client.AsyncGavel, cause: str) -> None:
    async with gavel:
        work, run = await start_run(fake, gavel)
        work.finish.set()
        if cause == "expiry":
            lease(fake.attached[-1], 7, 6200)  # work is cancelled 6 s before the end
            await work.stopping.wait()
            assert await gavel.is_leader()
        elif cause == "lost sidecar":
            fake.attached[-1].shutdown(socket.SHUT_RDWR)
            await until(lambda: len(fake.attached) == 2)
        assert not run.done()
    assert await run is None and work.stopping.is_set()


@in_loop
async def test_an_error_ends_run(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    async def fail(_: object) -> None:
        raise ValueError
    with pytest.raises(ValueError):
        await asyncio.gather(gavel.run(fail), grant(fake, 7))
    await until(lambda: fake.detached)


@in_loop
async def test_an_error_of_cancelled_work_is_only_logged(fake: FakeSidecar, gavel: client.AsyncGavel,
                                                         caplog: pytest.LogCaptureFixture) -> None:
    async def work(leadership: client.Leadership) -> str:
        if leadership.token == 8:
            return "second call"
        fake.attached[-1].sendall(b"revoke 7 60000\n")
        try:
            return await asyncio.Future()
        finally:
            raise ConnectionError("the cleanup has failed")
    run = asyncio.create_task(gavel.run(work))
    await grant(fake, 7)
    await until(lambda: b"done 7\n" in fake.received or run.done())
    await grant(fake, 8)
    assert await run == "second call"
    assert "ConnectionError: the cleanup has failed" in caplog.text


@in_loop
async def test_on_revoke_is_awaited(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    stopped = asyncio.Event()
    gavel.attach(lambda token: stopped.wait())
    await grant(fake, 7)
    fake.attached[-1].sendall(b"revoke 7 60000\n")
    await assert_not_released(fake)
    stopped.set()
    await until(lambda: b"done 7\n" in fake.received)


@in_loop
async def test_on_change_runs_in_the_loop(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    fake.reply, calls = fake.leader(7, 60_000), []
    gavel.on_change(lambda *change: calls.append((*change, asyncio.get_running_loop())))
    await until(lambda: calls)
    assert calls[0] == (True, 7, asyncio.get_running_loop())


@in_loop
async def test_a_reply_expires_while_the_loop_is_busy(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    fake.reply = fake.leader(7, 200)
    asyncio.get_running_loop().call_soon(lambda: (wait_until(lambda: fake.received), time.sleep(0.2)))
    assert await gavel.token() is None
    fake.reply = fake.leader(7, 60_000)
    assert await gavel.token() == 7


@in_loop
async def test_a_job_that_does_not_succeed(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    work = Work()
    with pytest.raises(client.Undecided):
        await gavel.job("import", 60, work, timeout=0.05)
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(gavel.job("import", 60, work), 0.05)
    fake.job_reply = b"done pod-b 3000\n"
    assert not await gavel.job("import", 60, work) and not work.started.is_set()
    fake.job_reply = b"run 7\n"
    job = asyncio.create_task(gavel.job("import", 60, work))
    await work.started.wait()
    work.finish.set()
    job.cancel()
    await until(job.cancelled)
    assert [status for _, status in fake.ended] == [b"1"]


@in_loop
async def test_a_run_that_is_granted_during_close_fails(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    work, fake.job_reply = Work(), b"run 7\n"
    job = asyncio.create_task(gavel.job("import", 60, work))
    await asyncio.sleep(0)
    call, = gavel._gavel._jobs
    assert call.decision.result(20) == (7,)  # this blocks the loop, so the work cannot start yet
    await gavel.close()
    with pytest.raises(client.Undecided, match="closed"):
        await job
    assert not work.started.is_set() and [status for _, status in fake.ended] == [b"1"]


@in_loop
async def test_a_busy_executor_delays_nothing(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    loop, free = asyncio.get_running_loop(), threading.Event()
    loop.set_default_executor(ThreadPoolExecutor(1))
    busy = loop.run_in_executor(None, free.wait, 20)
    fake.reply, fake.job_reply = fake.leader(7, 60_000), b"run 7\n"
    cancelled, *others = [asyncio.create_task(gavel.token()) for _ in range(200)]
    loop.call_soon(cancelled.cancel)
    assert set(await asyncio.gather(*others)) == {7}
    assert await gavel.job("import", 60, lambda token: asyncio.sleep(0)) and fake.ended
    gavel.attach()
    await gavel.detach()
    assert not busy.done()
    free.set()


@in_loop
async def test_on_change_skips_a_yes_that_has_ended(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    replies, calls = iter([fake.leader(7, 100)]), []
    fake.reply = lambda: next(replies, None)
    gavel.on_change(lambda leader, token: calls.append(leader))
    wait_until(lambda: len(fake.watching) == 2)  # blocks the loop until the retry, 100 ms later
    await until(lambda: calls)
    assert calls == [False]


@pytest.mark.parametrize("leads", [False, True])
def test_on_change_holds_back_a_yes_that_expired_in_a_stall(leads: bool, fake: FakeSidecar, gavel: client.AsyncGavel,
                                                            monkeypatch: pytest.MonkeyPatch) -> None:
    """The yes waits for the loop. After the stall, the loop runs before the client's thread has read anything."""
    fake.reply, calls, now, read = None, [], client._now, client._Connection.read
    reading_again: list[client._Connection] = []

    def note_read(connection: client._Connection, timeout: float | None) -> object:
        if connection.answered:
            reading_again.append(connection)
        return read(connection, timeout)
    monkeypatch.setattr(client._Connection, "read", note_read)

    async def stall() -> None:
        gavel.on_change(lambda leader, token: calls.append(leader))
        wait_until(lambda: fake.watching)[0].sendall(fake.leader(7, 60_000))
        # If the clock jumped before the thread had set its next timeout, the thread would rightly say no.
        watch = gavel._gavel._watches[0]
        wait_until(lambda: watch._reported == (7,) and watch.connection in reading_again)
        monkeypatch.setattr(client, "_now", lambda: tuple(clock + 100 * 10**9 for clock in now()))
        await asyncio.sleep(0.1)
        assert not calls
        fake.watching[0].sendall(fake.leader(7, 60_000, ahead_ms=160_000) if leads else b"follower pod-b\n")
        await until(lambda: calls)
    in_loop(stall)()
    assert calls == [leads]


def test_on_change_says_no_after_its_loop_has_closed(fake: FakeSidecar, gavel: client.AsyncGavel) -> None:
    fake.reply, calls = None, []

    async def lead() -> None:
        gavel.on_change(lambda leader, token: calls.append(leader))
        await until(lambda: fake.watching)
        fake.watching[0].sendall(fake.leader(7, 60_000))
        await until(lambda: calls)
    in_loop(lead)()
    fake.watching[0].sendall(b"follower pod-b\n")
    wait_stopped(lambda: calls == [True, False], 10, "the callback is told no")


def test_gavel_refuses_an_async_function(fake: FakeSidecar) -> None:
    fake.job_reply = b"run 7\n"
    with pytest.raises(TypeError, match="use AsyncGavel"):
        client.Gavel(fake.path).job("import", 60, asyncio.sleep)
    assert [status for _, status in fake.ended] == [b"1"]


def test_on_change_refuses_an_async_callback(fake: FakeSidecar) -> None:
    for kind in (client.Gavel, client.AsyncGavel):
        with pytest.raises(TypeError, match="pass a plain function"):
            kind(fake.path).on_change(asyncio.sleep)


def test_with_closes_the_client(fake: FakeSidecar) -> None:
    with client.Gavel(fake.path) as gavel:
        gavel.attach()
        wait_until(lambda: fake.attached, 10, "it attaches")
    wait_until(lambda: fake.detached, 10, "the attachment ends")
