"""Builds the market data of a backtest in the units that a live session would have, from the cache or a file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import DELISTED, INACTIVE, NO_BAR, MarketData, PanelEvents
from core.market.files.calendars import named
from core.market.layout import HISTORY, Layout
from core.market.live.live_market import HISTORY_LEAST, HISTORY_ROWS, LiveMarket
from core.market.live.source import Listing
from core.model.market.spec import Instrument, Instruments
from core.model.text.formats import TimeForm, format_time

_COUNT_MAX: Final = float(1 << 62)
_REST: Final = [0, 1, 2, 4]
"""The columns of OHLCV that `PanelEvents.rest` holds."""


def history_panel(market: LiveMarket, listings: Sequence[Listing], series: Sequence[NDArray[np.float64]]) -> MarketData:
    """Return `series`, each symbol's bars from `BarCache.bars`, as a recording. Its warm-up ends at `market.start_ms`.

    Raises ValueError if a symbol has no bar.
    """
    step_ms = market.step_ms
    regular = _regular(series, step_ms)
    if empty := [listing.symbol for listing, bars in zip(listings, regular, strict=True) if not len(bars)]:
        raise ValueError(f"the exchange has no {market.step} bars of {named(empty)} in this period")
    first_ms = int(min(bars[0, 0] for bars in regular))
    last_ms = int(max(bars[-1, 0] for bars in regular))
    openings_ms = np.arange(first_ms, last_ms + 1, step_ms, dtype=np.int64)
    table = np.empty((len(openings_ms), len(listings), 5), np.int64)
    causes = np.full(table.shape[:2], NO_BAR, np.int8)
    for at, bars in enumerate(regular):
        rows = (bars[:, 0].astype(np.int64) - first_ms) // step_ms
        counts = _in_units(bars[:, 1:], market.traded.tick_sizes[at], market.traded.lot_sizes[at])
        latest = np.maximum(np.searchsorted(rows, np.arange(len(table)), side="right") - 1, 0)
        table[:, at] = np.outer(counts[latest, 3], (1, 1, 1, 1, 0))
        table[rows, at] = counts
        causes[rows, at] = 0
        causes[: rows[0], at] = INACTIVE
        if listings[at].obstacle:
            causes[rows[-1] + 1 :, at] = DELISTED
    remarks = list(_missing_bars(market.traded.symbols, openings_ms, causes))
    if irregular := sum(map(len, series)) - sum(map(len, regular)):
        remarks.append(f"bars that do not start at regular times are left out: {irregular:,}")
    warm_up_rows = int(np.searchsorted(openings_ms, market.start_ms))
    library_rows = min(max(warm_up_rows, HISTORY_LEAST), HISTORY_ROWS) - HISTORY
    return MarketData(
        spec=replace(market.spec, steps_total=len(table), step_ms=0),
        layout=Layout(len(table), library_rows, HISTORY),
        ts_ns=(openings_ms + step_ms) * 1_000_000,
        events=PanelEvents(close=table[:, :, 3].copy(), rest=table[:, :, _REST]),
        remarks=tuple(remarks),
        causes=causes if causes.any() else None,
        shift_ns=step_ms * 1_000_000,
    )


def file_panel(data: MarketData, instruments: Sequence[int], traded: Instruments) -> MarketData:
    """Return the `instruments` of a table of bars under the names and in the units of `traded`."""
    events, spec = data.events, data.spec
    assert isinstance(events, PanelEvents)
    table = np.empty((len(events.close), len(instruments), 5), np.int64)
    for new, at in enumerate(instruments):
        counts = np.outer(events.close[:, at], (1, 1, 1, 1, 0))
        if events.rest is not None:
            counts[:, _REST] = events.rest[:, at]
        bars = counts * _units(spec.tick_sizes[at], spec.lot_sizes[at])
        table[:, new] = _in_units(bars, traded.tick_sizes[new], traded.lot_sizes[new])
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
        events=PanelEvents(close=table[:, :, 3].copy(), rest=None if events.rest is None else table[:, :, _REST]),
        columns={},
        causes=causes if causes is not None and causes.any() else None,
    )


def _missing_bars(symbols: Sequence[str], openings_ms: NDArray[np.int64], causes: NDArray[np.int8]) -> Iterator[str]:
    def time(row: np.intp) -> str:
        return format_time(int(openings_ms[row]) * 1_000_000, TimeForm.SECOND)

    late, gone, gaps = [], [], []
    for symbol, column in zip(symbols, causes.T, strict=True):
        if column[0] == INACTIVE:
            late.append(f"{symbol} before {time((column != INACTIVE).argmax())}")
        if column[-1] == DELISTED:
            gone.append(f"{symbol} from {time((column == DELISTED).argmax())}")
        if count := np.count_nonzero(column == NO_BAR):
            gaps.append(f"{count:,} of {symbol} (the first at {time((column == NO_BAR).argmax())})")
    if late or gone:
        yield f"the exchange has no bars of {named(late + gone)}"
    if gaps:
        yield f"the exchange's history lacks bars, at which no order fills: {named(gaps)}"


def _regular(series: Sequence[NDArray[np.float64]], step_ms: int) -> list[NDArray[np.float64]]:
    """Drop the bars that are not aligned with most others, as after an outage. A day may begin at local midnight."""
    offsets_ms = [bars[:, 0] % step_ms for bars in series]
    found_ms, counts = np.unique(np.concatenate(offsets_ms), return_counts=True)
    usual_ms = found_ms[counts.argmax()] if counts.size else 0
    return [bars[each == usual_ms] for bars, each in zip(series, offsets_ms, strict=True)]


def _in_units(bars: NDArray[np.float64], tick_size: float, lot_size: float) -> NDArray[np.int64]:
    """Convert OHLCV to ticks and lots, int64 [bars, 5]. A price never rounds to 0."""
    counts = np.rint(bars / _units(tick_size, lot_size))
    clipped: NDArray[np.int64] = np.clip(counts, (1, 1, 1, 1, 0), _COUNT_MAX).astype(np.int64)
    return clipped


def _units(tick_size: float, lot_size: float) -> NDArray[np.float64]:
    return np.array([tick_size, tick_size, tick_size, tick_size, lot_size])
