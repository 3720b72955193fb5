"""The closing prices at which one session's positions are valued, from its recorded market or its market file."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.live.market_file import NAME, StoredCloses
from core.market.market_time import market_time, step_time_ns
from core.observe.ledger.records import Closes


class SessionCloses:
    def __init__(self, data: MarketData, stored: StoredCloses | None = None) -> None:
        """`stored` has the steps of a live market, which follow the history in `data`."""
        self.data = data
        self._stored = stored
        self.stored_steps = 0 if stored is None else len(stored.prices)

    def ticks(self, step: int) -> list[int]:
        """Return each instrument's close in ticks. Step -1 is the last bar before the session began."""
        data = self.data
        if self._stored is not None:
            step = min(step, self.stored_steps - 1)  # A live venue outlives the recorder.
            if step >= 0:
                return list(map(round, (self._stored.prices[step] / data.spec.tick_sizes).tolist()))
        row = data.layout.row_of(step) if step >= 0 else data.layout.first_trading_row + step
        closes: list[int] = data.events.closes(row, row + 1)[0].tolist()
        return closes

    def take_until(self, last_step: int, shift_ns: int) -> Closes:
        """Return the closes up to `last_step`. They use the memory of a live market's, so call this last."""
        data = self.data
        layout = data.layout
        steps = np.arange(last_step + 2)
        if self._stored is None:
            laps = np.minimum(steps, last_step) % (layout.steps_total - layout.first_trading_row)
            rows = layout.first_trading_row + laps
            prices = self._recorded_prices(rows)
        else:
            last_stored = min(last_step, self.stored_steps - 1)
            rows = layout.first_trading_row + np.minimum(steps, last_stored)
            last_prices = data.spec.price(np.array(self.ticks(last_stored)))
            prices = self._stored.prices
            prices.resize((len(steps), len(last_prices)), refcheck=False)
            prices[last_stored + 1 :] = last_prices
        return Closes(steps=steps, times_ns=data.times_ns(rows) - shift_ns, prices=prices)

    def _recorded_prices(self, rows: NDArray[np.int64]) -> NDArray[np.float64]:
        data = self.data
        first = data.layout.first_trading_row
        prices: NDArray[np.float64] = data.spec.price(data.events.closes(first, int(rows.max()) + 1))[rows - first]
        if (is_listed := data.listed(first)) is not None:
            prices[0, ~is_listed] = 0.0
        return prices

    def notes(self, step: int, why_unknown: str) -> tuple[str, ...]:
        """Return sentences on the prices at which positions are valued after `step`."""
        stored = self._stored
        valued = f"open positions are valued at the close of step {step:,}"
        valued += f" ({market_time(step_time_ns(self.data, step), with_zone=True)})"
        if why_unknown:
            valued += f", the last with an order; equity and drawdown leave out any later steps, because {why_unknown}"
        if stored is None:
            return (valued,)
        if not self.stored_steps:
            valued = (
                "no bar of this session is recorded, so open positions are valued at the last close before it began"
            )
        notes = [valued]
        if stored.is_damaged:
            notes.append(f"{NAME} is damaged, so the prices after its first {self.stored_steps:,} steps are unknown")
        later_steps = max(self.stored_steps - 1 - step, 0)
        for symbol, count in zip(self.data.spec.symbols, (stored.unknown_steps - later_steps).tolist(), strict=True):
            if count > 0:
                notes.append(f"the price of {symbol} is stale: its last {count:,} bars are unknown")
        return tuple(notes)
