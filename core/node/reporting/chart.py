"""Data for the monitors' charts: the equity at each market step, and the prices from the node's feed."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.live.live_bars import LiveBars
from core.model.price_chart import STEPS_MAX, PriceChart
from core.model.state.entries import Applied
from core.model.state.machine import SwarmState
from core.node.followers import LogFollower
from core.node.reporting.results import NodeResults
from core.strategy.trader import Trader
from net.messages import Committed


class ChartHistory(LogFollower):
    """Records the equity as the log is applied, and serves charts from memory. Never reveals future steps."""

    def __init__(self, data: MarketData, state: SwarmState, *, trader: Trader, results: NodeResults) -> None:
        self._data = data
        self._state = state
        self._trader = trader
        self._results = results
        self._steps = np.full(STEPS_MAX, -1, np.int64)
        self._equity = np.zeros(STEPS_MAX)

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        """Record the equity at the last decided step."""
        state = self._state
        step = max(state.decided_step.tolist())
        if step >= 0:
            slot = step % STEPS_MAX
            closes = self._results.closes
            equity = state.portfolio.equity(state.marks if closes is None else closes)
            self._steps[slot], self._equity[slot] = step, equity * state.spec.quantum

    def chart(self, symbol: str, steps: int) -> PriceChart:
        """Return a chart of up to `steps` recent steps of an instrument, without fills. Raises ValueError."""
        symbols = self._data.spec.symbols
        if symbol not in symbols:
            raise ValueError(f"cannot draw a chart: {symbol!r} is not traded in this session")
        if not 1 <= steps <= STEPS_MAX:
            raise ValueError(f"cannot chart {steps} steps: must be 1 to {STEPS_MAX}")
        layout = self._data.layout
        step = self._trader.step
        last = layout.row_of(step)
        if self._awaits_first_bar(last):
            last -= 1
        closes = self._closes(last, steps)[symbols.index(symbol)]
        if self._data.first_rows is not None:  # Rows before a young symbol's first price are padding.
            priced_rows = last + 1 - int(self._data.first_rows[symbols.index(symbol)])
            closes = closes[-max(1, priced_rows) :]
        rows = np.arange(last + 1 - len(closes), last + 1)
        ahead = rows - layout.first_trading_row
        numbers = np.where(ahead < 0, ahead, rows - last + step)
        return PriceChart(symbol, numbers, self._data.times_ns(rows), closes, self._equity_at(numbers))

    def _awaits_first_bar(self, row: int) -> bool:
        """Return whether `row` is a live market's first bar and is still incomplete, so that only history exists."""
        bars = self._data.events
        is_undecided = int(self._state.decided_step.max()) < 0
        return isinstance(bars, LiveBars) and row == bars.first and is_undecided and not bars.is_whole(row)

    def _closes(self, last: int, steps: int) -> NDArray[np.float64]:
        """Return up to `steps` closes that end at row `last`, [instruments, rows]. A live market may hold fewer."""
        for length in (steps, min(steps, self._data.layout.history_rows)):
            try:
                return self._data.closes(max(0, last + 1 - length), last + 1)
            except LookupError:
                continue
        raise ValueError("cannot draw a chart: this node has no prices yet")

    def _equity_at(self, steps: NDArray[np.int64]) -> NDArray[np.float64]:
        """Return the equity at each step. A step without a decision repeats the previous value."""
        slots = steps % STEPS_MAX
        known = (steps >= 0) & (self._steps[slots] == steps)
        latest = np.maximum.accumulate(np.where(known, np.arange(len(steps)), -1))
        return np.where(latest >= 0, self._equity[slots[latest]], np.nan)
