"""Starts the user's strategies, without letting a slow import or `start` keep a node from protecting positions."""

from __future__ import annotations

import asyncio
from typing import Final

from core.model.records import Severity
from core.model.text.plain_text import without_controls
from core.node.context import NodeContext
from core.strategy.trader import Trader

JOIN_AFTER_S: Final = 3.0
STILL_STARTING: Final = "the strategy is still starting; until then, this node takes part only in stops and exits"


class StrategyStart:
    def __init__(self, context: NodeContext, trader: Trader) -> None:
        self._trader = trader
        self._state = context.state
        self._events = context.events
        self._task: asyncio.Task[None] | None = None

    async def begin(self) -> None:
        """Return when the node may join. It does so early only if prices move on, and the log holds the stops."""
        if not (self._trader.strategies and self._state.spec.is_live):
            await self._trader.start()
            return
        self._task = asyncio.create_task(self._trader.start())
        await asyncio.wait({self._task}, timeout=JOIN_AFTER_S)
        if self._task.done():
            self._task.result()
        else:
            self._events.add(Severity.INFO, STILL_STARTING)

    def report_restored(self) -> None:
        """Say which strategies continue from remembered values. Call it once the log has been replayed."""
        if labels := without_controls(", ".join(self._state.remembered.latest)):
            text = f"restored the remembered values of {labels}; to begin afresh, rename them and start a new session"
            self._events.add(Severity.INFO, text)

    async def wait(self) -> None:
        """Wait until every strategy has started or failed."""
        if self._task is not None:
            await asyncio.shield(self._task)

    async def stop(self) -> None:
        """Give up an unfinished start, and shut down the model processes."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait({self._task})
        await self._trader.stop()
