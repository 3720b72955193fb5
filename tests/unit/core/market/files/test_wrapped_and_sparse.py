"""Responses of web services, tables that went through pandas, and MetaTrader's ticks."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

from core.market.choices import Wanted
from core.market.events import MarketData
from core.market.load import load_market
from core.model.market.errors import MarketDataError

DAYS = [date(1999, 11, 10) + timedelta(days) for days in range(3)]
ROWS = [{"date": str(day), "close": 10 + row} for row, day in enumerate(DAYS)]
BARS = [[1_700_000_040 + 60 * row, "10", "13", "9", str(10 + row), "5"] for row in range(3)]
TICKS = "<DATE>\t<TIME>\t<BID>\t<ASK>\t<LAST>\t<VOLUME>\t<FLAGS>"


def read(path: Path, *lines: str, **wanted: Any) -> MarketData:
    path.write_text("\n".join(lines), encoding="utf-8")
    return load_market(path, wanted=Wanted(steps_min=2, for_trading=True, **wanted))


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    "document",
    [
        {"status": "ok", "errors": [], "results": ROWS},
        {"schema": {"fields": [{"name": "date"}], "pandas_version": "1.4.0"}, "data": ROWS},
        {"result": {"XBTUSD": BARS, "last": 1_700_000_160}},
    ],
    ids=["beside a status", "beside a schema", "nested arrays"],
)
def test_rows_inside_an_object(tmp_path: Path, document: object, indent: int | None) -> None:
    assert read(tmp_path / "a.json", json.dumps(document, indent=indent)).closes(0, 3).tolist() == [[10, 11, 12]]


def test_a_wrapping_object_is_no_overlong_line(tmp_path: Path) -> None:
    assert read(tmp_path / "a.json", json.dumps({"note": "x" * 4_000_000, "data": ROWS})).spec.steps_total == 3


def test_no_list_of_rows_is_dropped(tmp_path: Path) -> None:
    with pytest.raises(MarketDataError, match=r"several lists of rows: bars\.A, bars\.B"):
        read(tmp_path / "a.json", json.dumps({"bars": {"A": ROWS, "B": ROWS}}))


def test_dates_that_became_floats(tmp_path: Path) -> None:
    data = read(tmp_path / "a.csv", "date,close", *(f"{day:%Y%m%d}.0,10" for day in DAYS))
    assert data.ts_ns.view("datetime64[ns]").astype("datetime64[D]").tolist() == DAYS


@pytest.mark.parametrize(
    ("column", "names"), [("Stock", ("A", "B")), ("Company Name", ("A", "B")), ("stock_code", ("600000", "600001"))]
)
def test_other_names_of_the_symbol_column(tmp_path: Path, column: str, names: tuple[str, ...]) -> None:
    lines = (f"{day},{name},10" for name in names for day in DAYS)
    assert read(tmp_path / "a.csv", f"Date,{column},Close", *lines).spec.symbols == names


@pytest.mark.parametrize(
    ("header", "values", "wanted", "symbols"),
    [
        ("Stock,Close", lambda row: f"{5000 + row},10", {}, ("A",)),
        ("Contract,Close", lambda row: f"ES{'HHM'[row]}4,10", {}, ("A",)),
        ("Bond,Stock", lambda row: "10,10", {}, ("Bond", "Stock")),
        ("Stock,Close", lambda row: "ACME,10", {"as_version_8": True}, ("A",)),
    ],
    ids=["an inventory", "a continuous future", "an instrument", "a stored session"],
)
def test_a_column_stock_that_names_no_symbol(
    tmp_path: Path, header: str, values: Callable[[int], str], wanted: dict[str, bool], symbols: tuple[str, ...]
) -> None:
    lines = (f"{day},{values(row)}" for row, day in enumerate(DAYS))
    assert read(tmp_path / "a.csv", f"Date,{header}", *lines, **wanted).spec.symbols == symbols


def test_a_folders_files_keep_their_names(tmp_path: Path) -> None:
    for name in "AB":
        read(tmp_path / f"{name}.csv", "Date,Security,Close", *(f"{day},Common Stock,10" for day in DAYS))
    assert load_market(tmp_path, wanted=Wanted(steps_min=2, for_trading=True)).spec.symbols == ("A", "B")


@pytest.mark.parametrize(
    ("rows", "prices"),
    [
        (["\t12\t\t", "10\t12\t\t", "\t14\t\t", "12\t\t\t"], [11, 12, 13]),
        (["10\t12\t\t", "\t\t11\t5", "\t14\t\t", "\t\t14\t1"], [11, 14]),
    ],
    ids=["quotes", "trades among quotes"],
)
def test_metatraders_ticks_have_only_what_changed(tmp_path: Path, rows: list[str], prices: list[int]) -> None:
    lines = (f"2024.01.02\t10:00:0{second}.250\t{row}\t6" for second, row in enumerate(rows))
    assert read(tmp_path / "a.csv", TICKS, *lines).closes(0, 9).tolist() == [prices]
