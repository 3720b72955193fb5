"""Finds where a backtest's bars trigger the stops and targets that act within the bar.

A position has the levels that `core.model.state.wanted_stops` would give it. They follow from the fills and the earlier
closes, never from the bar that they are compared with.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import NamedTuple

import numpy as np

from core.commands.backtest.broker import Order
from core.commands.backtest.skipping import Holdings
from core.exchanges.local.settings import Halt
from core.market.events import MarketData, PanelEvents
from core.model.proposals import Reason
from core.model.stop_fills import is_target_first, stop_fill_ticks, target_fill_ticks
from core.model.stops import NO_DISTANCES, Distances, level_ticks, levels_of


class Triggered(NamedTuple):
    """An exit that a bar has turned into a market order. The order's step is that of the close before the bar."""

    order: Order
    reason: int
    price_ticks: int
    """The price around which the order's quotes are modelled."""


class _Stop(NamedTuple):
    instrument: int
    side: int
    """The side of the position."""
    trigger_ticks: int
    """The stop's level; 0 without a stop."""
    reason: int
    target_ticks: int
    """0 without a target."""


class BarStops:
    """The stops of one backtest. Each method takes the account as it is before the bar `held.row`."""

    def __init__(self, data: MarketData, halts: Sequence[Halt]) -> None:
        self._data = data
        self._order_lots = data.spec.order_lots
        self._halts = halts
        self._distances = [NO_DISTANCES] * len(self._order_lots)
        self._latest: list[tuple[object, _Stop]] = [(None, _Stop(0, 0, 0, 0, 0))] * len(self._order_lots)
        """Each instrument's latest stop, after the arguments of `levels_of` that gave it."""
        self._fired: dict[int, Order] = {}
        """Each instrument's latest stop order."""
        self.latest_row = -1
        """The latest bar that triggered any stop."""
        self.is_active = False
        """Whether any instrument's stop acts within the bar."""

    def decided(self, distances: list[Distances]) -> None:
        """Take the distances that a step has changed."""
        self._distances = distances
        self.is_active = any(each.within_bar for each in distances)

    def rest_of(self, order: Order) -> Order | None:
        """Return what remains of an order after the stops that fired at its open, or None if nothing does.

        A reversal still opens its new position: a swarm sends it at the close, and would not enter a bar late.
        """
        stop = self._fired.get(order.instrument)
        if stop is None or stop.step != order.step:
            return order
        lots = order.quantity_lots - stop.quantity_lots
        return order._replace(quantity_lots=lots) if order.side == stop.side and lots > 0 else None

    def trigger(self, held: Holdings, *, at_open: bool) -> list[Triggered]:
        """Return the exits that the bar triggers, or with `at_open`, only its open. Each fires once per bar."""
        stops = self._stops(held)
        if not stops:
            return []
        bars = self._data.events.bars(held.row)
        # Without opens, an order fills at the close, and so after the bar's high and low.
        has_one_price = at_open or not self._data.has_opens
        prices = [bars.open] * 4 if has_one_price else [bars.open, bars.high, bars.low, bars.close]
        opens, highs, lows, closes = (each.tolist() for each in prices)
        step = held.row - self._data.layout.first_trading_row
        triggered = []
        for at, side, trigger_ticks, reason, target_ticks in stops:
            bar = (opens[at], highs[at], lows[at], closes[at])
            if target_ticks and is_target_first(-side, trigger_ticks, target_ticks, *bar):
                price_ticks = target_fill_ticks(-side, target_ticks, *bar)
                reason = Reason.TAKE_PROFIT.value
            else:
                price_ticks = stop_fill_ticks(-side, trigger_ticks, *bar) if trigger_ticks else None
            if price_ticks is None or not self._is_trading(at, step):
                continue
            earlier = self._fired.get(at)
            if earlier is not None and earlier.step == step - 1 and earlier.side == -side:
                continue
            self.latest_row = held.row
            lots = abs(held.lots[at])
            lots -= lots % self._order_lots[at]
            order = Order(step=step - 1, instrument=at, side=-side, quantity_lots=lots, limit_ticks=0)
            self._fired[at] = order
            triggered.append(Triggered(order, reason, price_ticks))
        return triggered

    def last_quiet_row(self, held: Holdings, last: int) -> int:
        """Return a row, at most `last`, up to which no bar after `held.row` triggers an exit.

        Planning that row ends the skipping, so that the next bar's stops fill before the strategy is called.
        """
        events = self._data.events
        for at, side, trigger_ticks, _, target_ticks in self._stops(held):
            if last == held.row or not isinstance(events, PanelEvents):
                return held.row
            # The prices of a short position are negated.
            closes = side * events.close[held.row : last + 1, at]
            worst = peak = closes[1:]
            if events.rest is not None:
                others = side * events.rest[held.row + 1 : last + 1, at, :3]
                worst = np.minimum(worst, others.min(axis=1))
                peak = np.maximum(peak, others.max(axis=1)) if target_ticks else peak
            is_reached = worst <= (side * trigger_ticks or -np.inf)
            if target_ticks:
                is_reached |= peak >= side * target_ticks
            if trailing_stop := self._distances[at].trailing_stop:
                best = side * np.maximum.accumulate(closes[:-1])
                is_reached |= worst <= side * level_ticks(-side, best, trailing_stop)
            if is_reached.any():
                last = held.row + int(is_reached.argmax())
        return last

    def _stops(self, held: Holdings) -> list[_Stop]:
        """Return the positions' stops. Each bar asks up to three times, so only changed positions are computed."""
        tracks = held.tracks
        stops = []
        for at in compress(range(len(held.lots)), held.lots):
            distances = self._distances[at]
            lots = held.lots[at]
            if not distances.within_bar or abs(lots) < self._order_lots[at] or tracks.stops[at]:
                continue
            side = 1 if lots > 0 else -1
            entry = held.entry_prices[at]
            best = tracks.best_close(at, side) if distances.trailing_stop else 0
            terms = (side, entry, best or entry, distances)
            if terms != self._latest[at][0]:
                levels = levels_of(*terms)
                stop = _Stop(at, side, levels.stop_ticks or 0, levels.stop_reason, levels.take_profit_ticks or 0)
                self._latest[at] = (terms, stop)
            stop = self._latest[at][1]
            if stop.trigger_ticks or stop.target_ticks:
                stops.append(stop)
        return stops

    def _is_trading(self, at: int, step: int) -> bool:
        causes = self._data.causes
        if causes is not None and causes[self._data.layout.first_trading_row + step, at]:
            return False
        return not any(halt.instrument == at and halt.first <= step <= halt.last for halt in self._halts)
