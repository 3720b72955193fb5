"""Builds a recording's `MarketSpec` and `Layout`: the last stage of loading any format."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import numpy as np
from numpy.typing import NDArray

from core.market.choices import NOTHING_WANTED, Wanted
from core.market.events import Events, MarketData, steps_per_year
from core.market.files.limits import check_instruments
from core.market.layout import STEPS_LEAST, layout_of
from core.market.units import PriceRange, tick_sizes_for, units_for, with_fine_ticks, with_scaled_units
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instrument, Instruments, MarketSpec, tick_size_of_parts


@dataclass(frozen=True, slots=True)
class Recording:
    """What is known about a recording before it is read. Fields that are None are inferred from the data."""

    name: str
    source: str
    tick_size: float | None = None
    lot_size: float | None = None
    annualisation: float | None = None
    symbol: str | None = None
    """Instrument name to use when the file names none."""
    wanted: Wanted = NOTHING_WANTED

    def units(
        self,
        symbols: Sequence[str],
        every: Callable[[], PriceRange],
        each: Callable[[], Sequence[PriceRange]],
        recorded_lots: Callable[[], Sequence[float]] | None = None,
    ) -> Instruments:
        """Return each instrument's tick size and lot size: as the session stored them, or else from the data.

        The callbacks run only if needed. `every` returns the range of all prices, `each` the range per instrument, and
        `recorded_lots` the unit of each instrument's quantities. Raises MarketDataError for invalid lot sizes.
        """
        wanted, names = self.wanted, tuple(symbols)
        if wanted.traded is not None and wanted.traded.symbols == names:
            return wanted.traded
        prices = every()
        if wanted.together:
            tick = self.tick_size or tick_size_of_parts(prices.exact, prices.lowest, prices.highest)
            return Instruments(names, tick, self.lot_size or min(recorded_lots() if recorded_lots else [1.0]))
        ticks = (self.tick_size,) * len(names) if self.tick_size else tick_sizes_for(prices, each, len(names))
        ranges = [prices] * len(names) if len(set(ticks)) == 1 else each()
        lots = recorded_lots() if recorded_lots else [1.0] * len(names)
        if self.lot_size:
            wanted = replace(wanted, lots={"": self.lot_size} | dict(wanted.lots or {}))
        try:
            units = units_for(names, ticks, [found.highest for found in ranges], lots, wanted)
        except ValueError as error:
            raise MarketDataError(self.source, str(error), "See lot_sizes in docs/reference/markets.md") from error
        if self.tick_size or not wanted.fine_ticks:
            return units
        units = with_fine_ticks(units, ranges, wanted.cash)
        scaled = partial(with_scaled_units, units, wanted=wanted, has_trades=recorded_lots is not None)
        # `ranges` may be the common range, which suffices to see that nothing needs scaling. `each` sorts all prices.
        return units if scaled(ranges) is units else scaled(each())


def finish(
    recording: Recording,
    *,
    symbols: Sequence[str],
    units: Instruments,
    ts_ns: NDArray[np.int64],
    events: Events,
    step_label: str,
    step_text: str,
) -> MarketData:
    """Validate the recording's size, and assemble its `MarketData`.

    `step_text` is, for example, `1 day`. Raises MarketDataError for too few steps or too many instruments.
    """
    steps = len(ts_ns)
    steps_min = recording.wanted.steps_min
    if steps < steps_min:
        needs = "the pattern library and the warm-up need" if steps_min == STEPS_LEAST else "a backtest needs"
        problem = f"{steps} steps are too few: {needs} {steps_min}"
        raise MarketDataError(recording.source, problem, "Give a longer recording", row=None)
    check_instruments(recording.source, len(symbols))
    count = f"{len(symbols)} instrument{'' if len(symbols) == 1 else 's'}"
    layout = layout_of(steps, steps_min)
    spec = MarketSpec(
        name=recording.name,
        title=f"{recording.name}: {count}, {step_text} per step",
        instruments=tuple(Instrument(index, symbol) for index, symbol in enumerate(symbols)),
        tick_size=units.tick_size,
        lot_size=units.lot_size,
        steps_total=steps,
        step_label=step_label,
        has_depth=bool(events.depth),
        source=recording.source,
        annualisation=recording.annualisation or steps_per_year(ts_ns[min(layout.first_trading_row, steps - 2) :]),
        tick_sizes=units.tick_sizes,
        lot_sizes=units.lot_sizes,
        order_lots=units.order_lots,
    )
    return MarketData(spec, layout, ts_ns, events, stated_steps_per_year=recording.annualisation)
