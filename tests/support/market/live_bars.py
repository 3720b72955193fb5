"""A small live market and its bars."""

from __future__ import annotations

import numpy as np

from core.market.live.live_market import LiveMarket
from core.model.market.spec import Instruments

TRADED = Instruments(("AAA", "BBB"), 0.0, 0.0, (0.01, 0.0001), (0.001, 0.1), (1, 1))
START_MS = 1_800_000_000_000
MARKET = LiveMarket("binance", "", "1s", START_MS, TRADED, "USDT", 1_000, 1_000, 5.0)
ROWS = 500


def history(rows: int = ROWS) -> np.ndarray:
    closes = 1_000 + np.arange(rows)[:, None] * (1, 3)
    return np.stack([closes, closes + 2, closes - 2, closes, np.full_like(closes, 7)], axis=2)
