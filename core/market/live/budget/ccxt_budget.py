"""Applies the rate limits that a host's processes share to ccxt, which itself only throttles each object separately."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from math import ceil
from typing import Any, Final

from core.market.live.budget.address_budget import AddressBudget
from core.market.live.jitter import jitter
from core.market.live.request_budget import Counted, RequestBudget
from core.market.live.source import SourceError
from net.transport.retry_after import retry_after_s

PAUSE_S: Final = 30.0
"""Length of a pause if the refusal does not specify one."""
WAIT_S_MAX: Final = 30.0
"""A request for market data fails if it would have to wait longer than this."""
_CONNECTION_LIMITS: Final = {"kraken": (150, 10)}
_USUAL_CONNECTION_LIMIT: Final = (300, 5)
"""Connection limit as (attempts, minutes). ccxt does not know these, so Binance's applies to unlisted exchanges."""
_POLL_S: Final = 1.0


class CcxtBudget:
    """One client's share of an exchange's rate limits. It may serve any number of ccxt objects."""

    def __init__(self, name: str, *, is_gateway: bool = False, is_urgent: Callable[[], bool] = lambda: False) -> None:
        """`is_urgent` returns whether the current task places or cancels an order, which ignores rate-limit pauses."""
        self._name = name
        self._is_gateway = is_gateway
        self._is_urgent = is_urgent
        self.shared = AddressBudget.of(name, is_gateway=is_gateway)
        most, minutes = _CONNECTION_LIMITS.get(name, _USUAL_CONNECTION_LIMIT)
        row = {"rateLimitType": Counted.CONNECTIONS, "interval": "MINUTE", "intervalNum": minutes, "limit": most}
        self._limits = RequestBudget([row])
        self.last_status = 0
        """The HTTP status of the latest response if that was an error; otherwise 0."""

    async def throttle(self, own_throttle: Callable[[], Awaitable[None]], cost_s: float, unit_s: float) -> None:
        """Wait for ccxt's own throttle, and then for the limits shared on this host. Raises as `request` does."""
        await own_throttle()
        await self.request(cost_s, unit_s)

    async def request(self, cost_s: float, unit_s: float) -> None:
        """Wait until the exchange's rate limit allows a request. See `AddressBudget.occupy` for the arguments.

        Raises SourceError during a rate-limit pause, or if a market data request would wait more than `WAIT_S_MAX`.
        """
        self._refuse_paused()
        deadline_s = time.monotonic() + WAIT_S_MAX
        wait_s = 0.0 if self._is_gateway else self.shared.queue(cost_s, WAIT_S_MAX)
        while True:
            if wait_s:
                if not self._is_gateway and time.monotonic() + wait_s > deadline_s:
                    raise SourceError(f"the rate limit of {self._name} allows no request for {ceil(wait_s)} s", wait_s)
                await asyncio.sleep(wait_s)
                self._refuse_paused()
            if not (wait_s := self.shared.occupy(cost_s, unit_s)):
                return

    def _refuse_paused(self) -> None:
        if not self._is_urgent() and (wait_s := self.shared.paused_s()):
            raise SourceError(f"{self._name} asked for a pause in requests of {ceil(wait_s)} s", wait_s)

    async def connect(
        self, client: Any, open_client: Callable[[], Awaitable[None]], is_wanted: Callable[[], bool]
    ) -> None:
        """Open a WebSocket client of ccxt when the budget allows it, unless it is no longer wanted by then.

        This waits instead of failing, because a stream may need several connections, and one failure ends the whole
        stream.
        """
        while is_wanted():
            if wait_s := self.shared.paused_s() or self.shared.connect(self._limits):
                await asyncio.sleep(min(wait_s, _POLL_S) + jitter(0, 0.1))
                continue
            await open_client()
            if not client.isConnected:
                self.shared.note_failure()
            elif not self._is_gateway:
                self.shared.note_success()
            return

    def note_response(self, status: int, headers: Mapping[str, str]) -> None:
        """Record a response's HTTP status. If it is 418 or 429 (too many requests), pause requests to the exchange."""
        self.last_status = status if status >= 400 else 0
        if status in (418, 429):
            # Without Retry-After, the limit may apply to one endpoint only, so gateways are not paused.
            asked_s = retry_after_s(headers.get("Retry-After", ""), None)
            self.shared.pause(PAUSE_S if asked_s is None else asked_s, spares_gateways=asked_s is None)


class SharedThrottler:
    """Replaces a ccxt exchange's `throttler` with `CcxtBudget.throttle`."""

    def __init__(self, exchange: Any, budget: CcxtBudget) -> None:
        self._own = exchange.throttler
        self._unit_s = max(0.0, exchange.rateLimit / 1e3)
        self._budget = budget

    def __getattr__(self, name: str) -> Any:
        return getattr(self._own, name)

    async def __call__(self, cost: float | None = None) -> None:
        cost_s = self._unit_s * (1 if cost is None else cost)
        await self._budget.throttle(lambda: self._own(cost), cost_s, self._unit_s)
