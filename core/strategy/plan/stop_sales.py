"""Judges a purchase by the sale with which its stop would end it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from core.model.orders.rules import OrderGrid
from core.model.state.cash import fee_quanta
from core.model.stops import Distances, levels_of
from core.strategy.plan.books import Books

SLIPPAGE_BPS: Final = 100
"""A sale must be possible this far below the stop's level: an entry may fill below the close, and a sale follows the
level with a delay."""


class StopSales(NamedTuple):
    distances: Sequence[Distances]
    """By instrument; empty if no position gets a stop."""
    fee_ppm: int

    def is_possible(self, books: Books, at: int, *, bought_lots: int, grid: OrderGrid) -> bool:
        """Return whether, at its stop, the long position after a purchase at the close reaches the venue's minimums."""
        if not (grid.lots_min or grid.value_min_quanta):
            return True
        close = books.closes[at]
        lots = books.expected_lots[at] + bought_lots
        held_lots = min(max(books.held_lots[at], 0), lots)
        entry = (held_lots * books.entry_prices[at] + (lots - held_lots) * close) / lots
        best = max(books.tracks.best_close(at, 1), close)
        level_ticks = levels_of(1, entry, best, self.distances[at]).stop_ticks
        if not level_ticks:
            return True
        lots -= fee_quanta(bought_lots, self.fee_ppm)  # An exchange may take its commission in the bought coin.
        return grid.reaches_minimums(lots - lots % grid.order_lots, level_ticks - level_ticks * SLIPPAGE_BPS // 10_000)
