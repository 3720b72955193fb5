"""A live fit gets the bars that a backtest's fit gets from a file of the same market."""

from __future__ import annotations

import asyncio
from pathlib import Path

import numpy as np
import pytest

from core.market.choices import Wanted
from core.market.live.market_file import MarketFile
from core.market.load import load_market
from core.strategy.fits.schedule import FitSchedule, FitTerms, FitWindow
from core.strategy.fits.window import fit_bars
from tests.support.market.past_bars import TRADED, PastBars

ROWS = 300
TERMS = FitTerms(bars=100, every=7)


def write_market_csv(past: PastBars, folder: Path) -> None:
    MarketFile(folder / "market.csv", past.market, past.expected(-ROWS, 0)).close()


def write_klines(past: PastBars, folder: Path, *, is_archive: bool = False) -> None:
    """Write ccxt's rows, or with `is_archive` the files of Binance's public archive."""
    market = past.market
    for symbol in TRADED.symbols:
        rows = asyncio.run(past.rows(symbol, market.step, market.opening_ms(-ROWS), ROWS))
        if is_archive:
            name = f"{symbol}-{market.step}-2025-01.csv"
            rows = [[1_000 * row[0], *row[1:6], 1_000 * row[6] + 999, 1, 1, 1, 1, 0] for row in rows]
        else:
            name = f"{symbol}.csv"
            rows = [["timestamp", "open", "high", "low", "close", "volume"], *(row[:6] for row in rows)]
        (folder / name).write_text("".join(",".join(map(str, row)) + "\n" for row in rows), encoding="utf-8")


@pytest.mark.parametrize("step", ["1m", "1d"])
@pytest.mark.parametrize("layout", ["market.csv", "ccxt", "archive"])
def test_the_schedule_and_the_bars_are_the_same(tmp_path: Path, layout: str, step: str) -> None:
    past = PastBars(step=step)
    folder = tmp_path / "prices"
    folder.mkdir()
    if layout == "market.csv":
        write_market_csv(past, folder)
    else:
        write_klines(past, folder, is_archive=layout == "archive")
    recorded = load_market(folder, wanted=Wanted(for_trading=True))
    expected = fit_bars(recorded, FitSchedule(TERMS, recorded).at_row(ROWS - 1))

    past.market.save(tmp_path / "market", past.expected(-400, 0))
    stop = FitSchedule(TERMS, past.market.data(tmp_path / "market")).at_row(399).stop - 400
    live = fit_bars(asyncio.run(past.windows().window(stop, TERMS.bars)), FitWindow(0, TERMS.bars))
    np.testing.assert_array_equal(live.end_times, expected.end_times)
    np.testing.assert_array_equal(live.table, expected.table)
    np.testing.assert_array_equal(live.is_known, expected.is_known)
