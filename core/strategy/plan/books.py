"""The account at the start of a step: what a strategy, its sizing and its stops see."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from operator import add, mod, mul, sub
from typing import Protocol, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.model.market.spec import MarketSpec
from core.model.proposals import Reason
from core.model.state.entries import OpenDecision
from core.model.state.last_exits import LastExit, LastExits
from core.model.state.lot_fractions import LotFractions
from core.model.state.position_tracks import PositionTracks, Tracks
from core.model.state.shortfalls import Shortfall
from core.model.stops import levels_of
from net.frozen import dataclass

Course: TypeAlias = tuple[float, int, float, float]
"""Entry price, bars held, best price and worst price of a position; prices in ticks."""

_FLAT: Course = (math.nan, 0, math.nan, math.nan)
_NO_TRACKS = Tracks.undecided(0)


@dataclass(frozen=True, slots=True)
class Account:
    """A copy of a portfolio in the form that the limit checks read: lots by instrument, and cash in quanta."""

    positions: NDArray[np.int64]
    reserved_buy: NDArray[np.int64]
    reserved_sell: NDArray[np.int64]
    cash: int


@dataclass(frozen=True, slots=True)
class Books:
    """A copy of the account at one step, safe to read from another thread.
    The lists have one value per instrument; prices are in ticks and quantities in lots."""

    step: int
    closes: list[int]
    held_lots: list[int]
    buying_lots: list[int]
    selling_lots: list[int]
    expected_lots: list[int]
    """The positions once all orders in flight are filled."""
    booked_cash: int
    """Cash in quanta, not counting the orders in flight."""
    equity: int
    """Cash plus the value of the positions at `closes`, in quanta."""
    entry_prices: list[float]
    """Average entry price of each position; 0 for a flat one."""
    tracks: Tracks
    missed: Mapping[int, list[int]] | None = None
    """By instrument, the closes since its last decision and before this step, oldest first; on a live market only."""
    remainders: tuple[int, ...] = ()
    """The instruments that hold only the dust of an earlier position, which triggers no stop."""
    expected_remainders: tuple[int, ...] = ()
    """The same once all orders in flight are filled. A strategy sees these instruments as flat."""
    shortfalls: Mapping[int, Shortfall] | None = None
    last_exits: LastExits | None = None
    in_doubt: frozenset[int] = frozenset()
    """The instruments with an order in doubt."""

    @property
    def cash(self) -> int:
        """The cash in quanta once all orders in flight are filled at the close."""
        if self.expected_lots is self.held_lots:
            return self.booked_cash
        return self.booked_cash + _value(map(sub, self.held_lots, self.expected_lots), self.closes)

    @property
    def instruments(self) -> int:
        return len(self.closes)

    def holdings(self) -> tuple[list[int], list[int], list[int], list[int], int]:
        """Return (close prices, held lots, pending buy lots, pending sell lots, gross exposure)."""
        return self.closes, self.held_lots, self.buying_lots, self.selling_lots, self.gross_exposure()

    def closable_lots(self, at: int, side: int) -> int:
        """Return how many lots an order on `side` can trade and still only reduce the position; at most 0 for none."""
        under_way = self.buying_lots if side > 0 else self.selling_lots
        return -side * self.held_lots[at] - under_way[at]

    def worst_lots(self) -> Iterable[int]:
        """Return each instrument's largest possible absolute position, whichever orders in flight are filled."""
        held = self.held_lots
        if self.expected_lots is held:
            return map(abs, held)
        return map(max, map(add, held, self.buying_lots), map(sub, self.selling_lots, held))

    def gross_exposure(self) -> int:
        """Return the value of `worst_lots` at the closes, in quanta."""
        return _value(self.worst_lots(), self.closes)

    @property
    def account(self) -> Account:
        lots = np.array(self.held_lots + self.buying_lots + self.selling_lots, np.int64).reshape(3, -1)
        return Account(lots[0], lots[1], lots[2], self.booked_cash)

    def units(self, spec: MarketSpec) -> NDArray[np.float64]:
        """Return the expected positions in units of each instrument, without dust."""
        return spec.quantity(np.array(_without(self.expected_lots, self.expected_remainders), np.int64))

    def courses(self) -> list[Course]:
        """Return each position's entry price, bars held, best price and worst price, including missed closes.
        A position whose opening order is still in flight counts as entered at the current close."""
        step, courses = self.step, []
        tracked = self.tracks.at_close([step] * len(self.closes), self.closes, self.held_lots)
        for at, closes in self.missed.items() if self.missed else ():
            tracked[2][at], tracked[3][at] = max(tracked[2][at], *closes), min(tracked[3][at], *closes)
        held_lots = _without(self.held_lots, self.remainders)
        expected_lots = _without(self.expected_lots, self.expected_remainders)
        each = zip(held_lots, expected_lots, self.closes, self.entry_prices, *tracked, strict=True)
        for held, expected, close, entry, side, entry_step, high, low in each:
            if not expected:
                courses.append(_FLAT)
            elif held * expected <= 0:
                courses.append((close, 0, close, close))
            else:
                highest, lowest = entry if entry > high else high, entry if entry < low else low
                best, worst = (highest, lowest) if side > 0 else (lowest, highest)
                courses.append((entry, step - entry_step, best, worst))
        return courses

    def held(self, spec: MarketSpec) -> tuple[NDArray[np.float64], ...]:
        """Return entry prices, bars held, best prices and worst prices, each float64[n], in the quote currency."""
        entry, bars, best, worst = np.array(self.courses(), np.float64).T
        # Converted like the closes, so that a best price equals the close that set it.
        return spec.price(entry), bars, spec.price(best), spec.price(worst)

    def levels(self, spec: MarketSpec) -> tuple[NDArray[np.float64], ...]:
        """Return the stops and the targets that were in force during this bar, each float64[n]; NaN for none."""
        ticks = np.full((2, len(self.closes)), math.nan)
        for at, lots in enumerate(_without(self.expected_lots, self.expected_remainders)):
            if lots:
                side = 1 if lots > 0 else -1
                entry = self.entry_prices[at] if lots * self.held_lots[at] > 0 else self.closes[at]
                levels = levels_of(side, entry, self.tracks.best_close(at, side) or entry, self.tracks.distances[at])
                ticks[:, at] = levels.stop_ticks or math.nan, levels.take_profit_ticks or math.nan
        return tuple(spec.price(ticks))

    def exits(self) -> LastExits:
        """Return the last exits. A position whose closing order is still in flight counts as left at this close."""
        exits = dict(self.last_exits or {})
        if self.expected_lots is not self.held_lots:
            expected_lots = _without(self.expected_lots, self.expected_remainders)
            for at, lots in enumerate(_without(self.held_lots, self.remainders)):
                if lots and lots * expected_lots[at] <= 0:
                    exits[at] = LastExit(self.step, self.closes[at], self.tracks.stops[at] or Reason.OWN.value)
        return exits


class Holdings(Protocol):
    """The part of a `Portfolio` that the books are made from."""

    @property
    def positions(self) -> NDArray[np.int64]: ...

    @property
    def reserved_buy(self) -> NDArray[np.int64]: ...

    @property
    def reserved_sell(self) -> NDArray[np.int64]: ...

    @property
    def cash(self) -> int: ...

    @property
    def fractions(self) -> LotFractions: ...

    def average_prices(self) -> list[float]: ...


def books_at(
    step: int,
    closes: list[int],
    portfolio: Holdings,
    tracks: PositionTracks | None = None,
    unsent: Iterable[OpenDecision] = (),
    *,
    with_history: bool = True,
    order_lots: Sequence[int] = (),
) -> Books:
    """Copy the account at `step`, without the reservations of `unsent`: orders that this step has already decided.

    Without `with_history` the entry prices and the tracks are empty: only a user's strategy and its stops read them.
    Positions are rounded to `order_lots`, each instrument's quantity step. The fraction of a step that a commission has
    left cannot be traded, so it counts only in the equity.
    """
    held = portfolio.positions.tolist()
    equity = portfolio.cash + _value(held, closes)
    if portfolio.fractions.parts:
        equity += portfolio.fractions.value_quanta(closes)
    buying, selling = portfolio.reserved_buy.tolist(), portfolio.reserved_sell.tolist()
    for order in unsent:
        (buying if order.side > 0 else selling)[order.instrument] -= order.quantity
    if any(buying) or any(selling):
        expected = _whole_steps(list(map(sub, map(add, held, buying), selling)), order_lots)
        held = _whole_steps(held, order_lots)
    else:
        expected = held = _whole_steps(held, order_lots)
    return Books(
        step,
        closes,
        held,
        buying,
        selling,
        expected,
        portfolio.cash,
        equity,
        portfolio.average_prices() if with_history else [],
        (Tracks.undecided(len(held)) if tracks is None else tracks.before(step)) if with_history else _NO_TRACKS,
    )


def _whole_steps(lots: list[int], order_lots: Sequence[int]) -> list[int]:
    if not any(map(mod, lots, order_lots)):
        return lots
    return [each - each % (step if each > 0 else -step) for each, step in zip(lots, order_lots, strict=True)]


def _without(lots: list[int], instruments: tuple[int, ...]) -> list[int]:
    if not instruments:
        return lots
    lots = lots.copy()
    for at in instruments:
        lots[at] = 0
    return lots


def _value(lots: Iterable[int], prices: list[int]) -> int:
    value: int = sum(map(mul, lots, prices))
    return value
