"""Turns weights into target positions and then into orders within the limits, recording each rule that cuts one."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import compress
from math import trunc
from operator import mul
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.cuts import Cut
from core.model.orders.rules import OrderGrid
from core.model.proposals import PROPOSAL_DTYPE, ProposalRow, Reason, pack_proposals
from core.model.state.cash import cost_quanta, fee_quanta
from core.model.state.due_entries import is_remainder
from core.model.state.limits import Limits
from core.strategy.plan.books import Books
from core.strategy.plan.cash import CashRules, cut_purchases
from core.strategy.plan.stop_sales import StopSales

HEADROOM: Final = 0.95
"""Fraction of a hard limit that targets may use, so that a limit price slightly off the mark is not vetoed."""
_COARSE_PRICE_TICKS: Final = 50
"""Below this price, `HEADROOM` does not cover a limit price two ticks above the close and a commission."""
ROUNDING_REPORTED_FRACTION: Final = 0.01
"""Fraction of a quantity that rounding must remove to be reported as a cut; nearly every quantity is rounded."""
_LOTS_UNREPORTED: Final = 1 / ROUNDING_REPORTED_FRACTION
"""Quantity in lots from which rounding to whole lots is too small to report."""
_SHORT_UNREPORTED: Final = -_LOTS_UNREPORTED
_SCALE_CUTS: Final = (Cut.VALUE_AT_RISK, Cut.LEVERAGE, Cut.EXPOSURE_LIMIT, Cut.CASH)
_BAND: Final = Cut.BAND
_LOT_SIZE: Final = Cut.LOT_SIZE


@dataclass(slots=True)
class Plan:
    """The targets and orders of one step, and the rules that made them smaller than the strategy wanted.
    All lists except `orders` have one value per instrument."""

    step: int
    closes: list[int]
    targets: list[int]
    signals: Sequence[float]
    """Each instrument's signal. Its absolute value, capped at 1, is the proposal's confidence."""
    reasons: Sequence[int]
    sides: list[int]
    """The side of each instrument's order; 0 if there is no order."""
    orders: list[ProposalRow]
    """The rows that are not a HOLD, in the order of the instruments."""
    cut_instruments: Mapping[Cut, set[int]]

    def cut_masks(self, ignored: Cut | None = None) -> dict[int, int]:
        """Return, by instrument, a bit mask of the `Cut` rules that reduced its order, leaving out `ignored`.
        Instruments whose mask would be 0 are omitted."""
        masks: dict[int, int] = {}
        for cut, instruments in self.cut_instruments.items():
            bit = cut.bit
            for at in instruments if cut is not ignored else ():
                masks[at] = masks.get(at, 0) | bit
        return masks

    @property
    def proposals(self) -> NDArray[np.void]:
        """PROPOSAL_DTYPE[n], one row per instrument. A HOLD's limit price is the close."""
        rows: NDArray[np.void] = np.zeros(len(self.closes), PROPOSAL_DTYPE)
        rows["step"], rows["instrument"] = self.step, np.arange(len(rows))
        rows["limit_price"], rows["target"] = np.maximum(self.closes, 1), self.targets
        rows["confidence"], rows["reason"] = np.minimum(np.abs(self.signals), 1.0), self.reasons
        if self.orders:
            orders = pack_proposals(self.orders)
            rows.put(orders["instrument"], orders)
        return rows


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

    @property
    def zero_is_flat(self) -> bool: ...


class Orders:
    """Builds the `Plan` of one step. Set the targets with `aim`, create orders with `rebalance` or `reach`, call
    `plan`.

    `aim` and `rebalance` take many instruments at once, because the call overhead would exceed the arithmetic.
    """

    def __init__(
        self,
        books: Books,
        limits: Limits,
        config: OrderRules,
        order_lots: Sequence[int],
        grids: Sequence[OrderGrid] = (),
        *,
        leaves_remainders: bool = False,
    ) -> None:
        """`order_lots` is each instrument's quantity step. `grids`, the venue's order rules, override it if given.

        With `leaves_remainders`, as on a live market, a small rest of an entry is not ordered at later steps either.
        """
        self._leaves_remainders = leaves_remainders
        self._books = books
        self._limits = limits
        self._config = config
        self._order_lots = [grid.order_lots for grid in grids] if grids else order_lots
        self._grids = grids
        self._position_max = HEADROOM * limits.position_notional_max
        self._short_max = limits.short_max_bps / 10_000 * limits.position_notional_max * HEADROOM
        self._price_factor = 1.0 + config.limit_offset_bps * 1e-4
        self.targets = [0] * len(books.closes)
        """Signed lots to hold, by instrument."""
        self.worst_ticks: Mapping[int, int] = {}
        """By instrument, a price that bounds the order's limit price, such as the level of a take-profit."""
        self._changes: dict[int, int] = {}
        """Signed lots to order, by instrument."""
        self._cuts: defaultdict[Cut, set[int]] = defaultdict(set)
        self._scale = 1.0
        self._equity = 0.0
        self._shared_cuts: Sequence[Cut] = ()
        self._is_risk_scaled = False
        self._shrunk_by_risk: set[int] = set()
        """Instruments whose position the VaR limit shrinks although the signal still favours it."""

    def set_scale(self, var_scale: float, gross_scale: float, equity_max: float) -> None:
        """Set how target weights are converted to money.
        Each weight is multiplied by both scales and by the equity, which is capped at `equity_max` quanta."""
        equity = self._books.equity
        self._scale = var_scale * gross_scale
        self._equity = equity_max if equity > equity_max else equity if equity > 0 else 0
        self._is_risk_scaled = var_scale < 1.0
        applies = (self._is_risk_scaled, gross_scale < 1.0, equity > equity_max, equity <= 0)
        self._shared_cuts = list(compress(_SCALE_CUTS, applies)) if True in applies else ()

    def aim(self, instruments: Sequence[int], weights: Sequence[float]) -> None:
        """Set the targets of `instruments` from signed fractions of equity, within the position limits."""
        closes, targets, scale, equity = self._books.closes, self.targets, self._scale, self._equity
        longest, shortest = self._position_max, -self._short_max
        reported, order_lots = ROUNDING_REPORTED_FRACTION, self._order_lots
        if self._shared_cuts and (weighted := [at for at in instruments if weights[at]]):
            for cut in self._shared_cuts:
                self._cuts[cut].update(weighted)
        for at in instruments:
            if not (weight := weights[at]):
                continue
            value = weight * scale * equity
            if value > longest or value < -longest:
                value = math.copysign(longest, value)
                if value > 0 or self._short_max >= longest:
                    self._cuts[Cut.POSITION_LIMIT].add(at)
            # Limit the target itself; otherwise each step would propose a short sale that is denied.
            if value < shortest:
                value = shortest
                self._cuts[Cut.SHORT_LIMIT].add(at)
            wanted = value / (closes[at] * order_lots[at])
            steps = trunc(wanted)
            targets[at] = steps * order_lots[at]
            if _SHORT_UNREPORTED < wanted < _LOTS_UNREPORTED and abs(wanted - steps) > reported * abs(wanted):
                self._cuts[_LOT_SIZE].add(at)

    def allowed_value(self, weight: float) -> float:
        """Return the signed value in quanta that `aim` would give a position of this weight."""
        return max(min(weight * self._scale * self._equity, self._position_max), -self._short_max)

    def change(self, at: int) -> int:
        """Return the signed lots that are to be ordered so far, before rounding."""
        return self._changes.get(at, 0)

    def is_cut(self, at: int, cut: Cut) -> bool:
        return at in self._cuts.get(cut, ())

    def report(self, at: int, cut: Cut) -> None:
        """Record a cut that the caller has made."""
        self._cuts[cut].add(at)

    def whole_lots(self, at: int, lots: int) -> int:
        """Round signed lots towards zero, to a quantity that can be ordered."""
        rest = abs(lots) % self._order_lots[at]
        if not rest:
            return lots
        if rest > ROUNDING_REPORTED_FRACTION * abs(lots):
            self._cuts[_LOT_SIZE].add(at)
        return lots - rest if lots > 0 else lots + rest

    def complete(self, at: int, target: int) -> None:
        """Order what is missing from an earlier step's `target`, within the position limit."""
        target = self._still_allowed(at, target)
        expected = self._books.expected_lots[at]
        is_short_of_it = target * expected > 0 and abs(expected) < abs(target)
        if self._leaves_remainders and is_short_of_it and is_remainder(abs(target - expected), target):
            self.targets[at] = target
        else:
            self.reach(at, target)

    def _still_allowed(self, at: int, target: int) -> int:
        """Cap `target`, an earlier step's target for instrument `at`, at the position limit for the current close."""
        side = 1 if target > 0 else -1
        value_max = self._position_max if side > 0 else self._short_max
        allowed = int(value_max / self._books.closes[at])
        allowed = max(allowed - allowed % self._order_lots[at], side * self._books.expected_lots[at])
        if abs(target) <= allowed:
            return target
        self._cuts[Cut.POSITION_LIMIT if value_max >= self._position_max else Cut.SHORT_LIMIT].add(at)
        return side * allowed

    def rebalance(
        self, instruments: Iterable[int], sizes: Sequence[float], signals: Sequence[float], stated: Collection[int] = ()
    ) -> None:
        """Order enough of each instrument to bring its position to the edge of the no-trade band around its target.

        The band's width is proportional to `sizes`, the fractions of equity held at a full signal. An instrument in
        `stated` is traded all the way to its target when its position opens, reverses or leaves the band.
        """
        closes, positions, targets = self._books.closes, self._books.expected_lots, self.targets
        scale, equity, longest, is_risk_scaled = self._scale, self._equity, self._position_max, self._is_risk_scaled
        band, order_lots, cuts = self._config.rebalance_fraction, self._order_lots, self._cuts
        for at in instruments:
            target, expected = targets[at], positions[at]
            if target == expected:
                continue
            gap = target - expected if target > expected else expected - target
            if is_risk_scaled and signals[at] * expected > 0 and abs(target) < abs(expected):
                self._shrunk_by_risk.add(at)
            full_value = sizes[at] * scale * equity
            step = order_lots[at]
            full_steps = (full_value if full_value < longest else longest) / (closes[at] * step)
            width = band * full_steps * step
            lots = 0 if gap <= width else gap - round(band * full_steps) * step
            if lots and lots < round(self._config.order_fraction_min * full_steps) * step:
                lots = 0
            if target * expected <= 0 and lots < abs(expected) and self._config.zero_is_flat:
                lots = abs(expected)  # the band keeps no position that the strategy has left
            if at in stated and (gap > width or target * expected <= 0):
                lots = gap
            if lots < gap and gap >= step:
                cuts[_BAND].add(at)
            if lots:
                self._order(at, lots if target > expected else -lots)

    def reach(self, at: int, target: int) -> None:
        """Trade an instrument all the way to `target`."""
        self.targets[at] = target
        if gap := target - self._books.expected_lots[at]:
            self._order(at, gap)

    def _may_be_overtaken(self, at: int) -> bool:
        """Return whether the expected position's side may only mean that a stop has traded before an open exit could.

        The gateway will not send that exit, so there is nothing to trade back. If the position does arise, as from an
        entry, a later step trades it.
        """
        books = self._books
        if books.held_lots[at] * books.expected_lots[at] > 0:
            return False
        distances = books.tracks.distances  # The books of the built-in agents have none.
        return bool(distances) and distances[at].within_bar

    def _beside_doubt(self, at: int, change: int) -> int:
        """Return the part of a reduction that is needed, and stays within the position, if no entry in doubt fills."""
        side = 1 if change > 0 else -1
        entering = self._books.selling_lots if side > 0 else self._books.buying_lots
        return side * max(min(abs(change) - entering[at], self._books.closable_lots(at, side)), 0)

    def _order(self, at: int, change: int) -> None:
        if self._grids and self._grids[at].is_stopped:
            self._cuts[Cut.VENUE_RULE].add(at)
            return
        books, limits = self._books, self._limits
        expected = books.expected_lots[at]
        if at in books.in_doubt and change * books.held_lots[at] < 0:
            if not (change := self._beside_doubt(at, change)):
                return
        elif change * expected < 0 and self._may_be_overtaken(at):
            change += expected - books.held_lots[at]
            if change * expected >= 0:
                return
        shortfall = books.shortfalls.get(at) if books.shortfalls else None
        if shortfall is not None and change > 0 and books.expected_lots[at] >= 0:
            merely_replaces = change - shortfall.lots < self._order_lots[at]
            if shortfall.is_drained or (merely_replaces and shortfall.transferred_lots):
                self._cuts[Cut.WITHDRAWN].add(at)
                return
            if merely_replaces:  # Only the commission is missing, so the target counts as reached.
                self.targets[at] = books.expected_lots[at] or self.targets[at]
                return
        if limits.short_max_bps == 0:
            change = max(change, min(books.selling_lots[at] - books.held_lots[at], 0))
        largest = int(HEADROOM * limits.order_notional_max / self._budget_price(at))
        if abs(change) > largest:  # A reduction is decided in full, and split later (`core.model.state.slices`).
            largest = max(largest, books.closable_lots(at, 1 if change > 0 else -1))
        if abs(change) > largest:
            change = min(change, largest) if change > 0 else max(change, -largest)
            self._cuts[Cut.ORDER_LIMIT].add(at)
        self._changes[at] = change

    def _budget_price(self, at: int) -> float:
        """Return the price in ticks at which an order counts against the order size limit and the cash."""
        close = self._books.closes[at]
        if close < _COARSE_PRICE_TICKS:
            return max(close * self._price_factor, close + self._config.limit_offset_ticks_min)
        return close * self._price_factor

    def fit_proceeds(
        self, rules: CashRules, limit_prices: Sequence[float] | None = None, *, spends_rest: bool = False
    ) -> None:
        """On a spot account, cut all purchases in proportion to the free cash plus what this step's sales bring in.

        With `spends_rest`, purchases are rounded up instead of down as far as the cash allows.
        """
        if self._limits.short_max_bps or max(self._changes.values(), default=0) <= 0:
            return
        books = self._books
        pending = sum(lots * math.ceil(self._budget_price(at)) for at, lots in enumerate(books.buying_lots) if lots)
        free_quanta = books.booked_cash - cost_quanta(pending, rules.fee_ppm)
        if rules.counts_open_sales:
            proceeds = int(sum(map(mul, books.selling_lots, books.closes)) / self._price_factor)
            free_quanta += proceeds - fee_quanta(proceeds, rules.fee_ppm)
        if rules.at_close:  # Pricing the orders twice is slow, and needless if the cash suffices without any sale.
            value = sum(lots * books.closes[at] for at, lots in self._changes.items() if lots > 0)
            if cost_quanta(value, rules.fee_ppm) + len(self._changes) <= free_quanta:  # each fee is rounded up
                return
        # Price the orders first, because a sale that the venue would not accept pays for nothing.
        zeros = [0] * books.instruments
        priced = self.plan(zeros, zeros, limit_prices).orders
        order_lots = self._order_lots if spends_rest else ()
        for at, lots in cut_purchases(priced, books, free_quanta, rules=rules, order_lots=order_lots).items():
            self._changes[at] = max(lots, min(self._changes[at], -books.expected_lots[at]))  # a short may be covered
            self._cuts[Cut.CASH].add(at)

    def settle_for_cash(self, instruments: Collection[int]) -> None:
        """Lower each target of `instruments` to what the cash pays for, if that is within the no-trade band.

        Costs keep a spot account from ever reaching a size of 1, so later steps would keep ordering the rest.
        """
        books = self._books
        short_of_cash = self._cuts.get(Cut.CASH)
        if not short_of_cash or any(books.buying_lots) or any(books.selling_lots):
            return
        for at in [at for at in short_of_cash if at in instruments and at in self._changes]:
            target = self.targets[at]
            bought = self._changes[at] - self._changes[at] % self._order_lots[at]
            missing = target - books.expected_lots[at] - bought
            if missing <= self._config.rebalance_fraction * target and not self.is_cut(at, Cut.ORDER_LIMIT):
                self.targets[at] = target - missing
                if missing <= ROUNDING_REPORTED_FRACTION * target:
                    short_of_cash.remove(at)

    def fit_cash(self) -> None:
        """On a spot account, cut all purchases in proportion to `HEADROOM` of the cash, counting on no sale."""
        if self._limits.short_max_bps or not self._changes:
            return
        books = self._books
        buys = {at: lots for at, lots in sorted(self._changes.items()) if lots > 0}
        reserved = sum(lots * self._budget_price(at) for at, lots in enumerate(books.buying_lots) if lots)
        cost = sum(lots * self._budget_price(at) for at, lots in buys.items())
        share = max(HEADROOM * float(books.booked_cash) - reserved, 0.0) / max(cost, 1.0)
        for at, lots in buys.items() if share < 1.0 else ():
            self._changes[at] = max(int(lots * share), min(lots, -books.expected_lots[at]))  # a short may be covered
            self._cuts[Cut.CASH].add(at)

    def fit_exposure(self) -> None:
        """Cut orders, in instrument order, until they pass the gross exposure limit however they are batched.

        The limit is checked at different prices. The state machine values an instrument that is not decided yet at its
        previous close. The gateway sees only log entries with orders, so it may use any close since the position was
        opened. Orders must fit at the highest of these prices, or the batching toggles would decide which are denied.
        """
        if not self._changes:
            return
        books, tracks = self._books, self._books.tracks
        used = 0
        prices = books.closes, tracks.closes, books.entry_prices, tracks.highs
        each = zip(*prices, tracks.sides, books.held_lots, books.worst_lots(), strict=True)
        for close, previous, entry, high, side, held, worst in each:
            price = close if close > previous else previous
            if side * held > 0:
                if high > price:
                    price = high
                if entry > price:
                    price = trunc(entry)
            used += worst * price
        room = max(int(HEADROOM * self._limits.gross_exposure_max) - used, 0)
        for at, change in sorted(self._changes.items()):
            price, held = max(books.closes[at], tracks.closes[at]), books.held_lots[at]
            longest, shortest = held + books.buying_lots[at], books.selling_lots[at] - held
            # Up to this quantity the order does not raise the instrument's worst case.
            free_lots = max(longest, shortest) - (shortest if change < 0 else longest)
            lots = min(abs(change), free_lots + room // price)
            if lots < abs(change):
                self._changes[at] = lots if change > 0 else -lots
                self._cuts[Cut.EXPOSURE_LIMIT].add(at)
            room -= max(lots - free_lots, 0) * price

    def fit_stops(self, stop_sales: StopSales) -> None:
        """Drop each purchase that would leave a position which the venue would not sell at its stop.

        A short position needs no such check, because it is worth more at its stop than at its entry.
        """
        if not (self._grids and stop_sales.distances):
            return
        for at, change in self._changes.items():
            grid = self._grids[at]
            lots = change - change % grid.order_lots
            covering_lots = max(-self._books.expected_lots[at], 0)
            opens_position = lots > covering_lots and grid.reaches_minimums(lots, self._books.closes[at])
            if opens_position and not stop_sales.is_possible(self._books, at, bought_lots=lots, grid=grid):
                self._changes[at] = covering_lots
                self._cuts[Cut.STOP_TOO_SMALL].add(at)

    def plan(
        self,
        signals: Sequence[float],
        reasons: Sequence[int],
        limit_prices: Sequence[float] | None = None,
        *,
        last_of_lap: bool = False,
    ) -> Plan:
        """Price the orders and return the plan.

        `limit_prices` are the strategy's own, in ticks; NaN selects the default. They are clamped to the price band. If
        no price within the band satisfies the strategy's limit, the row is a HOLD.
        """
        books, config = self._books, self._config
        step = books.step
        if last_of_lap:
            reasons = [Reason.END_OF_LAP.value] * len(reasons)
        plan = Plan(step, books.closes, self.targets, signals, reasons, [0] * len(reasons), [], self._cuts)
        if not self._changes:
            return plan
        offset_bps = config.closing_offset_bps if last_of_lap else config.limit_offset_bps
        for at, wanted in sorted(self._changes.items()):
            change, close = self.whole_lots(at, wanted) if wanted % self._order_lots[at] else wanted, books.closes[at]
            if not change:
                continue
            side = 1 if change > 0 else -1
            furthest = max(close * self._limits.price_band_bps // 10_000, 2)  # as `core.model.state.limits.band_ticks`
            offset = min(max(math.ceil(close * (offset_bps * 1e-4)), config.limit_offset_ticks_min), furthest)
            reach = furthest
            if limit_prices is not None and not last_of_lap and not math.isnan(limit_prices[at]):
                # Round towards the better price; 1e-6 absorbs the float error of a price that is exactly on a tick.
                own = math.floor(max(-furthest - 1, min(side * (limit_prices[at] - close) + 1e-6, furthest + 1)))
                if abs(own) > furthest:
                    self._cuts[Cut.LIMIT_PRICE].add(at)
                if own < -furthest:
                    continue
                offset = reach = min(own, furthest)
            if self.worst_ticks.get(at):
                reach = min(reach, side * (self.worst_ticks[at] - close))
                if reach < 0:
                    continue
                offset = min(offset, reach)
            reason = Reason.REDUCE_RISK.value if at in self._shrunk_by_risk else reasons[at]
            price, confidence = max(close + side * offset, 1), min(abs(signals[at]), 1.0)
            if self._grids and not (price := self._venue_price(at, change, price, reach, furthest)):
                continue
            plan.orders.append(ProposalRow(step, abs(change), price, self.targets[at], confidence, at, side, reason))
            plan.sides[at] = side
        return plan

    def _venue_price(self, at: int, change: int, price: int, reach: int, furthest: int) -> int:
        """Move a limit price onto the venue's grid; return 0 if the venue would not accept the order.

        The price moves away from the close, so that the order still crosses the spread, unless that takes it more than
        `reach` ticks beyond the close. `furthest` is the price band in ticks.
        """
        grid, close, side = self._grids[at], self._books.closes[at], 1 if change > 0 else -1
        price += side * (-side * price % grid.price_ticks)
        if side * (price - close) > reach or price < 1:
            price -= side * grid.price_ticks
        if abs(price - close) > furthest or price < 1:
            self._cuts[Cut.LIMIT_PRICE].add(at)
            return 0
        if not grid.reaches_minimums(abs(change), price):
            self._cuts[Cut.VENUE_RULE].add(at)
            return 0
        return price
