"""Finds the bars at which an unchanged result of the strategy orders nothing, so that a backtest need not plan them.

Every test here errs towards planning. `tests/unit/core/commands/backtest/test_skipping.py` compares with planning every
bar.
"""

from __future__ import annotations

from collections import Counter
from itertools import compress
from operator import attrgetter, mul
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.model.cuts import Cut
from core.model.state.last_exits import LastExits
from core.model.state.limits import Limits
from core.model.state.position_tracks import Tracks
from core.model.stops import NO_DISTANCES, level_ticks, levels_of
from core.session.settings import Settings
from core.strategy.decide import OWN_DECISION
from core.strategy.ensemble import Said
from core.strategy.plan.books import Books
from core.strategy.plan.orders import HEADROOM, ROUNDING_REPORTED_FRACTION, Plan
from core.strategy.risk import Windows, is_far_below

_MARGIN: Final = 1e-9
"""Relative distance from a limit within which the planner decides, because it may round differently."""
_SCAN_BARS: Final = 128
"""Most bars in one scan for stops or rebalancing; the scan is wasted from the bar at which the signals change."""
_SCAN_COST_BARS: Final = 3
"""A scan of the no-trade band costs about as much as planning this many bars."""
_STATED_PRICES: Final = attrgetter("stop_ticks", "target_ticks")


class Holdings(NamedTuple):
    """The account between two planned bars, from `row` on. The other fields are those of `Books`."""

    row: int
    lots: list[int]
    cash: int
    entry_prices: list[float]
    tracks: Tracks
    last_exits: LastExits

    def books(self, data: MarketData, row: int) -> Books:
        """Return the books at `row`, with tracks that include the closes of the skipped bars."""
        first, lots, cash, entry_prices, tracks, last_exits = self
        ticks, step = data.events.closes(first, row + 1), row - data.layout.first_trading_row
        if row > first:
            steps = [step - 1] * len(lots)
            high = low = last = ticks[-2].tolist()
            if row > first + 1 and any(lots):
                high, low = np.maximum.reduce(ticks[:-1]).tolist(), np.minimum.reduce(ticks[:-1]).tolist()
            sides, entry_steps, highs, lows = tracks.at_close(steps, high, lots)
            if low is not high:
                lows = [old if old < new else new for old, new in zip(lows, low, strict=True)]
            course = sides, entry_steps, highs, lows
            weighted = tracks.weights_ppm, tracks.drifting_since
            fields = (steps, last, tracks.signals, tracks.targets, tracks.stops, *course, *weighted, tracks.distances)
            tracks = tuple.__new__(Tracks, fields)  # twice as fast as `Tracks(...)`
        closes, none = ticks[-1].tolist(), [0] * len(lots)
        equity = cash + sum(map(mul, lots, closes))
        return Books(step, closes, lots, none, none, lots, cash, equity, entry_prices, tracks, last_exits=last_exits)


class Skipper:
    """After a planned bar, `due_row` finds the next one to plan, and `skip` accounts for the bars in between."""

    def __init__(self, data: MarketData, settings: Settings, limits: Limits, cuts: Counter[int]) -> None:
        self._data, self._settings, self._limits, self._cuts = data, settings, limits, cuts
        self._on_default_sizes = settings.risk_limits(are_sizes_stated=False)
        self._on_stated_sizes = settings.risk_limits(are_sizes_stated=True)
        self._scanned: tuple[NDArray[np.int64], dict[Cut, NDArray[np.bool_]]] | None = None
        """The targets and cuts, [bars, instruments], that the last scan of the band found."""
        self._pause = self._scan_from = 0

    def due_row(self, held: Holdings, said: Said, plan: Plan, windows: Windows, index: int, stop: int) -> int:
        """Return the first row, at most `stop`, that must be planned even if the strategy repeats `said`.
        `plan` was made at the bar before `held.row`, and `index` is the number of `held.row` in `windows`."""
        row, options, causes = held.row, said.options, self._data.causes
        rebalancing = None if options is None else options.rebalancing
        if rebalancing is not None and (rebalancing.is_requested or rebalancing.tolerances is not None):
            return row
        is_fixed = (options is not None and not any(options.rebalance.tolist())) or not any(plan.signals)
        distances = held.tracks.distances
        has_exits = distances.count(NO_DISTANCES) < len(distances)
        if has_exits and _awaits_entry(held, said):
            return row
        has_exits = has_exits and any(held.lots)
        if is_fixed:
            if plan.targets != held.lots or plan.targets.count(0) != plan.signals.count(0):
                return row
        elif row < self._scan_from or (options and not options.rebalance.all()):
            return row
        if has_exits or not is_fixed:
            stop = min(stop, row + _SCAN_BARS)
        if causes is not None and causes[row:stop].tobytes() == causes[row - 1 : stop - 1].tobytes():
            if not is_fixed and any(causes[row - 1].tobytes()):
                return row
            causes = None  # no instrument changes its state
        is_solvent = held.cash > 0 and min(held.lots) >= 0
        if is_fixed and is_solvent and not has_exits and causes is None:
            return stop
        closes = self._data.events.closes(row, stop)
        worth = closes.dot(np.array(held.lots, np.float64))
        is_due = worth <= _MARGIN * abs(held.cash) - held.cash
        if causes is not None:
            is_due |= (causes[row:stop] != causes[row - 1]).any(axis=1) | (not is_fixed and causes[row - 1].any())
        if has_exits:
            is_due |= _reaches_exit(held, closes)
        if not is_fixed:
            if abs(held.cash) + worth.max() > 2.0**62:
                return row
            is_due |= self._leaves_band(held, said, plan, closes, windows, slice(index, index + len(closes)))
        return row + first if is_due[first := int(is_due.argmax())] else stop

    def _leaves_band(
        self, held: Holdings, said: Said, plan: Plan, closes: NDArray[np.int64], windows: Windows, bars: slice
    ) -> Any:
        """Return for each bar whether a limit may bind, or `Orders.aim` and `Orders.rebalance` may give an order."""
        limits, lots, sizes = self._limits, np.array(held.lots), windows.sizes[bars]
        risk_limits = self._on_default_sizes
        is_stated = np.zeros(len(lots), np.bool_)
        if said.sizes is not None:
            is_default = np.isnan(said.sizes[:, 0])
            sizes = np.where(is_default, sizes, said.sizes.T)
            if not said.votes[is_default].any():
                risk_limits = self._on_stated_sizes
            if self._settings.default_limits == "none":
                is_stated = ~is_default
        equity = (closes.dot(lots) + held.cash).astype(np.float64)[:, None]
        weights, longest = sizes * plan.signals, HEADROOM * limits.position_notional_max
        gross, value = np.abs(weights).sum(axis=1) * (1 + _MARGIN), weights * equity
        allowed = np.minimum(
            np.maximum(value, -min(limits.short_max_bps / 10_000, 1) * longest * (1 - _MARGIN)), longest
        )
        order_lots = np.array(self._data.spec.order_lots)
        step_prices, lots = closes * order_lots, lots / order_lots  # From here on, quantities are in order steps.
        wanted, full = allowed / step_prices, np.minimum(sizes * equity, longest) / step_prices
        targets, width = wanted.astype(np.int64), OWN_DECISION.rebalance_fraction * full
        gap, size = np.abs(targets - lots), np.abs(wanted)
        is_due = (gap > width) & (gap - np.rint(width) >= np.rint(OWN_DECISION.order_fraction_min * full))
        sides = np.sign(targets)
        is_due |= is_stated & ((gap > width) | ((lots == 0) & (gap > 0)))
        is_due |= (allowed != value) | (sides != np.sign(plan.targets)) | (sides * lots < np.abs(lots))
        is_rounded = np.abs(wanted - targets) > ROUNDING_REPORTED_FRACTION * size
        self._scanned = targets * order_lots, {Cut.LOT_SIZE: is_rounded, Cut.BAND: gap >= 1}
        volatility_max: Any = gross * windows.volatility_max[bars]  # `is_far_below` also works element by element.
        return (
            is_due.any(axis=1)
            | (gross > risk_limits.target_gross_max)
            | (gross * equity[:, 0] > HEADROOM * limits.gross_exposure_max)
            | np.logical_not(is_far_below(risk_limits.target_var_max, volatility_max))
        )

    def skip(self, held: Holdings, row: int) -> Holdings:
        """Count the cuts of the bars skipped before `row`, and return `held` with the last one's targets."""
        if self._scanned is None:
            return held
        (targets, cuts), self._scanned, bars = self._scanned, None, row - held.row
        self._pause = 0 if bars > _SCAN_COST_BARS else min(2 * self._pause + 1, _SCAN_BARS)
        self._scan_from = row + self._pause
        for cut, applies in cuts.items():
            self._cuts[cut] += int(np.count_nonzero(applies[:bars]))
        return held._replace(tracks=held.tracks._replace(targets=targets[bars - 1].tolist())) if bars else held


def _reaches_exit(held: Holdings, closes: NDArray[np.int64]) -> Any:
    """Return for each bar whether its close triggers an exit. Prices of short positions are negated."""
    stops = [-np.inf] * len(held.lots)
    targets = [np.inf] * len(held.lots)
    trailing_stops = [np.nan] * len(held.lots)
    is_trailing = False
    for at in compress(range(len(held.lots)), held.lots):
        distances = held.tracks.distances[at]
        side = 1 if held.lots[at] > 0 else -1
        best = entry = held.entry_prices[at]
        if distances.trailing_stop:
            best = held.tracks.best_close(at, side) or entry
            trailing_stops[at] = distances.trailing_stop
            is_trailing = True
        levels = levels_of(side, entry, best, distances)
        if (stop_ticks := levels.stop_ticks) is not None:
            stops[at] = side * stop_ticks
        if levels.take_profit_ticks is not None:
            targets[at] = side * levels.take_profit_ticks
    sides = np.sign(held.lots)
    prices = closes * sides
    is_reached = (prices <= stops) | (prices >= targets)
    if is_trailing:
        peaks = sides * np.maximum.accumulate(prices)
        is_reached |= prices <= sides * level_ticks(-sides, peaks, np.array(trailing_stops))
    return is_reached.any(axis=1)


def _awaits_entry(held: Holdings, said: Said) -> bool:
    """Return whether a wanted position is not open. A close beyond its stop price or target price refuses its entry."""
    tracks = held.tracks
    if not any(map(any, map(_STATED_PRICES, tracks.distances))):
        return False
    each = zip(tracks.stops, tracks.signals, said.votes.sum(axis=1).tolist(), held.lots, strict=True)
    return any(signal * vote <= 0 if stop else vote and not lots for stop, signal, vote, lots in each)
