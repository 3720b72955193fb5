"""A copy of everything in the replicated state that a step's plan depends on.

The log moves on while a strategy computes. Nodes arrive at the same plan only if they start from the same entry.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from core.model.orders.rules import OrderGrid
from core.model.state.entries import OpenDecision
from core.model.state.last_exits import LastExits
from core.model.state.limits import Limits
from core.model.state.lot_fractions import LotFractions
from core.model.state.machine import SwarmState
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import PositionTracks
from core.model.state.remembered import RememberedValues
from core.model.state.shortfalls import Shortfall
from core.model.state.stops import BarLoss
from core.model.toggles import Toggles
from core.strategy.plan.books import Books, books_at
from net.frozen import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Basis:
    """The state after log entry `index`. The fields are those of `SwarmState` and its `Portfolio`."""

    index: int
    is_live: bool
    positions: NDArray[np.int64]
    reserved_buy: NDArray[np.int64]
    reserved_sell: NDArray[np.int64]
    cash: int
    starting_cash: int
    fractions: LotFractions
    entry_prices: list[float]
    tracks: PositionTracks
    late_fills: Mapping[int, int]
    shortfalls: Mapping[int, Shortfall]
    decided_steps: list[int]
    open_orders: tuple[OpenDecision, ...]
    in_doubt: frozenset[str]
    limits: Limits
    grids: Sequence[OrderGrid]
    toggles: Toggles
    parameters: Mapping[str, float]
    remembered: RememberedValues
    closing: tuple[int, ...]
    """The instruments that `flatten` is closing."""
    last_report: int | None = None
    """None unless a stop can fire within the bar."""
    bar_losses: tuple[BarLoss, ...] = ()
    order_lots: Sequence[int] = ()
    tick_sizes: Sequence[float] = ()
    last_exits: LastExits | None = None

    @classmethod
    def of(cls, state: SwarmState) -> Basis:
        portfolio = state.portfolio
        reserved_sell = portfolio.reserved_sell.copy()
        if state.spec.is_live and not state.limits.short_max_bps:
            # A sale in doubt may have been repeated, but the exchange fills no more than the position.
            reserved_sell = np.minimum(reserved_sell, np.maximum(portfolio.positions, 0))
        return cls(
            index=state.applied_index,
            is_live=state.spec.is_live,
            positions=portfolio.positions.copy(),
            reserved_buy=portfolio.reserved_buy.copy(),
            reserved_sell=reserved_sell,
            cash=portfolio.cash,
            starting_cash=portfolio.starting_cash,
            fractions=portfolio.fractions,
            entry_prices=state.entry_prices(),
            tracks=state.tracks.copy(),
            late_fills=dict(state.late_fills),
            shortfalls=state.shortfalls.by_instrument,
            decided_steps=state.decided_step.tolist(),
            open_orders=tuple(each for name, each in state.open_decisions.items() if name not in state.stops.orders),
            in_doubt=frozenset(state.generations.in_doubt),
            limits=state.limits,
            grids=state.venue_rules.grids,
            toggles=state.toggles,
            parameters=state.parameters,
            remembered=state.remembered,
            closing=state.trading_change.closing if state.trading_change else (),
            last_report=state.last_report if state.has_stops_within_bar else None,
            bar_losses=tuple(state.stops.losses.values()),
            order_lots=state.spec.order_lots,
            tick_sizes=state.spec.tick_sizes,
            last_exits=state.last_exits,
        )

    def average_prices(self) -> list[float]:
        return self.entry_prices

    def books(self, step: int, closes: list[int], missed: Mapping[int, list[int]]) -> Books:
        """Return the account at the start of `step`, even if part of the step is already decided."""
        # On a recording no order is sent until its whole step is decided, so none of these has a fill.
        unsent = () if self.is_live else [each for each in self.open_orders if each.step == step]
        books = books_at(step, closes, self, self.tracks, unsent, order_lots=self.order_lots)
        if missed or self.shortfalls or self.last_exits:
            books = replace(books, missed=missed or None, shortfalls=self.shortfalls, last_exits=self.last_exits)
        if self.in_doubt:
            instruments = (each.instrument for each in self.open_orders if each.client_order_id in self.in_doubt)
            books = replace(books, in_doubt=frozenset(instruments))
        remainders = books.tracks.remainders(books.held_lots, books.closes, self.grids)
        expected = remainders
        if books.expected_lots is not books.held_lots:
            expected = books.tracks.remainders(books.expected_lots, books.closes, self.grids)
        if not (remainders or expected):
            return books
        return replace(books, remainders=tuple(remainders), expected_remainders=tuple(expected))

    def lost_within_bar(self, step: int) -> int:
        """Return the quanta that stops and transfers have lost within the bar of `step`, since the previous close."""
        return sum(each.quanta for each in self.bar_losses if each.after_step == step - 1)

    def awaits_orders_before(self, step: int) -> bool:
        """Return whether an order of an earlier step is still under way, as it is while the gateway has a backlog."""
        return any(each.step < step and each.client_order_id not in self.in_doubt for each in self.open_orders)


def paid_in_quanta(account: Basis | Portfolio, marks: NDArray[np.int64]) -> int:
    """Return the starting equity plus all deposits and corrections of the books, less all withdrawals.

    Coins that arrive before their first bar are booked at one tick until then, so they count at `marks` instead.
    """
    unvalued = (at for at, price in enumerate(account.average_prices()) if price == 1)
    missing: int = sum(account.positions.item(at) * (marks.item(at) - 1) for at in unvalued)
    return account.starting_cash + account.fractions.restated_quanta + missing
