"""Turns wanted weights into targets and targets into orders within the limits, and records every cut on the way."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from itertools import compress
from operator import add, mul, sub
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.cuts import Cut, TradeCut
from core.model.proposals import PROPOSAL_DTYPE, ProposalRow, Reason
from core.state.limits import Limits
from core.strategy.step.books import Books

HEADROOM: Final = 0.95
"""Targets stay this far inside hard limits, so that a limit price a little off the mark is not vetoed."""
ROUNDING_REPORTED_FRACTION: Final = 0.01
"""Nearly every quantity is rounded; a loss of less than this is not reported."""
_LOTS_UNREPORTED: Final = 1 / ROUNDING_REPORTED_FRACTION
"""From this quantity on, losing part of a lot is never reported."""
_SCALE_CUTS: Final = (Cut.VALUE_AT_RISK, Cut.LEVERAGE, Cut.EXPOSURE_LIMIT, Cut.CASH)
_BAND: Final = Cut.BAND
_TRADE_CUT: Final = partial(tuple.__new__, TradeCut)
"""`TradeCut._make` without its Python frame: the band cuts nearly every instrument at every step."""


@dataclass(slots=True)
class Plan:
    """The proposals of one step, one row per instrument, and the rules that reduced them."""

    rows: list[ProposalRow]
    cuts: tuple[TradeCut, ...]
    has_orders: bool
    _proposals: NDArray[np.void] | None = None

    @property
    def proposals(self) -> NDArray[np.void]:
        """The rows as PROPOSAL_DTYPE[n]."""
        if self._proposals is None:
            self._proposals = np.array(self.rows, PROPOSAL_DTYPE)
        return self._proposals


class OrderRules(Protocol):
    """The fields of `core.strategy.decide.DecisionConfig` that shape an order."""

    @property
    def rebalance_fraction(self) -> float: ...

    @property
    def order_fraction_min(self) -> float: ...

    @property
    def limit_offset_bps(self) -> float: ...

    @property
    def closing_offset_bps(self) -> float: ...

    @property
    def limit_offset_ticks_min(self) -> int: ...


class Orders:
    """Builds the plan of one step. Call `rebalance`, `reach` or `hold` for each instrument in order, then `plan`."""

    def __init__(self, books: Books, limits: Limits, config: OrderRules, order_lots: Sequence[int]) -> None:
        """Quantities are multiples of `order_lots`: one number per instrument."""
        self._books = books
        self._limits = limits
        self._config = config
        self._order_lots = order_lots
        self._position_max = HEADROOM * limits.position_notional_max
        self._short_max = limits.short_max_bps / 10_000 * limits.position_notional_max * HEADROOM
        self._price_factor = 1.0 + config.limit_offset_bps * 1e-4
        self._targets: list[int] = []
        self._changes: dict[int, int] = {}
        """Signed lots to order, by instrument."""
        self._cuts: dict[tuple[int, Cut], None] = {}
        self._scale = 1.0
        self._equity = 0.0
        self._shared_cuts: list[Cut] = []
        self._is_risk_scaled = False
        self._shrunk_by_risk: set[int] = set()
        """Instruments whose position shrinks although the signal still points its way."""

    def set_scale(self, var_scale: float, gross_scale: float, equity_max: float) -> None:
        """Scale all weights for value at risk and for leverage, and apply them to at most `equity_max` quanta."""
        equity = self._books.equity
        self._scale, self._equity = var_scale * gross_scale, min(max(equity, 0), equity_max)
        self._is_risk_scaled = var_scale < 1.0
        applies = (self._is_risk_scaled, gross_scale < 1.0, equity > equity_max, equity <= 0)
        self._shared_cuts = list(compress(_SCALE_CUTS, applies))

    def lots_of(self, at: int, weight: float) -> int:
        """Return the target of instrument `at` for a signed fraction of equity, within the position limits."""
        if not weight:
            return 0
        for cut in self._shared_cuts:
            self._cuts[at, cut] = None
        close, value = self._books.closes[at], weight * self._scale * self._equity
        if abs(value) > self._position_max:
            value = math.copysign(self._position_max, value)
            if value > 0 or self._short_max >= self._position_max:
                self._cuts[at, Cut.POSITION_LIMIT] = None
        # A position that may not be held is no target; otherwise each step would propose a sale that is denied.
        if -value > self._short_max:
            value = -self._short_max
            self._cuts[at, Cut.SHORT_LIMIT] = None
        wanted = value / close
        if -_LOTS_UNREPORTED < wanted < _LOTS_UNREPORTED:
            self._note_rounding(at, wanted, int(wanted))
        return int(wanted)

    def whole_lots(self, at: int, lots: int) -> int:
        """Round signed lots towards zero, to a quantity that can be ordered."""
        rest = abs(lots) % self._order_lots[at]
        if not rest:
            return lots
        rounded = lots - rest if lots > 0 else lots + rest
        self._note_rounding(at, lots, rounded)
        return rounded

    def still_allowed(self, at: int, target: int) -> int:
        """Lower an earlier target that is not reached yet to what the position limits allow at today's price."""
        side = 1 if target > 0 else -1
        value_max = self._position_max if side > 0 else self._short_max
        allowed = int(value_max / self._books.closes[at])
        allowed = max(allowed - allowed % self._order_lots[at], side * self._books.expected_lots[at])
        if abs(target) <= allowed:
            return target
        self._cuts[at, Cut.POSITION_LIMIT if value_max >= self._position_max else Cut.SHORT_LIMIT] = None
        return side * allowed

    def _note_rounding(self, at: int, wanted: float, rounded: int) -> None:
        if abs(wanted - rounded) > ROUNDING_REPORTED_FRACTION * abs(wanted):
            self._cuts[at, Cut.LOT_SIZE] = None

    def hold(self, target: int) -> None:
        """Order nothing of the next instrument."""
        self._targets.append(target)

    def rebalance(self, target: int, size: float, signal: float) -> None:
        """Trade the next instrument to the edge of the band around `target`; `size` is the weight of a full one."""
        at = len(self._targets)
        self._targets.append(target)
        expected = self._books.expected_lots[at]
        gap = abs(target - expected)
        if not gap:
            return
        if self._is_risk_scaled and signal * expected > 0 and abs(target) < abs(expected):
            self._shrunk_by_risk.add(at)
        full_value = size * self._scale * self._equity
        full_lots = (full_value if full_value < self._position_max else self._position_max) / self._books.closes[at]
        lots = gap - round(self._config.rebalance_fraction * full_lots)
        if lots > 0 and lots < round(self._config.order_fraction_min * full_lots):
            lots = 0
        if lots < gap and gap >= self._order_lots[at]:
            self._cuts[at, _BAND] = None
        if lots > 0:
            self._order(at, lots if target > expected else -lots, 0)

    def reach(self, target: int) -> None:
        """Trade the next instrument all the way to `target`. The order limit exempts closing, so that is not split."""
        at = len(self._targets)
        self._targets.append(target)
        expected = self._books.expected_lots[at]
        if gap := target - expected:
            self._order(at, gap, abs(expected) if gap * expected < 0 else 0)

    def _order(self, at: int, change: int, exempt_lots: int) -> None:
        books, limits = self._books, self._limits
        largest = max(int(HEADROOM * limits.order_notional_max / (books.closes[at] * self._price_factor)), exempt_lots)
        if abs(change) > largest:
            change = largest if change > 0 else -largest
            self._cuts[at, Cut.ORDER_LIMIT] = None
        if limits.short_max_bps == 0:
            change = max(change, min(books.selling_lots[at] - books.held_lots[at], 0))
        self._changes[at] = change

    def fit_cash(self) -> None:
        """On a spot account, which has no credit, cut all purchases in proportion to the free cash."""
        if self._limits.short_max_bps or not self._changes:
            return
        books, factor = self._books, self._price_factor
        buys = {at: lots for at, lots in self._changes.items() if lots > 0}
        reserved = sum(lots * (close * factor) for lots, close in zip(books.buying_lots, books.closes, strict=True))
        cost = sum(lots * (books.closes[at] * factor) for at, lots in buys.items())
        share = max(HEADROOM * float(books.booked_cash) - reserved, 0.0) / max(cost, 1.0)
        for at, lots in buys.items() if share < 1.0 else ():
            self._changes[at] = int(lots * share)
            self._cuts[at, Cut.CASH] = None

    def fit_exposure(self) -> None:
        """Cut orders, in the order of the instruments, until they pass the gross exposure limit in any grouping.

        The log checks each batch against those before it, and values an instrument that is not decided yet at its
        previous close. The gateway sees only entries with orders, so its price for a position may be any close since
        the entry. What either would deny depends on the toggles, unless the orders fit at the highest of those prices.
        """
        if not self._changes:
            return
        books = self._books
        each = zip(books.closes, books.tracks, strict=True)
        prices = [close if close > track.close else track.close for close, track in each]
        longest = list(map(add, books.held_lots, books.buying_lots))
        shortest = list(map(sub, books.selling_lots, books.held_lots))
        worst = [long if long > short else short for long, short in zip(longest, shortest, strict=True)]
        highest = [
            max(price, int(entry), track.high) if track.side * held > 0 else price
            for price, entry, track, held in zip(prices, books.entry_prices, books.tracks, books.held_lots, strict=True)
        ]
        used = sum(map(mul, worst, highest))
        room = max(int(HEADROOM * self._limits.gross_exposure_max) - used, 0)
        for at, change in self._changes.items():
            # Up to this quantity the order does not raise the instrument's worst case.
            free_lots = worst[at] - (shortest if change < 0 else longest)[at]
            lots = min(abs(change), free_lots + room // prices[at])
            if lots < abs(change):
                self._changes[at] = lots if change > 0 else -lots
                self._cuts[at, Cut.EXPOSURE_LIMIT] = None
            room -= max(lots - free_lots, 0) * prices[at]

    def plan(
        self,
        confidences: Sequence[float],
        reasons: Sequence[int],
        limit_prices: Sequence[float] | None = None,
        *,
        last_of_lap: bool = False,
    ) -> Plan:
        """Price the orders. A HOLD's limit price is the close.

        `limit_prices` are the strategy's own in ticks, NaN where it has none. They are kept within the price band;
        where one is so strict that nothing within the band satisfies it, the row is a HOLD.
        """
        books, config = self._books, self._config
        step = books.step
        if last_of_lap:
            reasons = [Reason.END_OF_LAP.value] * len(reasons)
        each = enumerate(zip(books.closes, self._targets, confidences, reasons, strict=True))
        rows = [
            (step, 0, close if close > 0 else 1, target, sure, at, 0, reason)
            for at, (close, target, sure, reason) in each
        ]
        offset_bps = config.closing_offset_bps if last_of_lap else config.limit_offset_bps
        has_orders = False
        for at, wanted in self._changes.items():
            change, close = self.whole_lots(at, wanted), books.closes[at]
            if not change:
                continue
            side = 1 if change > 0 else -1
            furthest = max(close * self._limits.price_band_bps // 10_000, 2)  # as `core.state.limits.price_band`
            offset = min(max(math.ceil(close * (offset_bps * 1e-4)), config.limit_offset_ticks_min), furthest)
            if limit_prices is not None and not last_of_lap and not math.isnan(limit_prices[at]):
                # Rounded to the better side: a tick's float may lie a hair off it.
                own = math.floor(max(-furthest - 1, min(side * (limit_prices[at] - close) + 1e-6, furthest + 1)))
                if abs(own) > furthest:
                    self._cuts[at, Cut.LIMIT_PRICE] = None
                if own < -furthest:
                    continue
                offset = min(own, furthest)
            _, _, _, target, sure, _, _, reason = rows[at]
            if at in self._shrunk_by_risk:
                reason = Reason.REDUCE_RISK.value
            rows[at] = (step, abs(change), max(close + side * offset, 1), target, sure, at, side, reason)
            has_orders = True
        return Plan(rows, tuple(map(_TRADE_CUT, self._cuts)), has_orders)
