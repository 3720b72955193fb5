"""Settings and prices for tests of a spot account that invests all its cash."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from tests.support.market.backtests import day

WHOLE_SPOT_ACCOUNT: dict[str, Any] = {"account": "spot", "default_limits": "none", "daily_loss_fraction_max": 1}


def write_market(path: Path, closes: NDArray[np.float64], opens: NDArray[np.float64] | None = None) -> Path:
    """Write daily bars, [bars, instruments], of the symbols A, B and so on. A close of NaN leaves its bar out."""
    lines = ["date,symbol,open,high,low,close,volume"]
    for (row, at), close in np.ndenumerate(closes):
        if not np.isnan(close):
            first = close if opens is None else opens[row, at]
            prices = ",".join(f"{price:.2f}" for price in (first, max(first, close), min(first, close), close))
            lines.append(f"{day(row)},{chr(ord('A') + at)},{prices},1000")
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")
    return path
