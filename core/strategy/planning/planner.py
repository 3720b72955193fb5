"""From the answer of a user's strategy to the proposals of a step, and the risk checks on them.

The result depends only on the answer, the books, the limits and the prices: never on a clock or on earlier calls.
The one exception is the equity at which the market's day opened, which `Planner.open_step` records.
"""

from __future__ import annotations

import math
from dataclasses import replace
from operator import mul
from typing import TYPE_CHECKING, Final

import numpy as np
from numpy.typing import NDArray

from core.market.spec import MarketSpec
from core.model.proposals import PROPOSAL_DTYPE, Reason
from core.runtime.settings import Settings
from core.state.limits import Limits, check
from core.strategy.decide import OWN_DECISION, combine
from core.strategy.inputs import LEAST
from core.strategy.judgement import PreTradeLimits, PreTradeRisk
from core.strategy.planning.windows import Windows
from core.strategy.sizing import value_at_risk_or_floor
from core.strategy.step.books import Books
from core.strategy.step.orders import HEADROOM, Orders, Plan
from core.strategy.user.answers import unset
from net.frozen import dataclass

if TYPE_CHECKING:
    from core.strategy.ensemble import Said

_TOLERANCE: Final = 1e-12
"""A close exactly at a stop's level triggers it, however the division rounds."""
_SIDE: Final = list(PROPOSAL_DTYPE.fields or ()).index("side")
_NONE, _OWN = Reason.NONE.value, Reason.OWN.value


@dataclass(frozen=True, slots=True)
class Wishes:
    """What the strategies want at one step; lists are by instrument."""

    signals: list[float]
    """From -1 to +1; 0 where a stop keeps the instrument flat."""
    sizes: list[float] | None
    """Fraction of equity of a full position; None if no target has to be computed at this step."""
    stops: list[int]
    """The `Reason` of the stop that applies, or 0."""
    rebalances: list[bool]
    limit_prices: list[float] | None
    """Ticks; NaN where the strategy names none."""
    is_silent: bool
    """The strategy failed: only stops are traded."""


class Planner:
    """Plans the steps of one market. `plan` runs the stages `wishes`, `var_scale` and `orders`.

    `history` is always the feed's window of closes, float64[n, t], whose last column is the current step.
    """

    def __init__(self, spec: MarketSpec, settings: Settings) -> None:
        self._tick_sizes = list(spec.tick_sizes)
        self._order_lots = list(spec.order_lots)
        self._config = replace(OWN_DECISION, gross_max=settings.target_gross_fraction_max)
        self._var_max = settings.target_var_fraction_max
        self._window: tuple[NDArray[np.float64], Windows, int] | None = None
        self.risk = PreTradeRisk(
            PreTradeLimits(
                settings.order_rate_max_s,
                settings.var_budget_fraction,
                settings.daily_loss_fraction_max,
                settings.clock_skew_max_ms,
            )
        )

    def plan(
        self, books: Books, said: Said, limits: Limits, history: NDArray[np.float64], *, last_of_lap: bool = False
    ) -> Plan:
        """Return the proposals of a step, with equal memory weights for all agents."""
        wishes = self.wishes(books, said, history)
        return self.orders(books, wishes, self.var_scale(wishes, history), limits, last_of_lap=last_of_lap)

    def wishes(
        self, books: Books, said: Said, history: NDArray[np.float64], memory: NDArray[np.float64] | None = None
    ) -> Wishes:
        """Combine the agents' votes and apply the stops. `memory`, float64[n, k], weighs several agents."""
        n = len(books.closes)
        sizes = None
        if len(said.weights) == 1:
            signals = said.votes[:, 0].tolist()
        else:
            signals, sizes = _combined(said, self._sizes(said, history), memory)
        stops, rebalances, needs_sizes = [0] * n, [True] * n, not said.is_silent
        if said.options is not None or said.is_silent:
            if said.is_silent:
                signals = [float(track.signal) for track in books.tracks]
            stops = _stops(books, said, signals)
            if any(stops):
                signals = [0.0 if stop else signal for signal, stop in zip(signals, stops, strict=True)]
        if said.options is not None and needs_sizes:
            rebalances = said.options.rebalance.tolist()
            each = zip(signals, rebalances, books.tracks, strict=True)
            needs_sizes = False
            for signal, always, track in each:
                if signal and (always or signal * track.signal <= 0):
                    needs_sizes = True
                    break
        if needs_sizes and sizes is None:
            sizes = self._sizes(said, history)[:, 0].tolist()
        prices = None
        if said.limit_prices is not None:
            named = zip(said.limit_prices.tolist(), self._tick_sizes, stops, strict=True)
            prices = [math.nan if stop else price / tick for price, tick, stop in named]
        return Wishes(signals, sizes if needs_sizes else None, stops, rebalances, prices, said.is_silent)

    def use_window(self, history: NDArray[np.float64], windows: Windows, index: int) -> None:
        """Take the returns and default sizes of the read-only `history` from `windows`, in which it has `index`."""
        self._window = history, windows, index

    def _window_of(self, history: NDArray[np.float64]) -> tuple[Windows, int]:
        """Up to three stages of a step need the returns of one window, so the last one is kept."""
        if self._window is None or self._window[0] is not history or history.flags.writeable:
            self._window = history, Windows(history, history.shape[1]), 0
        return self._window[1:]

    def _returns(self, history: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return the simple returns, float64[t - 1, n]."""
        windows, index = self._window_of(history)
        returns: NDArray[np.float64] = windows.returns[index].T
        return returns

    def _sizes(self, said: Said, history: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return the size of each agent's full position, float64[n, k] or [n, 1]: its own, else the default."""
        if said.sizes is not None and not math.isnan(said.sizes.sum()):
            return said.sizes
        windows, index = self._window_of(history)
        usual: NDArray[np.float64] = windows.sizes[index, :, None]
        return usual if said.sizes is None else np.where(np.isnan(said.sizes), usual, said.sizes)

    def var_scale(self, wishes: Wishes, history: NDArray[np.float64]) -> float:
        """Return the factor, at most 1, that brings the targets' value at risk within its limit."""
        gross = _gross(wishes)
        if not gross:
            return 1.0
        weights = np.array(list(map(mul, wishes.signals, wishes.sizes or ())))
        if gross > self._config.gross_max:
            weights *= self._config.gross_max / gross
        return self._var_max / value_at_risk_or_floor(self._returns(history), weights, self._var_max)

    def orders(
        self, books: Books, wishes: Wishes, var_scale: float, limits: Limits, *, last_of_lap: bool = False
    ) -> Plan:
        """Return the orders that move the positions to their targets. The last step of a lap closes everything."""
        if wishes.sizes is None and not (wishes.is_silent or last_of_lap) and (plan := _unchanged(books, wishes)):
            return plan
        orders = Orders(books, limits, self._config, self._order_lots)
        if gross := _gross(wishes):
            gross_scale = min(1.0, self._config.gross_max / gross)
            equity_max = HEADROOM * limits.gross_exposure_max / max(gross * gross_scale * var_scale, LEAST)
            orders.set_scale(var_scale, gross_scale, equity_max)
        reasons = []
        sizes = wishes.sizes or [0.0] * len(wishes.signals)
        each = zip(wishes.signals, sizes, wishes.stops, books.tracks, books.expected_lots, strict=True)
        for at, (signal, size, stop, track, expected) in enumerate(each):
            reason = _OWN if signal else _NONE
            if last_of_lap or stop:
                orders.reach(0)
                reason = stop
            elif wishes.is_silent:
                orders.hold(track.target if track.step >= 0 else expected)
                reason = _NONE
            elif wishes.rebalances[at]:
                # A signal of 0 closes the position entirely, so it has no band.
                orders.rebalance(orders.lots_of(at, signal * size), size if signal else 0.0, signal)
            elif signal * track.signal <= 0:
                orders.reach(orders.whole_lots(at, orders.lots_of(at, signal * size)))
            elif track.target == expected:
                orders.hold(expected)
            else:
                orders.reach(orders.still_allowed(at, track.target))
            reasons.append(reason)
        orders.fit_cash()
        orders.fit_exposure()
        confidences = (
            [0.0] * len(reasons)
            if wishes.is_silent
            else [abs(signal) if -1.0 < signal < 1.0 else 1.0 for signal in wishes.signals]
        )
        return orders.plan(confidences, reasons, wishes.limit_prices, last_of_lap=last_of_lap)

    def open_step(self, books: Books, history: NDArray[np.float64], time_ns: int, lap: int = 0) -> None:
        """Call at every step: the first of a market day records the equity at the previous closes."""
        if self.risk.begins_day(time_ns, lap):
            each = zip(books.held_lots, history[:, -2].tolist(), self._tick_sizes, strict=True)
            value = sum(lots * round(close / tick) for lots, close, tick in each if lots)
            self.risk.open_day(time_ns, lap, books.booked_cash + value)

    def vetoes(
        self,
        plan: Plan,
        books: Books,
        limits: Limits,
        history: NDArray[np.float64],
        time_ns: int,
        previous_time_ns: int,
    ) -> NDArray[np.uint8]:
        """Return the `Veto` code of each row of a step of a recording: the limits, then the risk checks."""
        orders = [at for at, row in enumerate(plan.rows) if row[_SIDE]]
        rows = np.array([plan.rows[at] for at in orders], PROPOSAL_DTYPE)
        account, marks = books.account, np.array(books.closes, np.int64)
        codes = check(rows, account, marks, limits)
        passed = codes == 0 if any(codes.tolist()) else slice(None)
        step_s = (time_ns - previous_time_ns) / 1e9
        codes[passed] = self.risk.check_step(rows[passed], account, marks, self._returns(history), step_s)
        vetoes = np.zeros(len(plan.rows), np.uint8)
        vetoes.put(orders, codes)
        return vetoes


def _unchanged(books: Books, wishes: Wishes) -> Plan | None:
    """Return the plan of a step without a new target if every position is at its target, as at most steps."""
    step, rows = books.step, []
    each = zip(wishes.signals, wishes.stops, books.tracks, books.expected_lots, books.closes, strict=False)
    for at, (signal, stop, track, expected, close) in enumerate(each):
        if expected != (track.target if signal else 0):
            return None
        confidence = abs(signal) if -1.0 < signal < 1.0 else 1.0
        rows.append((step, 0, close, expected, confidence, at, 0, _OWN if signal else stop))
    return Plan(rows, (), False)


def _gross(wishes: Wishes) -> float:
    if wishes.sizes is None:
        return 0.0
    return math.fsum(map(mul, map(abs, wishes.signals), wishes.sizes))


def _combined(
    said: Said, sizes: NDArray[np.float64], memory: NDArray[np.float64] | None
) -> tuple[list[float], list[float]]:
    """Return the common signal and size of several agents; each counts by its weight and its size."""
    weights = (np.ones_like(said.votes) if memory is None else memory) * said.weights
    sized = weights * sizes
    signals = combine(said.votes, weights if said.sizes is None else sized, OWN_DECISION).signal
    return signals.tolist(), (sized.sum(axis=1) / np.maximum(weights.sum(axis=1), LEAST)).tolist()


def _stops(books: Books, said: Said, signals: list[float]) -> list[int]:
    """Return the `Reason` of each instrument's stop: one that triggers now, or an earlier one whose signal persists."""
    stops = [
        track.stop if track.stop and signal * track.signal > 0 else 0
        for signal, track in zip(signals, books.tracks, strict=True)
    ]
    options = said.options
    if options is None or options.stop_loss is options.take_profit is options.trailing_stop is unset(len(stops)):
        return stops
    levels = zip(options.stop_loss.tolist(), options.take_profit.tolist(), options.trailing_stop.tolist(), strict=True)
    for at, (loss, profit, trail) in enumerate(levels):
        # A position against the signal is being closed anyway.
        if stops[at] or signals[at] * books.expected_lots[at] <= 0:
            continue
        if math.isnan(loss) and math.isnan(profit) and math.isnan(trail):
            continue
        side, close = 1 if signals[at] > 0 else -1, books.closes[at]
        entry, _, best, _ = books.course(at)
        gain = side * (close / entry - 1.0)
        if -gain + _TOLERANCE >= loss:
            stops[at] = Reason.STOP_LOSS.value
        elif gain + _TOLERANCE >= profit:
            stops[at] = Reason.TAKE_PROFIT.value
        elif side * (1.0 - close / best) + _TOLERANCE >= trail:
            stops[at] = Reason.TRAILING_STOP.value
    return stops
