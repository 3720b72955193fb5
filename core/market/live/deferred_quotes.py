"""Puts off converting best quotes during the quiet period, when an order needs only those of its own instrument.

Every quote is still passed on, in order for each instrument. A quote that could be a price jump is never put off, so
the gateway halts as early as it would otherwise.
"""

from __future__ import annotations

import asyncio
from typing import Final, TypeAlias

from core.market.live.source import BookTeller, UnitScale

MOVE_MAX: Final = 1.5
"""Two waiting quotes differ by less than the square of this factor, which must stay below the gateway's `JUMP`."""
WAITING_MAX: Final = 64
"""Maximum number of waiting quotes of one instrument."""
_UNITS_MAX: Final = 1e18
"""Fewer ticks or lots than this always convert, so that an invalid quote is found when it arrives."""

Quote: TypeAlias = tuple[str | float, str | float, str | float, str | float]
"""Bid, its quantity, ask and its quantity, as the exchange sent them."""


class DeferredQuotes:
    """Converts the quotes of one stream to ticks and lots, and passes them to `told`."""

    def __init__(self, scale: UnitScale, told: BookTeller) -> None:
        self._scale = scale
        self._told = told
        self._waiting: dict[int, list[Quote]] = {}
        self._bands: dict[int, tuple[float, float]] = {}
        """By instrument, the prices between which a quote may wait."""
        self._timer: asyncio.TimerHandle | None = None

    def add(self, at: int, quote: Quote, delay_s: float) -> None:
        """Pass on a quote of instrument `at` within `delay_s`. Raises ValueError or ArithmeticError if invalid."""
        waiting = self._waiting.setdefault(at, [])
        if delay_s and len(waiting) < WAITING_MAX and self._is_ordinary(at, quote):
            waiting.append(quote)
            self._timer = self._timer or asyncio.get_running_loop().call_later(delay_s, self.flush)
        else:
            self.catch_up(at)
            self._convert(at, quote)

    def catch_up(self, at: int) -> None:
        for quote in self._waiting.pop(at, ()):
            self._convert(at, quote)

    def flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for at in list(self._waiting):
            self.catch_up(at)

    def _is_ordinary(self, at: int, quote: Quote) -> bool:
        bid, bid_quantity, ask, ask_quantity = map(float, quote)
        (low, high), most = self._bands.get(at, (0.0, 0.0)), _UNITS_MAX * self._scale.lot_sizes[at]
        return low < bid <= ask < high and 0 < bid_quantity < most and 0 < ask_quantity < most

    def _convert(self, at: int, quote: Quote) -> None:
        bids, asks = self._scale.book(at, [quote[:2]], [quote[2:]])
        if bids and asks:
            ticks, tick_size = (bids[0][0], asks[0][0]), self._scale.tick_sizes[at]
            self._bands[at] = max(ticks) / MOVE_MAX * tick_size, min(min(ticks) * MOVE_MAX, _UNITS_MAX) * tick_size
        self._told(at, bids, asks)
