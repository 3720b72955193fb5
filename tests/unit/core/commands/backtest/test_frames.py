"""A DataFrame is read like the CSV file that it would write."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.backtest.frames import opened_frame
from core.market.files.sheet import Sheet
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.session.settings import load_settings

pytestmark = [pytest.mark.slow, pytest.mark.prove, pytest.mark.peers]

TYPED = {
    "bars": lambda bars: bars,
    "float32": lambda bars: bars.astype("float32"),
    "nullable": lambda bars: bars.assign(score=bars.Low.mask(bars.Low > 100)).convert_dtypes(),
    "a gap": lambda bars: bars.assign(Close=bars.Close.mask(bars.index.day == 7)),
    "Tokyo's dates": lambda bars: bars.tz_localize("Asia/Tokyo"),
    "New York's hours": lambda bars: bars.set_axis(
        bars.index[0] + np.arange(len(bars)) * np.timedelta64(1, "h")
    ).tz_localize("America/New_York"),
    "dates as text": lambda bars: bars.set_axis(bars.index.strftime("%Y-%m-%d")),
    "dates as objects": lambda bars: bars.set_axis(bars.index.date),
    "periods": lambda bars: bars.to_period("D"),
    "categories": lambda bars: bars.assign(symbol="KO", flag=bars.Close > 100).astype({"symbol": "category"}),
}
TEXT = {
    "numbers as text": lambda bars: bars.map(lambda value: f"{100 * value:,.2f}"),
    "an offset": lambda bars: bars.tz_localize("+09:00"),
    "numbers as objects": lambda bars: bars.assign(score=1.5).astype(object),
}


@pytest.fixture
def bars() -> Any:
    pandas = pytest.importorskip("pandas")
    close = 100 + np.random.default_rng(1).normal(0, 1, 500).cumsum()
    columns = {"Open": close - 0.1, "High": close + 1, "Low": close - 1, "Close": close, "Volume": 1000}
    return pandas.DataFrame(columns, pandas.date_range("2020-01-01", periods=500, name="Date")).round(2)


def read(file: Path | Sheet) -> list[Any]:
    data = load_market(file, None, "decimal=point", load_settings().wanted_units)
    return [data.spec.symbols, data.spec.tick_sizes, data.ts_ns, data.events.close, data.events.rest, data.columns]


@pytest.mark.parametrize("case", TYPED | TEXT)
def test_a_frame_gives_the_data_of_its_csv_file(bars: Any, tmp_path: Path, case: str) -> None:
    frame = (TYPED | TEXT)[case](bars)
    with opened_frame(frame) as source:
        assert isinstance(source, Sheet if case in TYPED else Path)
        found = read(source)
    frame.to_csv(tmp_path / "data.csv")
    np.testing.assert_equal(found, read(tmp_path / "data.csv"))


def test_a_frame_is_checked_like_a_file(bars: Any) -> None:
    bars.loc["2020-01-05", "Close"] = -1.0
    with pytest.raises(MarketDataError, match=r"the DataFrame, row 5.*Close"), opened_frame(bars) as source:
        read(source)
