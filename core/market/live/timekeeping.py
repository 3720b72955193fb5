"""Synchronises a market source's clock by requesting the exchange's time regularly, or if messages seem late."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final, NoReturn

from core.market.live.quiet_period import QUIET
from core.market.live.source import MarketSource, SourceError
from net.tasks import cancel_all

FIRST_WAIT_S: Final = 3.0
LOOK_S: Final = 0.25


@contextlib.asynccontextmanager
async def keeping_time(source: MarketSource) -> AsyncIterator[None]:
    """Read the exchange's time before the block starts, check it while the block runs, and close `source` after it.

    If the exchange does not respond within `FIRST_WAIT_S`, the block starts with this machine's time.
    """
    checking = []
    try:
        with contextlib.suppress(SourceError, TimeoutError):
            async with asyncio.timeout(FIRST_WAIT_S):
                await source.clock_ms()
        checking.append(asyncio.create_task(_check_forever(source)))
        yield
    finally:
        await cancel_all(*checking)
        await source.close()


async def _check_forever(source: MarketSource) -> NoReturn:
    # The first check is immediate, and is more precise than the request that had to open the connection.
    while True:
        await QUIET.sleep(LOOK_S)
        if source.clock.begin_check():
            with contextlib.suppress(SourceError):  # the clock keeps running, and the streams report the outage
                await source.clock_ms()
