"""The user's own columns: their number formats, names like standard ones, and the warnings about them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest

from core.market.events import MarketData
from core.market.load import load_market
from core.session.settings import load_settings
from tests.support.market.backtests import ROWS, day

pytestmark = pytest.mark.slow

MINUS = "\N{MINUS SIGN}"


def read(folder: Path, header: str, line: Callable[[int], str], separator: str = ",") -> MarketData:
    path = folder / "prices.csv"
    lines = [f"date{separator}{header}", *(f"{day(row)}{separator}{line(row)}" for row in range(ROWS))]
    path.write_text("\n".join(lines), encoding="utf-8")
    return load_market(path, None, "", load_settings().wanted_units)


@pytest.mark.parametrize(
    ("separator", "close", "texts", "values"),
    [
        (",", "10.5", [f"{MINUS}0.9", f"1e{MINUS}2", "\N{EN DASH}3"], [-0.9, 0.01, -3]),
        (",", "10.5", [f"{MINUS}0.9", '"$1,234.5"', "#DIV/0!"], [-0.9, 1234.5, np.nan]),
        (",", "10", ['"0,125"', '"1,125"', '"-0,375"'], [0.125, 1.125, -0.375]),
        (";", "10,5", [f"{MINUS}0,9", "1.234,5", "1 000"], [-0.9, 1234.5, 1000]),
        (",", "10.5", ["(0.9)", "1.5-", "-"], [-0.9, -1.5, np.nan]),
        (",", "10.5", ["1.25%", "(50%)", "%"], [0.0125, -0.5, np.nan]),
        (";", "10,5", ["1,25 %", "-50%", " -   € "], [0.0125, -0.5, 0]),
        (",", "10.5", [" $-   ", "$0.50", "$-1"], [0, 0.5, -1]),
        (";", "10", ["0,25", "0", "0"], [0.25, 0, 0]),
        (";", "10,5", ["0.125", "1.125", "2"], [0.125, 1.125, 2]),
    ],
)
def test_number_formats(tmp_path: Path, separator: str, close: str, texts: list[str], values: list[float]) -> None:
    data = read(tmp_path, f"close{separator}own", lambda row: f"{close}{separator}{texts[row % 3]}", separator)
    np.testing.assert_array_equal(data.columns["own"][:3, 0], values)


@pytest.mark.parametrize("values", [(0, 1, 1), (0.25, 0.5, 0.75)])
@pytest.mark.parametrize("name", ["vol", "h", "c", "adjusted", "code", "time", "split", "size", "price"])
def test_a_namesake_of_a_standard_column_changes_no_bar(tmp_path: Path, name: str, values: tuple[float, ...]) -> None:
    data = read(tmp_path, f"Open,High,Low,Close,Volume,{name}", lambda row: f"9,12,8,10,100,{values[row % 3]}")
    bars = data.events.bars(0)
    assert [data.spec.price(each).tolist() for each in (bars.high, bars.close)] == [[12], [10]]
    assert data.spec.quantity(bars.volume).tolist() == [100]
    assert tuple(data.columns[name][:3, 0]) == values
    assert data.remarks == ()


@pytest.mark.parametrize(("value", "volume", "columns"), [(0.2, 0, ["vol"]), (500, 500, []), (25.5, 25, ["vol"])])
def test_vol_is_a_volume_or_a_volatility(tmp_path: Path, value: float, volume: int, columns: list[str]) -> None:
    data = read(tmp_path, "open,high,low,close,vol", lambda _: f"9,12,8,10,{value}")
    assert data.spec.quantity(data.events.bars(0).volume).tolist() == [volume]
    assert list(data.columns) == columns
    assert bool(data.remarks) == bool(columns)


def test_an_adjusted_close_of_a_few_cents_is_the_price(tmp_path: Path) -> None:
    data = read(tmp_path, "close,adjusted", lambda row: f"{100 + row},{(100 + row) / 1000:.2f}")
    assert data.closes(0, 1).tolist() == [[0.1]]


def test_a_column_adjusted_that_moves_with_the_close_is_the_price(tmp_path: Path) -> None:
    data = read(tmp_path, "code,close,adjusted", lambda row: f"600000,{100 + row},{50 + row / 2}")
    assert (data.spec.symbols, data.closes(0, 1).item()) == (("600000",), 50)


@pytest.mark.parametrize(("factor", "warned"), [(0.95, ["floor"]), (1.0, [])])
def test_only_columns_that_follow_raw_prices_are_reported(tmp_path: Path, factor: float, warned: list[str]) -> None:
    def line(row: int) -> str:
        close = 50 + row / 10
        adjusted = close * (factor if row < 150 else 1)
        return f"{close},{adjusted},{0.9 * close},{0.9 * adjusted},{20 + row % 60}"

    remarks = read(tmp_path, "Close,Adj Close,floor,corrected,rsi", line).remarks
    assert [text.split(": ")[1].split(";")[0] for text in remarks if "look like prices" in text] == warned


def test_a_price_column_is_reported_after_a_split(tmp_path: Path) -> None:
    data = read(tmp_path, "close,floor,splits", lambda row: "40,39,0" if row < 50 else f"10,9,{4 * (row == 50)}")
    assert "look like prices and are not: floor;" in data.remarks[-1]


@pytest.mark.parametrize(
    ("header", "fall", "dividend", "is_warned"),
    [
        ("Close,Dividends,other", 3, 3, True),
        ("Close,Dividends,Stock Splits", 3, 3, True),
        ("Close,Dividends,Stock Splits", 0, 3, False),
        ("Adj Close,Dividends,other", 0, 3, False),
        ("Close,Dividends,other", 0, 0, False),
    ],
)
def test_dividends_that_prices_lack_are_reported(
    tmp_path: Path, header: str, fall: int, dividend: int, is_warned: bool
) -> None:
    data = read(tmp_path, header, lambda row: f"{100 - row // 40 * fall + row % 2},{dividend * (row % 40 == 0)},0")
    assert ("are not booked" in data.understood) is is_warned
