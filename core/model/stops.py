"""The levels of a position's stop-loss, take-profit and trailing stop.

Nodes, backtests, takeovers and screens all take their levels from `level_ticks`, so a level that is shown is the level
that acts. A side is +1 for a long position and -1 for a short one, and prices are in ticks.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from functools import lru_cache
from typing import Any, Final, NamedTuple

import numpy as np

from core.model.proposals import Reason

LEVEL_MAX_TICKS: Final = 1 << 40
"""No bar reaches this price."""
_TOLERANCE: Final = 1e-12
"""Absorbs the rounding error of a level that lies exactly on a tick."""
_STOP_LOSS: Final = Reason.STOP_LOSS.value
_TAKE_PROFIT: Final = Reason.TAKE_PROFIT.value
_TRAILING_STOP: Final = Reason.TRAILING_STOP.value
_UNREACHABLE_FRACTION: Final = 2.0**63
"""No price can rise by this much, and a larger fraction could overflow."""


class Distances(NamedTuple):
    """A position's exits, as fractions of its entry price or its best close, or as prices; 0 for none.

    The prices of a short position are negated. So while an order reverses a position, each side has only its own.
    """

    stop_loss: float = 0.0
    take_profit: float = 0.0
    trailing_stop: float = 0.0
    within_bar: bool = False
    """Whether the exits act between closes too. It needs at least one of them."""
    stop_ticks: int = 0
    target_ticks: int = 0
    kept_ticks: int = 0
    """An earlier level of the position's stop. A stop only tightens, so it never falls back behind this level."""

    @property
    def prices(self) -> tuple[int, int, int]:
        return self.stop_ticks, self.target_ticks, self.kept_ticks

    @property
    def stated_stops(self) -> tuple[float, float, int]:
        return self.stop_loss, self.trailing_stop, self.stop_ticks

    @property
    def has_stop(self) -> bool:
        return bool(self.stop_loss or self.trailing_stop or self.stop_ticks or self.kept_ticks)

    @property
    def has_target(self) -> bool:
        return bool(self.take_profit or self.target_ticks)

    @property
    def is_valid(self) -> bool:
        if self.within_bar and not (self.has_stop or self.has_target):
            return False
        if max(map(abs, self.prices)) > LEVEL_MAX_TICKS:
            return False
        return 0.0 <= self.stop_loss < 1.0 and 0.0 <= self.take_profit < math.inf and 0.0 <= self.trailing_stop < 1.0

    @property
    def strength(self) -> int:
        """The rank of the stop: 0 if there is none, 1 if it acts at a close, and 2 if it acts within the bar."""
        if not self.has_stop:
            return 0
        return 2 if self.within_bar else 1

    @property
    def has_stop_within_bar(self) -> bool:
        return self.within_bar and self.strength > 0

    def of_side(self, side: int) -> Distances:
        """Return the exits without the prices of the opposite position."""
        stop, target, kept = (ticks if side * ticks > 0 else 0 for ticks in self.prices)
        return self._replace(stop_ticks=stop, target_ticks=target, kept_ticks=kept)


NO_DISTANCES: Final = Distances()


class Firing(NamedTuple):
    """A fill of a stop order, or the touch of a watched level."""

    instrument: int
    side: int
    reason: int
    """A `Reason`."""
    order: str
    """The stop order's client order id, or `core.model.orders.reports.TOUCH`."""
    report: int
    """The sequence number of the execution report."""


class Levels(NamedTuple):
    """The closes at and beyond which a position is closed; None for an exit that it does not have."""

    side: int
    stop_loss_ticks: int | None
    take_profit_ticks: int | None
    trailing_stop_ticks: int | None

    @property
    def stop_reason(self) -> int:
        """The `Reason` of the nearer of the stop-loss and the trailing stop; 0 without either."""
        if self.trailing_stop_ticks is None:
            return 0 if self.stop_loss_ticks is None else _STOP_LOSS
        if self.stop_loss_ticks is None or self.side * (self.trailing_stop_ticks - self.stop_loss_ticks) > 0:
            return _TRAILING_STOP
        return _STOP_LOSS

    @property
    def stop_ticks(self) -> int | None:
        """The nearer of the stop-loss and the trailing stop."""
        return self.trailing_stop_ticks if self.stop_reason == _TRAILING_STOP else self.stop_loss_ticks

    def reached_by(self, close: int) -> int:
        """Return the `Reason` of the exit that a close triggers, or 0."""
        side, stop_loss, take_profit, trailing_stop = self
        if stop_loss is not None and side * (close - stop_loss) <= 0:
            return _STOP_LOSS
        if take_profit is not None and side * (close - take_profit) >= 0:
            return _TAKE_PROFIT
        if trailing_stop is not None and side * (close - trailing_stop) <= 0:
            return _TRAILING_STOP
        return 0


def level_ticks(direction: Any, reference: Any, fraction: Any) -> Any:
    """Return the nearest tick that is at least `fraction` above (+1) or below (-1) the price `reference`.

    The arguments are numbers or arrays, and the result is of floats. A fraction of NaN gives NaN.
    """
    exact = reference * (_TOLERANCE - fraction - direction)
    return -direction * (exact // 1 if type(exact) is float else np.floor(exact))  # Each is slow for the other type.


@lru_cache(maxsize=1_024)  # Every step and status report needs them, but they change only with a fill or a new extreme.
def levels_of(side: int, entry: float, best: float, distances: Distances) -> Levels:
    """Return the levels of a position with this average entry price. `best` is its best close since the entry."""
    stop_loss, take_profit, trailing_stop, _, stop_ticks, target_ticks, kept_ticks = distances
    if side * (entry - best) > 0:
        best = entry
    stop = int(level_ticks(-side, entry, stop_loss)) if stop_loss else None
    target = int(level_ticks(side, entry, take_profit)) if 0.0 < take_profit < _UNREACHABLE_FRACTION else None
    trailing = int(level_ticks(-side, best, trailing_stop)) if trailing_stop else None
    if side * stop_ticks > 0:
        stop = _furthest(side, stop, abs(stop_ticks))
    if side * target_ticks > 0:
        target = _furthest(-side, target, abs(target_ticks))
    levels = Levels(side, stop, target, trailing)
    if side * kept_ticks <= 0:
        return levels
    if levels.stop_reason == _TRAILING_STOP:
        return Levels(side, stop, target, _furthest(side, trailing, abs(kept_ticks)))
    return Levels(side, _furthest(side, stop, abs(kept_ticks)), target, trailing)


def _furthest(direction: int, level: int | None, other: int) -> int:
    """Return the higher (+1) or the lower (-1) of two levels."""
    return other if level is None or direction * (other - level) > 0 else level


def price_level_ticks(direction: int, price: float, tick_size: float) -> int:
    """Return the first tick at or above (+1), or at or below (-1), a price in the quote currency."""
    exact = min(price / tick_size, float(LEVEL_MAX_TICKS))
    return max(1, int(level_ticks(direction, exact, 0.0)))


def is_stop_kept(side: int, entry: float, best: float, distances: Distances) -> bool:
    """Return whether a position's stop is at an earlier level, because the stated one is looser."""
    if side * distances.kept_ticks <= 0:
        return False
    stated_ticks = levels_of(side, entry, best, distances._replace(kept_ticks=0)).stop_ticks
    return stated_ticks is not None and side * stated_ticks < distances.kept_ticks


def first_reached(side: int, entry: float, best: float, distances: Distances, closes: Iterable[int]) -> int:
    """Return the `Reason` of the first stop that these consecutive closes trigger, or 0.

    `best` is the position's best close before them. A target does not count, because its price is gone.
    """
    distances = distances._replace(take_profit=0.0, target_ticks=0)
    levels = levels_of(side, entry, best, distances)
    for close in closes:
        if reason := levels.reached_by(close):
            return reason
        if distances.trailing_stop and side * (close - best) > 0:
            best = close
            levels = levels_of(side, entry, best, distances)
    return 0


def prices_until_touch(
    side: int, entry: float, best: float, *, distances: Distances, bars: Iterable[tuple[int, int]]
) -> list[int]:
    """Return the closes before the first bar that touches the stop, and then its level; empty if none does.

    `bars` has each bar's close and worst price, which is 0 for a bar that does not count. `best` is the position's best
    close before them.
    """
    closes: list[int] = []
    for close, worst in bars:
        stop_ticks = levels_of(side, entry, best, distances).stop_ticks
        if worst and stop_ticks and side * (worst - stop_ticks) <= 0:
            return [*closes, stop_ticks]
        closes.append(close)
        if side * (close - best) > 0:
            best = close
    return []
