"""Detects look-ahead by corrupting a recording after a step and comparing what the feed shows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields, replace

import numpy as np

from core.market.depth import DepthEvents
from core.market.events import Bars, Events, MarketData, PanelEvents, TickEvents, Trades
from core.market.feed import Feed, Step


def differences(a: Feed, b: Feed, number: int) -> list[str]:
    """Advance two feeds to step `number`, and return what they disagree in."""
    found = _differing_fields("step", a.advance_to(number), b.advance_to(number))
    row = a.data.layout.row_of(number)
    found += _differing_fields("bars", a.data.events.bars(row), b.data.events.bars(row))
    if not np.array_equal(a.history, b.history):
        found.append("history")
    if a.data.spec.has_depth:
        for index in range(len(a.data.spec.instruments)):
            ours, theirs = a.book(index), b.book(index)
            if not (np.array_equal(ours.bids, theirs.bids) and np.array_equal(ours.asks, theirs.asks)):
                found.append(f"book {index}")
    return found


def _differing_fields(kind: str, a: Step | Bars, b: Step | Bars) -> list[str]:
    names = (field.name for field in fields(a))
    return [f"{kind}.{name}" for name in names if not np.array_equal(getattr(a, name), getattr(b, name))]


def _spoilt(values: np.ndarray, start: int) -> np.ndarray:
    changed = values.copy()
    changed[start:] = changed[start:] * 3 + 7
    return changed


def _spoilt_depth(depth: DepthEvents, row: int) -> DepthEvents:
    return replace(depth, lots=_spoilt(depth.lots, int(depth.ends[row])))


def spoilt_after(data: MarketData, row: int) -> MarketData:
    """The same recording with every event and time after `row` changed."""
    events: Events
    if isinstance(data.events, PanelEvents):
        events = PanelEvents(_spoilt(data.events.close, row + 1))
    else:
        assert isinstance(data.events, TickEvents)
        events = TickEvents(
            trades=tuple(
                Trades(_spoilt(t.price, int(t.ends[row])), _spoilt(t.lots, int(t.ends[row])), t.ends)
                for t in data.events.trades
            ),
            depth=tuple(_spoilt_depth(depth, row) for depth in data.events.depth),
        )
    return replace(data, events=events, ts_ns=_spoilt(data.ts_ns, row + 1))


def look_ahead(make: Callable[[MarketData], Feed], data: MarketData, number: int) -> list[str]:
    """What a feed at step `number` shows of the time after it."""
    honest, spoilt = make(data), make(spoilt_after(data, data.layout.row_of(number)))
    return differences(honest, spoilt, number)
