"""Switches entries off after a price jump, until an operator has checked it.

The cause may be a split, a different recording at the same address, or a crash. Nodes cannot detect this, because they
all receive the same new prices.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from core.market.live.books import LiveBooks
from core.market.live.live_market import LiveMarket
from core.market.live.source import Level
from core.orders.gateway.kill_switch import KillSwitch

JUMP: Final = 4.0
"""A price change by this factor between two quotes stops entries. It is above 2, as a crash can halve a price."""
BACKLOG_S: Final = 5.0
"""For this long after a gap, a stream may still deliver quotes that were buffered before it."""


class JumpWatch:
    """Stops entries when a price changes by the factor `JUMP` or more between two quotes.

    Quotes are compared across a gap in the stream only if this gateway was active at both. While a standby heard
    nothing, the active gateway watched the prices, and trading may have followed them in small steps.
    """

    def __init__(self, market: LiveMarket, books: LiveBooks, switch: KillSwitch) -> None:
        self._market = market
        self._books = books
        self._switch = switch
        self._last: dict[int, tuple[int, int, float, bool]] = {}
        """By instrument: the last bid and ask in ticks, their monotonic time, and whether the gateway was active."""

    def on_quote(self, instrument: int, bids: Sequence[Level], asks: Sequence[Level]) -> None:
        if not bids or not asks:
            return
        bid, ask, is_active = bids[0][0], asks[0][0], self._switch.is_attached
        quote = bid, ask, time.monotonic(), is_active
        last_bid, last_ask, last_s, was_active = self._last.get(instrument, quote)
        self._last[instrument] = quote
        is_comparable = (was_active and is_active) or last_s > self._books.gap_s + BACKLOG_S
        if is_comparable and (ask * JUMP <= last_bid or bid >= last_ask * JUMP):
            spec = self._market.spec
            before, now = (f"{price * spec.tick_sizes[instrument]:,.10g}" for price in (last_bid, bid))
            self._switch.stop_entries(f"{spec.symbols[instrument]} jumped from {before} to {now} between two quotes")
