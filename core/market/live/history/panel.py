"""Reads downloaded bars as a file's, and gives both the steps and the units of a live session."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.choices import Choices
from core.market.events import NO_BAR, MarketData, PanelEvents
from core.market.files.bars import BARS
from core.market.files.limits import check_cells
from core.market.files.panel import panel_of
from core.market.files.prices import Prices
from core.market.files.recognise import Kind
from core.market.files.recording import Recording
from core.market.files.table import Table
from core.market.layout import HISTORY, Layout, layout_of
from core.market.live.live_market import HISTORY_LEAST
from core.model.market.spec import Instrument, Instruments

_COUNT_MAX: Final = float(1 << 62)
_REST: Final = [0, 1, 2, 4]
"""The columns of OHLCV that `PanelEvents.rest` holds."""


def downloaded_panel(
    series: dict[str, NDArray[np.float64]], step_ns: int, recording: Recording, choices: Choices
) -> MarketData:
    """Read each symbol's `BarCache.bars` with the checks of a file. Raises MarketDataError."""
    bars = np.concatenate(list(series.values()))
    columns = dict(zip(("open", "high", "low", "close", "volume"), bars[:, 1:].T, strict=True))
    times = {
        "time": bars[:, 0].astype(np.int64) * 1_000_000,
        "instrument": np.repeat(np.arange(len(series)), [len(each) for each in series.values()]),
    }
    prices = Prices(
        kind=Kind.PANEL,
        table=Table(recording.source, columns | times),
        time="time",
        instrument="instrument",
        price="close",
        quantity=None,
        symbols=tuple(series),
        said=(),
        bars={name: name for name in BARS},
    )
    # The bars' length and quote currency are known, so the reader must not guess them.
    data, remarks = panel_of([prices], recording, replace(choices, times="end", currency="same", without=()))
    return replace(data, ts_ns=data.ts_ns + step_ns, shift_ns=step_ns, has_end_times=False, remarks=remarks)


def with_live_layout(data: MarketData, start_ns: int, history_rows: int) -> MarketData:
    """Return `data` with the pattern library of a live session that fetches `history_rows` before `start_ns`."""
    warm_up_rows = int(np.searchsorted(data.ts_ns - data.shift_ns, start_ns))
    library_rows = min(max(warm_up_rows, HISTORY_LEAST), history_rows) - HISTORY
    return replace(data, layout=Layout(len(data.ts_ns), library_rows, HISTORY))


def in_units(data: MarketData, instruments: Sequence[int], traded: Instruments) -> MarketData:
    """Return the `instruments` of a table of bars under the names and in the units of `traded`."""
    events = data.events
    spec = data.spec
    assert isinstance(events, PanelEvents)
    table = np.empty((len(events.close), len(instruments), 5), np.int64)
    for new, at in enumerate(instruments):
        counts = np.outer(events.close[:, at], (1, 1, 1, 1, 0))
        if events.rest is not None:
            counts[:, _REST] = events.rest[:, at]
        bars = counts * _units(spec.traded, at)
        if events.volumes is not None:
            bars[:, 4] = events.volumes[:, at]
        counts = np.rint(bars / _units(traded, new))
        table[:, new] = np.clip(counts, (1, 1, 1, 1, 0), _COUNT_MAX)  # A price never rounds to 0.
    rest = None if events.rest is None else table[:, :, _REST]
    causes = None if data.causes is None else data.causes.take(instruments, axis=1)
    return replace(
        data,
        spec=replace(
            spec,
            instruments=tuple(Instrument(index, symbol) for index, symbol in enumerate(traded.symbols)),
            tick_size=traded.tick_size,
            lot_size=traded.lot_size,
            tick_sizes=traded.tick_sizes,
            lot_sizes=traded.lot_sizes,
            order_lots=traded.order_lots,
        ),
        events=PanelEvents(table[:, :, 3].copy(), rest, events.lacks_opens),
        columns={},
        causes=causes if causes is not None and causes.any() else None,
    )


def _units(units: Instruments, at: int) -> NDArray[np.float64]:
    """Return an instrument's unit for each column of OHLCV."""
    return np.repeat((units.tick_sizes[at], units.lot_sizes[at]), (4, 1))


def with_every_step(data: MarketData, step_ns: int) -> MarketData:
    """Return a table of bars with one row per step, also where nothing traded. Raises MarketDataError.

    Rows that are not aligned with most others, as after an outage, are dropped. A day may begin at local midnight.
    """
    events = data.events
    spec = data.spec
    assert isinstance(events, PanelEvents)
    if (np.diff(data.ts_ns) == step_ns).all():
        return data
    offsets_ns, counts = np.unique(data.ts_ns % step_ns, return_counts=True)
    regular_ns = data.ts_ns[data.ts_ns % step_ns == offsets_ns[counts.argmax()]]
    steps = int(regular_ns[-1] - regular_ns[0]) // step_ns + 1
    width = len(spec.symbols)
    check_cells(spec.source, steps, width, len(regular_ns) * width, "Test a period with fewer gaps, or a longer --step")
    ts_ns = regular_ns[0] + step_ns * np.arange(steps)
    rows = np.searchsorted(data.ts_ns, ts_ns, side="right") - 1
    is_added = data.ts_ns[rows] != ts_ns
    close = events.close[rows]
    rest = None if events.rest is None else events.rest[rows]
    if rest is not None:
        rest[is_added] = close[is_added, :, None] * (1, 1, 1, 0)
    causes = np.zeros(close.shape, np.int8) if data.causes is None else data.causes[rows]
    causes[is_added[:, None] & (causes == 0)] = NO_BAR
    counted = {
        "steps without any bar, which count as on a live market, but fill no order": steps - len(regular_ns),
        "times between the regular steps, whose bars are left out": len(data.ts_ns) - len(regular_ns),
    }
    return replace(
        data,
        spec=replace(spec, steps_total=steps),
        layout=layout_of(steps, steps_min=0),
        ts_ns=ts_ns,
        events=PanelEvents(close, rest, events.lacks_opens),
        causes=causes if causes.any() else None,
        remarks=(*data.remarks, *(f"{text}: {count:,}" for text, count in counted.items() if count)),
    )
