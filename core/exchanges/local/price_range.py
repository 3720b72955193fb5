"""The price range execution rule: a sale is accepted, but expires instead of trading far below the reference price.

The reference price is a moving average, so the rule binds after a sudden fall, and ends as the average follows.

Source: Binance Spot API documentation, "Price Range Execution Rule". The average's window is our choice.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.exchanges.local.order_book import SELL, Match, NewOrder, OrderBook, Outcome
from core.exchanges.local.tape import Tape
from core.model.orders import TimeInForce

WINDOW_MS: Final = 300_000
"""The average covers this time, or one bar if that is shorter: a fast playback would otherwise average over months."""
BUCKETS: Final = 10


class ReferencePrices:
    """Averages each instrument's last price over the latest complete buckets of time."""

    def __init__(self, tape: Tape) -> None:
        self._tape = tape
        self._bucket_ms = max(min(WINDOW_MS, tape.bar_ms) // BUCKETS, 1)
        self._latest: dict[int, tuple[int, float]] = {}
        """By instrument, the end of the window that was last asked for, and its average."""

    def ticks(self, instrument: int, time_ms: int) -> float:
        """Return the reference price at `time_ms`; 0 if the instrument had not traded yet."""
        end_ms = time_ms - time_ms % self._bucket_ms
        known_ms, average = self._latest.get(instrument, (None, 0.0))
        if known_ms != end_ms:
            edges_ms = [end_ms - back * self._bucket_ms for back in range(BUCKETS, -1, -1)]
            closes = [bar.close for bar in self._tape.bars(instrument, edges_ms) if bar.close]
            average = sum(closes) / max(len(closes), 1)
            self._latest[instrument] = (end_ms, average)
        return average


def match_if_out_of_range(book: OrderBook, order_id: int, owner: int, new: NewOrder, floor_ticks: int) -> Match | None:
    """Match a sale that would reach a bid below `floor_ticks` only down to there. Return None for any other order."""
    if new.price_ticks >= floor_ticks or new.time_in_force is TimeInForce.POST_ONLY:
        return None
    lots_in_range, _ = book.cost(SELL, new.quantity_lots, floor_ticks)
    lots_in_limit, _ = book.cost(SELL, new.quantity_lots, new.price_ticks)
    if lots_in_range == lots_in_limit:
        return None
    in_force = TimeInForce.FOK if new.time_in_force is TimeInForce.FOK else TimeInForce.IOC
    match = book.submit(order_id, owner, SELL, floor_ticks, new.quantity_lots, in_force)
    return replace(match, outcome=Outcome.OUT_OF_RANGE) if match.outcome is Outcome.EXPIRED else match
