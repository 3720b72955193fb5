"""Sends a `flatten`, or a fired stop's exit, while a slow strategy or slow pattern matching keeps a live cycle busy."""

from __future__ import annotations

import asyncio
from typing import Final, Self

from core.node.leader.due_orders import DueSender

PATIENCE_S: Final = 0.25
"""An exit waits for work that ends within this time, because the step would otherwise have to be planned again."""
CHECK_INTERVAL_S: Final = 0.05


class ExitsMeanwhile:
    """Sends urgent exits while its block runs; none without `exits`. Leaving it raises like `DueSender.advance`."""

    def __init__(self, exits: DueSender | None) -> None:
        self._exits = exits
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._sending: asyncio.Task[bool] | None = None
        self.has_committed = False
        """Whether an exit was committed during the block."""

    async def __aenter__(self) -> Self:
        if self._exits is not None:
            self._sending = asyncio.create_task(_send_until(self._ended, self._exits))
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if self._sending is None:
            return
        try:
            if error_type is None:
                self._ended.set_result(None)
                self.has_committed = await self._sending
        finally:
            self._sending.cancel()


async def _send_until(ended: asyncio.Future[None], exits: DueSender) -> bool:
    has_committed = False
    await asyncio.wait([ended], timeout=PATIENCE_S)
    while not ended.done():
        if exits.is_urgent:
            has_committed |= await exits.advance(waits=False)
        await asyncio.wait([ended], timeout=CHECK_INTERVAL_S)
    return has_committed
