"""Keeps signed requests in order at exchanges that reject a nonce unless it exceeds the last one accepted.

Sources: Kraken Spot REST API, "Authentication"; WhiteBIT, "Private HTTP API Authentication".
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

from core.exchanges.connectors.ccxt.pace import PURPOSE, Purpose


class NonceOrder:
    """Signs and sends one request at a time for one API key, because concurrent HTTP requests overtake each other."""

    def __init__(self) -> None:
        self._turn = asyncio.Lock()
        self._query_turn = asyncio.Lock()
        """Lets one query at a time wait for `_turn`, so that an order overtakes the others."""
        self._last = 0

    def apply_to(self, exchange: Any) -> None:
        """Patch `exchange` so that each signed request waits for the previous response, and has a higher nonce."""
        fetch, throttle, clock_nonce = exchange.fetch2, exchange.throttle, exchange.nonce

        def nonce() -> int:
            # ccxt uses the time in milliseconds, which can repeat or be set back.
            self._last = max(self._last + 1, clock_nonce())
            return self._last

        async def in_turn(path: str, api: Any, method: str, params: Any, *rest: Any) -> Any:
            config = rest[-1]  # ccxt 4.5.64 passes headers and a body before it, 4.5.98 does not
            # Throttle first: a request that waits for the rate limit must not hold up the others.
            await throttle(exchange.calculate_rate_limiter_cost(api, method, path, params, config))
            if "private" not in api:
                return await fetch(path, api, method, params, *rest)
            is_order = PURPOSE.get() is Purpose.ORDER
            async with contextlib.nullcontext() if is_order else self._query_turn, self._turn:
                return await fetch(path, api, method, params, *rest)

        exchange.nonce, exchange.fetch2, exchange.throttle = nonce, in_turn, _already_throttled


async def _already_throttled(cost: float | None = None) -> None:
    """Replace the throttle inside ccxt's `fetch2`, which would charge each request a second time."""
