"""Paper trading: the session's own venue quotes the exchange's current order books."""

from __future__ import annotations

from collections.abc import Sequence

from core.exchanges.local.liquidity import Level
from core.market.live.books import LiveBooks
from core.market.live.live_market import LiveMarket


class LivePrices:
    """The `core.exchanges.local.process.PriceSource` of a live market. Steps follow the clock, and prices move within a
    step."""

    def __init__(self, market: LiveMarket, books: LiveBooks, closes: Sequence[int]) -> None:
        """`closes` holds the prices, in ticks, to use until order books arrive."""
        self.market = market
        self.books = books
        self._closes = list(closes)
        self._seen: tuple[int, list[bool]] = (-1, [])

    def advance_to(self, step: int) -> Sequence[int]:
        """Return each instrument's latest known mid price, in ticks."""
        for at in range(len(self._closes)):
            middle = self.books.middle(at)
            if middle is not None:
                self._closes[at] = max(1, round(middle))
        return tuple(self._closes)

    @property
    def has_changed(self) -> bool:
        """Whether a book has changed, gone stale or become usable again since the last call."""
        usable = [self.books.is_usable(at) for at in range(len(self._closes))]
        before, self._seen = self._seen, (self.books.changes, usable)
        return before != self._seen

    def recorded_book(self, instrument: int) -> tuple[list[Level], list[Level]]:
        """Return the instrument's bids and asks; both are empty if it is stale or halted, so that no order fills."""
        bids, asks = self.books.book(instrument)
        return list(bids), list(asks)
