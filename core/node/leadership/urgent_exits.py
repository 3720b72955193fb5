"""Sends a `flatten`, or a fired stop's exit, while a slow strategy or slow pattern matching keeps a live cycle busy."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import Final

from core.node.leadership.exits import ExitSender

PATIENCE_S: Final = 0.25
"""An exit waits for work that ends within this time, because the step would otherwise have to be planned again."""
CHECK_INTERVAL_S: Final = 0.05


async def send_exits_during(work: Awaitable[None], exits: ExitSender) -> bool:
    """Await `work`, and return whether an exit was committed meanwhile. Raises like `ExitSender.advance`."""
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    sending = asyncio.create_task(_send_until(ended, exits))
    try:
        await work
        ended.set_result(None)
        return await sending
    finally:
        sending.cancel()


async def _send_until(ended: asyncio.Future[None], exits: ExitSender) -> bool:
    has_committed = False
    await asyncio.wait([ended], timeout=PATIENCE_S)
    while not ended.done():
        if exits.is_urgent:
            has_committed |= await exits.advance(waits=False)
        await asyncio.wait([ended], timeout=CHECK_INTERVAL_S)
    return has_committed
