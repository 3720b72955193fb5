"""A small panel of prices for the exchange's tape."""

from __future__ import annotations

import numpy as np

from core.market.events import MarketData, PanelEvents
from core.market.files.recording import Recording, finish
from core.model.market.spec import Instruments

ROWS = 200
NOW = 1_700_000_000_000
DAY_NS = 86_400_000_000_000


def panel(symbols: tuple[str, ...] = ("AAA", "BBB")) -> MarketData:
    """Row r of instrument i closes at 10,000 + 1,000 i + r ticks."""
    close = 10_000 + np.arange(ROWS, dtype=np.int64)[:, None] + 1_000 * np.arange(len(symbols))
    ts_ns = np.arange(ROWS, dtype=np.int64) * DAY_NS + NOW * 1_000_000
    events = PanelEvents(close.astype(np.int64))
    recording = Recording("panel", "memory", annualisation=252.0)
    labels = {"step_label": "day", "step_text": "1 day"}
    units = Instruments(tuple(symbols), 0.01, 1.0)
    return finish(recording, symbols=symbols, units=units, ts_ns=ts_ns, events=events, **labels)
