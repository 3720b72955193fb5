"""Plans a step of a strategy that returns `Weights`.

A rebalance converts the weights into target quantities. Later steps keep those targets, so positions drift, and order
only what is still missing. The weights and targets of the last rebalance come from the log (`Tracks`), so every leader
and a backtest decide alike.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from operator import mul
from typing import Final, NamedTuple

from core.model.cuts import Cut
from core.model.orders.rules import OrderGrid
from core.model.orders.weights import PPM, confidence_of, reason_of
from core.model.proposals import Reason
from core.strategy.plan.books import Books
from core.strategy.plan.cash import CashRules
from core.strategy.plan.orders import Orders, Plan
from core.strategy.plan.stop_sales import StopSales
from core.strategy.user.answers import Rebalancing

_CHANGE_MIN_PPM: Final = 0.75
"""Smallest change of a weight. It exceeds the log's rounding, so that floating-point noise is never a change."""
_ROUNDING: Final = 1e-13
"""Relative allowance for floating-point error, so that 29 % of 10,000 lots is not truncated to 2,899."""
_COST_ROUNDS_MAX: Final = 30
_KEPT: Final = Reason.KEPT_WEIGHT.value


class Costs(NamedTuple):
    """The expected costs of trading."""

    cash: CashRules
    spread_bps: float

    def per_lot(self, close: int) -> float:
        """Return the cost in quanta of trading one lot. A quote lies a whole number of ticks from the close."""
        spread = math.ceil(close * self.spread_bps / 20_000)
        return spread + (close + spread) * self.cash.fee_ppm / PPM


class Allocation(NamedTuple):
    """What `Weights` ask for at one step, after the stops."""

    weights: list[float]
    """Signed fractions of equity; 0 for an instrument that a stop keeps flat."""
    stops: list[int]
    rebalancing: Rebalancing
    flattened: Collection[int]
    """The instruments that an operator is closing. Their decisions record no weight, so they start no rebalance."""


class Rebalancer:
    """Builds the plan of one step with `orders`, whose scale must be set. `grids` has an entry per instrument."""

    def __init__(
        self, allocation: Allocation, books: Books, orders: Orders, grids: Sequence[OrderGrid], costs: Costs
    ) -> None:
        self._allocation = allocation
        self._books = books
        self._orders = orders
        self._grids = grids
        self._costs = costs
        self._traded = [at for at, grid in enumerate(grids) if not grid.is_stopped]
        self._frozen = [at for at, grid in enumerate(grids) if grid.is_stopped]
        self._watched = [at for at in self._traded if not allocation.stops[at] and at not in allocation.flattened]
        self._free_share = self._share_beside_frozen()

    def plan(self, stop_sales: StopSales) -> Plan:
        orders = self._orders
        tracks = self._books.tracks
        weights = self._allocation.weights
        confidences = [1.0 if weight else 0.0 for weight in weights]
        reasons = [stop or _KEPT for stop in self._allocation.stops]
        for at in self._frozen:
            orders.reach(at, tracks.targets[at] if weights[at] else 0)
        unfinished = []
        if self._is_due():
            self._aim(self._traded)
            for at in self._traded:
                confidences[at] = confidence_of(weights[at])
                reasons[at] = self._allocation.stops[at] or reason_of(weights[at])
        else:
            unfinished = self._keep_targets()
        orders.fit_proceeds(self._costs.cash, spends_rest=True)
        self._drop_unaffordable(unfinished)
        orders.fit_exposure()
        orders.fit_stops(stop_sales)
        return orders.plan(confidences, reasons)

    def _is_due(self) -> bool:
        weights = self._allocation.weights
        last_ppm = self._books.tracks.weights_ppm
        return (
            self._allocation.rebalancing.is_requested
            or any(abs(weights[at] * PPM - last_ppm[at]) > _CHANGE_MIN_PPM for at in self._watched)
            or self._was_missed()
            or self._has_drifted()
        )

    def _was_missed(self) -> bool:
        """Return whether the last rebalance must be repeated, because an instrument that missed it is trading again.

        The repetition waits while it would leave out another instrument, or markets with different hours would
        rebalance each other for ever.
        """
        weights = self._allocation.weights
        since = self._books.tracks.drifting_since
        was_held = self._books.tracks.sides
        latest = max(since)
        if not any(since[at] < latest and (weights[at] or was_held[at]) for at in self._watched):
            return False
        return not any(weights[at] and since[at] == latest for at in self._frozen)

    def _has_drifted(self) -> bool:
        """Return whether a rebalance would move a target by more than its tolerance, and by enough for an order.

        Comparing positions with the weights instead would rebalance at every step while a limit holds one back.
        """
        tolerances = self._allocation.rebalancing.tolerances
        if tolerances is None:
            return False
        books = self._books
        for at in self._watched:
            value = self._orders.allowed_value(self._allocation.weights[at] * self._free_share)
            gap = abs(value - books.tracks.targets[at] * books.closes[at])
            if gap > tolerances[at] * books.equity and self._is_orderable(at, int(gap / books.closes[at])):
                return True
        return False

    def _share_beside_frozen(self) -> float:
        """Return the factor, at most 1, that keeps the weights from spending money that is tied up in positions that
        cannot be traded."""
        books = self._books
        tied_up = sum(abs(books.expected_lots[at]) * books.closes[at] for at in self._frozen)
        if not tied_up or books.equity <= 0:
            return 1.0
        weights = self._allocation.weights
        wanted = math.fsum(abs(weights[at]) for at in self._traded)
        meant = math.fsum(abs(weights[at]) for at in self._frozen if books.expected_lots[at])
        free = max(max(wanted + meant, 1.0) - tied_up / books.equity, 0.0)
        return free / wanted if wanted > free else 1.0

    def _aim(self, instruments: list[int]) -> None:
        """Trade `instruments` to their weights of the equity that remains after the costs of doing so."""
        orders = self._orders
        weights = self._allocation.weights
        share = self._free_share * self._share_after_costs(instruments) * (1.0 + _ROUNDING)
        orders.aim(instruments, [weight * share for weight in weights])
        for at in instruments:
            orders.reach(at, orders.whole_lots(at, orders.targets[at]))
            if weights[at] and self._free_share < 1.0:
                orders.report(at, Cut.CASH)

    def _share_after_costs(self, instruments: list[int]) -> float:
        """Return the fraction of equity that trading `instruments` leaves.

        The costs depend on the targets, and those on the costs. Each round shrinks the error by the cost rate.
        """
        books = self._books
        if books.equity <= 0:
            return 1.0
        weights = self._allocation.weights
        value_of = self._orders.allowed_value
        lot_costs = [self._costs.per_lot(books.closes[at]) for at in instruments]
        share = 1.0
        for _ in range(_COST_ROUNDS_MAX):
            scale = self._free_share * share
            lots = [
                abs(value_of(weights[at] * scale) / books.closes[at] - books.expected_lots[at]) for at in instruments
            ]
            previous = share
            share = max(1.0 - math.fsum(map(mul, lots, lot_costs)) / books.equity, 0.0)
            if abs(share - previous) * books.equity < 1.0:
                break
        return share

    def _keep_targets(self) -> list[int]:
        """Order what is missing from the last rebalance's targets. Return the instruments that this concerns."""
        orders = self._orders
        books = self._books
        unfinished = []
        unsized = []
        # A target that is sized now would leave out the proceeds of that sale for good.
        may_resize = not self._awaits_sale(self._frozen)
        for at in self._traded:
            target = books.tracks.targets[at]
            weight = self._allocation.weights[at]
            if not weight:
                orders.reach(at, 0)
            elif target * weight <= 0:  # After `flatten`, or because the weight bought less than a lot.
                unsized.append(at)
            elif self._is_reached(at, target):
                orders.targets[at] = books.expected_lots[at] if self._is_settled(at) else target
            elif may_resize and self._is_outdated(at, target):
                unsized.append(at)
            else:
                orders.complete(at, target)
                unfinished.append(at)
        if unsized:
            self._aim(unsized)
        return unfinished

    def _is_reached(self, at: int, target: int) -> bool:
        """Return whether a position is as close to `target` as the venue's smallest order allows."""
        expected = self._books.expected_lots[at]
        return target == expected or (2 * abs(target - expected) < abs(target) and not self._can_order(at, target))

    def _is_outdated(self, at: int, target: int) -> bool:
        """Return whether nothing of `target` is held yet, or its missing part alone is worth more than the weight.

        The target may date from before a long pause, or come from a faulty leader.
        """
        held = self._books.expected_lots[at]
        is_dust = at in self._books.remainders and self._is_settled(at)
        if is_dust or held * target <= 0:
            return True
        missing_quanta = (abs(target) - abs(held)) * self._books.closes[at]
        return missing_quanta > abs(self._allocation.weights[at]) * self._books.equity

    def _awaits_sale(self, instruments: list[int]) -> bool:
        targets = self._orders.targets
        expected = self._books.expected_lots
        return any(targets[at] < expected[at] and self._can_order(at, targets[at]) for at in instruments)

    def _can_order(self, at: int, target: int) -> bool:
        return self._is_orderable(at, abs(target - self._books.expected_lots[at]))

    def _is_orderable(self, at: int, lots: int) -> bool:
        grid = self._grids[at]
        return grid.reaches_minimums(lots - lots % grid.order_lots, self._books.closes[at])

    def _is_settled(self, at: int) -> bool:
        return not (self._books.buying_lots[at] or self._books.selling_lots[at])

    def _drop_unaffordable(self, unfinished: list[int]) -> None:
        """Lower the targets of purchases to what the cash pays for, once no order can bring more of it.

        Otherwise the rest would be bought much later, with the proceeds of a stop.
        """
        orders = self._orders
        expected = self._books.expected_lots
        short_of_cash = [at for at in unfinished if orders.is_cut(at, Cut.CASH)]
        instruments = self._traded + self._frozen
        if not short_of_cash or not all(map(self._is_settled, instruments)) or self._awaits_sale(instruments):
            return
        for at in short_of_cash:
            orders.targets[at] = expected[at] + orders.whole_lots(at, orders.change(at))
