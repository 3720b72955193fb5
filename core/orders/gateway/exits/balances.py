"""Reads how much of each holding an exit or a stop order can sell."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from core.exchanges.connectors.connector import ConnectorError
from core.orders.gateway.reconciliation.reconciler import Reconciler

BALANCES_TIMEOUT_S: Final = 2.0
READING_PAUSE_S: Final = 0.5
"""Pause after reading balances or order books, so that no node can use up the venue's rate limit."""


async def read_free_lots(reconciler: Reconciler) -> Mapping[int, int]:
    """Return the lots that can be sold, by instrument. If the request fails, the last known locks apply."""
    try:
        async with asyncio.timeout(BALANCES_TIMEOUT_S):
            return await reconciler.read_free_lots()
    except (ConnectorError, TimeoutError):
        return reconciler.free_lots
