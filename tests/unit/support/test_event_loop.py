"""The tests' own event loop: what came while the process stood still counts before the time that went by."""

from __future__ import annotations

import asyncio
import socket
import time
from types import SimpleNamespace

import pytest

from tests.support.event_loop import LATE_S, SteadyLoop


@pytest.mark.slow
def test_an_answer_that_waits_in_a_socket_is_read_before_the_time_is_over() -> None:
    async def work() -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            ours.setblocking(False)
            loop = asyncio.get_running_loop()
            async with asyncio.timeout(4 * LATE_S):
                heard = asyncio.create_task(loop.sock_recv(ours, 1))
                await asyncio.sleep(0)
                theirs.send(b"x")
                time.sleep(8 * LATE_S)  # noqa: ASYNC251 (the process does not run)
                assert await heard == b"x"

    asyncio.run(work())


def test_timers_that_are_set_after_a_stall_keep_their_order(monkeypatch: pytest.MonkeyPatch) -> None:
    stalls_s = []
    clock = SimpleNamespace(monotonic=lambda: time.monotonic() + sum(stalls_s))
    monkeypatch.setattr("tests.support.event_loop.time", clock)

    async def work() -> None:
        fired = []
        stalls_s.append(2.0)
        for number in range(10):
            asyncio.get_running_loop().call_later(0.001, fired.append, number)
        await asyncio.sleep(0)
        await asyncio.sleep(0.001)
        assert fired == list(range(10))

    asyncio.run(work())


def test_time_goes_by_where_nothing_comes() -> None:
    async def work() -> None:
        async with asyncio.timeout(LATE_S):
            await asyncio.Event().wait()

    with pytest.raises(TimeoutError):
        asyncio.run(work())


def test_an_hour_that_nobody_works_in_is_over_at_once() -> None:
    async def work() -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, SteadyLoop)
        short, long = (asyncio.create_task(asyncio.sleep(seconds)) for seconds in (3_500.0, 3_700.0))
        await loop.pass_time(3_600.0, 0.0)
        assert (short.done(), long.done()) == (True, False)
        long.cancel()

    asyncio.run(work())
