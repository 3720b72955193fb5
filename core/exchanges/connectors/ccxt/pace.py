"""Paces a gateway's requests through ccxt, so that orders and cancels never wait behind queries.

ccxt's throttle is a single queue that earns no credit while idle: each request waits for the cost of the one before it,
however long ago that was. At Kraken, that is 6 s after listing the trades. So only orders and cancels pass through it.
A purchase may depend on a query too, so that waits only for the earlier ones at its own endpoint.
"""

from __future__ import annotations

import asyncio
import hashlib
import math
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from enum import Enum, auto
from typing import Any, Final

from core.exchanges.connectors.ccxt.order_ids import Ways
from core.market.live.budget.address_budget import AddressBudget, Bucket
from core.market.live.budget.ccxt_budget import CcxtBudget
from core.market.live.ccxt_market import ccxt_library
from core.market.live.request_budget import Counted, RequestBudget
from core.market.live.source import SourceError


class Purpose(Enum):
    """Why a task makes its requests."""

    QUERY = auto()
    ORDER = auto()
    """It places or cancels an order."""
    CONFIRMATION = auto()
    """It looks up the order that it has just placed or cancelled. Unlike other queries, this goes on during a pause."""


PURPOSE: ContextVar[Purpose] = ContextVar("ccxt_purpose", default=Purpose.QUERY)
_PATH: ContextVar[str] = ContextVar("ccxt_path", default="")
_IS_SIGNED: ContextVar[bool] = ContextVar("ccxt_is_signed", default=False)
_LEAD_S: Final = 10.0
"""How far queries may run ahead of the host's budget. Listing the open orders at Bitvavo alone costs 6 s."""
_KEY_QUERIES: Final = Bucket("queries", rate=0.98, burst=1.0)
"""Kraken's counter falls by 0.33 per second, which is slightly less than ccxt's costs assume."""


def note_costs(exchange: Any) -> None:
    """Patch `exchange` so that `GatewayBudget` knows each request's endpoint."""
    cost_of = exchange.calculate_rate_limiter_cost

    def noted_cost(api: Any, method: str, path: str, *rest: Any) -> float:
        _PATH.set(path)
        _IS_SIGNED.set("private" in api)
        # With `exchange.number = str`, ccxt 4.5.98 returns Binance's costs as text, on which its throttle stalls.
        return float(cost_of(api, method, path, *rest))

    exchange.calculate_rate_limiter_cost = noted_cost


class GatewayBudget(CcxtBudget):
    """Paces queries by the host's budget, which counts the orders too, or by the limit of their API key."""

    def __init__(self, name: str, ways: Ways, api_key: str) -> None:
        super().__init__(name, is_gateway=True, is_urgent=lambda: PURPOSE.get() is not Purpose.QUERY)
        self._ways = ways
        self._key = AddressBudget.of(f"{name}-{hashlib.sha256(api_key.encode()).hexdigest()[:8]}")
        self._key_turn = asyncio.Lock()
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._due_s: defaultdict[str, float] = defaultdict(float)
        """By endpoint, the monotonic time from which it may be queried again."""

    async def throttle(self, own_throttle: Callable[[], Awaitable[None]], cost_s: float, unit_s: float) -> None:
        """Wait for a request's turn. Raises ccxt's RateLimitExceeded for a query during a pause of the exchange."""
        if PURPOSE.get() is Purpose.ORDER:
            await own_throttle()
            self.shared.charge(cost_s)
            return
        try:
            if self._ways.key_burst_s and _IS_SIGNED.get():
                await self._wait_for_key(cost_s)
            else:
                await self._wait_for_host(cost_s)
        except SourceError as error:
            raise ccxt_library().RateLimitExceeded(str(error)) from None

    async def _wait_for_key(self, cost_s: float) -> None:
        burst_s = self._ways.key_burst_s
        limit = {"rateLimitType": Counted.WEIGHT, "interval": "SECOND", "intervalNum": burst_s, "limit": burst_s}
        async with self._key_turn:
            self._refuse_paused()
            while wait_s := self._key.pace(_KEY_QUERIES, RequestBudget([limit]), math.ceil(cost_s)):
                await asyncio.sleep(wait_s)

    async def _wait_for_host(self, cost_s: float) -> None:
        path = _PATH.get()
        async with self._turns[path]:
            await asyncio.sleep(self._due_s[path] - time.monotonic())
            await self.request(cost_s, unit_s=_LEAD_S / 2)  # The host's budget grants a gateway two units.
            self._due_s[path] = time.monotonic() + cost_s
