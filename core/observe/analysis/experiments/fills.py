"""Compares the orders of two settings. `FillEffect.harm` is the only rule for whether a change harms fills."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.order_times import OrderTimes
from core.model.records import CycleRecord
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.designs import Contrast
from core.observe.analysis.experiments.estimator import Estimator, occurs_often_enough
from core.observe.analysis.ratios import FILL_WORDS, change_text

OrderSums = tuple[float, int, int, int, int]
"""The total time to the fill in ms, and the numbers of all, unfilled, expired and waiting orders."""

LOST_SHARE: Final = 0.01
"""If both settings lose orders, the difference in their shares that counts."""
UNFILLED_SHARE: Final = 0.1
UNFILLED_ORDERS_MIN: Final = 10
"""The market leaves some orders unfilled under any setting, so only an excess of this share and this number counts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OrderTotals:
    """The orders under one setting. `core.model.order_times.OrderTimes` explains how each kind of order counts."""

    orders: int
    unfilled: int
    expired: int
    waiting: int
    mean_ms: float | None
    """The mean time to the fill; None without orders. It is a lower bound if any order is lost."""

    @property
    def lost(self) -> int:
        return self.expired + self.waiting

    @property
    def not_filled(self) -> int:
        return self.lost + self.unfilled

    def loses_more_than(self, other: OrderTotals) -> bool:
        if not self.orders or not other.orders:
            return self.lost > 0
        tolerated = other.lost / other.orders + LOST_SHARE if other.lost else 0.0
        if self.lost / self.orders > tolerated:
            return True
        excess = self.not_filled - self.orders * other.not_filled / other.orders
        return excess >= max(UNFILLED_ORDERS_MIN, UNFILLED_SHARE * self.orders)


@dataclass(frozen=True, slots=True)
class FillEffect:
    """What a change does to the orders. The properties describe the second setting relative to the first."""

    first: OrderTotals
    second: OrderTotals
    ratio: PairedRatio | None
    """First mean ÷ second mean, so above 1 fills come sooner; None if too few replicates had orders."""

    def turned(self) -> FillEffect:
        """Return the effect of the opposite change."""
        return FillEffect(self.second, self.first, self.ratio and self.ratio.inverse())

    @property
    def is_later(self) -> bool:
        return self.ratio is not None and self.ratio.high < 1.0

    @property
    def loses_orders(self) -> bool:
        return self.second.loses_more_than(self.first)

    @property
    def harm(self) -> str:
        """A clause such as `fills come 3.1× later`; empty unless the change clearly delays or loses fills."""
        found = []
        if self.ratio is not None and self.is_later:
            found.append(f"fills come {change_text(self.ratio, FILL_WORDS)}")
        if self.loses_orders:
            found.append(_losses(self.second))
        return " and ".join(found)

    @property
    def benefit(self) -> str:
        """A clause such as `fills come 3.1× sooner`; empty unless undoing the change would clearly harm fills."""
        undone = self.turned()
        found = []
        if self.ratio is not None and undone.is_later:
            found.append(f"fills come {change_text(self.ratio, FILL_WORDS)}")
        if undone.loses_orders:
            found.append("more of the orders fill")
        return " and ".join(found)


def _losses(orders: OrderTotals) -> str:
    if orders.unfilled > orders.lost:
        return f"{orders.not_filled:,} of {orders.orders:,} orders did not fill"
    fate = "expired or are overdue" if orders.waiting else "expired"
    return f"{orders.lost:,} of {orders.orders:,} orders {fate}"


def fill_time_text(orders: OrderTotals | None, duration: Callable[[float], str]) -> str:
    """Format the mean time to the fill with `duration`, or say why there is none. `≥` marks lost orders."""
    if orders is None:
        return "not recorded"
    if orders.mean_ms is None:
        return "no orders"
    bound = "≥" if orders.lost else ""
    return bound + duration(orders.mean_ms)


class FillLog:
    """Collects the times and ends of orders, replicate by replicate."""

    def __init__(self, settings: int) -> None:
        self._settings = settings
        self._sums: list[NDArray[np.float64]] = []
        """Per replicate, the total `OrderSums` of each setting."""
        self._is_recorded = False

    def add(self, blocks: Sequence[tuple[int, Sequence[CycleRecord]]]) -> None:
        """Add one replicate. Each of `blocks` is a pair: the index of its toggle setting, and its cycles."""
        sums = np.zeros((self._settings, 5))
        for cell, records in blocks:
            for record in records:
                self._is_recorded |= record.order_times is not None
                sums[cell] += order_sums(record)
        self._sums.append(sums)

    def effect(self, contrast: Contrast, estimator: Estimator) -> FillEffect | None:
        """Compare the orders on the two sides of `contrast`. Return None if no cycle recorded its orders' times."""
        if not self._is_recorded:
            return None
        sums = np.array(self._sums)
        is_first = np.array(contrast.weights) > 0.0
        sides = np.stack([sums[:, is_first].sum(axis=1), sums[:, ~is_first].sum(axis=1)], axis=1)
        ratio = None
        if occurs_often_enough(sides[:, :, 0]):
            ratio = estimator.of_means(sides[:, :, :2].reshape(-1, 4), (1.0, -1.0, -1.0, 1.0))
        first, second = map(order_totals, sides.sum(axis=0))
        return FillEffect(first, second, ratio)


def order_sums(record: CycleRecord) -> OrderSums:
    times = record.order_times or OrderTimes()
    return sum(times.all_ms), len(times.all_ms), len(times.unfilled_ms), len(times.expired_ms), len(times.waiting_ms)


def order_totals(sums: NDArray[np.float64]) -> OrderTotals:
    """Convert the total of some cycles' `OrderSums`."""
    orders, unfilled, expired, waiting = map(int, sums[1:])
    mean_ms = float(sums[0]) / orders if orders else None
    return OrderTotals(orders=orders, unfilled=unfilled, expired=expired, waiting=waiting, mean_ms=mean_ms)
