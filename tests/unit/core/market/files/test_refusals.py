"""Data that would give a wrong result is refused, the option in the message settles it, and stored sessions open."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path

import numpy as np
import pytest

from core.market.choices import Wanted
from core.market.errors import MarketDataError
from core.market.events import MarketData
from core.market.files.names import quote_currency
from core.market.load import DATA_DIRECTORY, load_market
from core.runtime.settings import Settings

ROWS = 200
WALK = np.round(100 * np.exp(np.cumsum(np.random.default_rng(1).normal(0, 0.015, ROWS))), 2)
NEW = Wanted(for_trading=True)


def write(path: Path, header: str, line: Callable[[int], object], rows: Iterable[int] = range(ROWS)) -> Path:
    lines = [f"{date(2024, 1, 1) + timedelta(row)},{line(row)}" for row in rows]
    path.parent.mkdir(exist_ok=True)
    path.write_text("\n".join([f"date,{header}", *lines]) + "\n", encoding="utf-8")
    return path


def read(path: Path, reading: str = "") -> MarketData:
    return load_market(path, reading=reading, wanted=NEW)


def closes(data: MarketData) -> np.ndarray:
    return data.closes(0, ROWS)[0]


def assert_refused(path: Path, problem: str, *options: str) -> None:
    """Assert that each option settles the refusal, and that a session of log version 7 needs none."""
    with pytest.raises(MarketDataError, match=problem) as refusal:
        read(path)
    for option in options:
        assert option in refusal.value.remedy
        read(path, option)
    old = Settings(rules=7).wanted_units
    load_market(path, load_market(path, wanted=old).spec.traded, wanted=old)


@pytest.mark.parametrize(("factor", "ratio"), [(2, "1:2"), (1.5, "2:3"), (0.1, "10:1"), (100, "1:100")])
def test_an_unadjusted_split(tmp_path: Path, factor: float, ratio: str) -> None:
    path = write(tmp_path / "acme.csv", "close", lambda row: WALK[row] * (factor if row < 50 else 1))
    assert_refused(path, rf"ACME on 2024-02-20 \({ratio}\)", "jumps=real", "jumps=splits")
    assert closes(read(path, "jumps=splits")) == pytest.approx(WALK)


def test_one_price_in_another_unit(tmp_path: Path) -> None:
    path = write(tmp_path / "btc_usdt.csv", "close", lambda row: WALK[row] * (100 if row == 50 else 1))
    assert_refused(path, "change of unit", "jumps=splits")
    assert closes(read(path, "jumps=splits")) == pytest.approx(WALK)


def test_the_crashes_of_the_bundled_shares_are_read() -> None:
    assert "taken as real: AAPL on 2000-09-29" in read(DATA_DIRECTORY / "us_stocks_daily.parquet").understood


def test_a_crash_within_a_bar_or_of_a_pair_is_read(tmp_path: Path) -> None:
    prices = np.where(np.arange(ROWS) < 50, WALK, WALK / 2)
    bars = write(tmp_path / "acme.csv", "open,close", lambda row: f"{prices[max(row - 1, 0)]},{prices[row]}")
    pair = write(tmp_path / "LUNA_USDT.csv", "close", lambda row: prices[row])
    assert closes(read(bars)) == pytest.approx(prices)
    assert closes(read(pair)) == pytest.approx(prices)


def test_a_close_outside_its_bar(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "open,high,low,close", lambda row: f"101,103,99,{100 if row > 2 else 90}")
    assert_refused(path, "row 1, column low: .* 3 of 200 bars", "bars=closes", "bars=widen")
    assert read(path, "bars=closes").events.rest is None


def test_raw_opens_beside_adjusted_closes(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "open,close", lambda row: f"{WALK[row] * (1.1 - row / 2000)},{WALK[row]}")
    assert_refused(path, "only one of them were adjusted", "bars=closes", "bars=widen")


def test_rounding_and_missing_prices_put_no_close_outside_its_bar(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "high,low,close", lambda row: "0.55,0.534,0.53" if row else "0,-,0.53")
    assert closes(read(path)) == pytest.approx(0.53)


@pytest.mark.parametrize(
    ("names", "joined"),
    [
        (["EURUSD_202401", "EURUSD_202404"], "EURUSD"),
        (["spy-jan", "spy-apr"], "SPY"),
        (["KO2023", "KO2024"], "KO"),
        (["early", "late"], "PRICES"),
    ],
)
def test_one_instrument_in_several_files(tmp_path: Path, names: list[str], joined: str) -> None:
    folder = tmp_path / "prices"
    for name, rows in zip(names, (range(90), range(90, ROWS)), strict=True):
        write(folder / f"{name}.csv", "close", lambda row: WALK[row], rows)
    assert_refused(folder, "parts of one instrument", "files=join", "files=separate")
    data = read(folder, "files=join")
    assert (data.spec.symbols, closes(data)) == ((joined,), pytest.approx(WALK))


def test_a_listing_after_a_delisting_is_another_instrument(tmp_path: Path) -> None:
    for name, rows in (("OLD", range(90)), ("NEW", range(90, ROWS)), ("KO", range(ROWS))):
        write(tmp_path / f"{name}.csv", "close", lambda row: WALK[row], rows)
    assert read(tmp_path).spec.symbols == ("KO", "NEW", "OLD")


def test_overlapping_parts_name_each_other(tmp_path: Path) -> None:
    for name, rows in (("ko_1", range(91)), ("ko_2", range(90, ROWS))):
        write(tmp_path / f"{name}.csv", "close", lambda row: WALK[row], rows)
    with pytest.raises(MarketDataError, match=r"ko_2.csv, row 1, column date: ko_1.csv also has a price of KO"):
        read(tmp_path, "files=join")


@pytest.mark.parametrize("skipped", ["pep.xlsx", "more/pep.csv"])
def test_a_skipped_file(tmp_path: Path, skipped: str) -> None:
    for name in ("ko.csv", skipped):
        write(tmp_path / name, "close", lambda row: WALK[row])
    assert_refused(tmp_path, "may hold prices", f"without={skipped.partition('/')[0]}")


def test_a_folder_reads_every_format_but_no_description(tmp_path: Path) -> None:
    for name in ("a.csv", "b.txt"):
        write(tmp_path / name, "close", lambda row: WALK[row])
    rows = [{"date": f"{date(2024, 1, 1) + timedelta(row)}", "close": WALK[row]} for row in range(ROWS)]
    (tmp_path / "c.json").write_text(json.dumps(rows), encoding="utf-8")
    for name in ("README.txt", "README.md"):
        (tmp_path / name).write_text("Downloaded on 2024-12-31.", encoding="utf-8")
    data = read(tmp_path)
    assert data.spec.symbols == ("A", "B", "C")
    assert data.remarks == ("not read, because they hold no rows of prices: README.txt",)
    assert load_market(tmp_path, wanted=replace(NEW, as_version_7=True)).spec.symbols == ("A",)


def test_two_quote_currencies(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "BTC/USDT,ETH/BTC,KO", lambda _: "60000,0.05,60")
    assert_refused(path, "priced in BTC, USDT", "without=ETH/BTC", "currency=same")


@pytest.mark.parametrize(
    ("symbols", "currency"),
    [
        (["OPUSDT", "btc_usdt", "BTC/USDT:USDT", "BINANCE_BTC_USDT", "BTC_USDT-1H"], "USDT"),
        (["BTC-USD", "EURUSD=X", "DOTUSD"], "USD"),
        (["GBTC", "BTC", "BRK-B", "Industry"], ""),
    ],
)
def test_the_quote_currency_in_a_name(symbols: list[str], currency: str) -> None:
    assert set(map(quote_currency, symbols)) == {currency}


@pytest.mark.parametrize("other", ["ALPHA", "Alpha."])
def test_two_spellings_of_one_name(tmp_path: Path, other: str) -> None:
    path = write(tmp_path / "a.csv", "symbol,close", lambda row: f"{other if row == 7 else 'Alpha'},{WALK[row]}")
    assert_refused(path, f"'{other}' .* and 'Alpha' look like two spellings", f"without={other}")
    assert len(read(write(tmp_path / "b.csv", "BCPC,BCpC", lambda _: "60,25")).spec.symbols) == 2


@pytest.mark.parametrize("cell", ['"2,087.75"', '"2.087,75"', "2 087.75", "$2087.75", "2'087.75"])
def test_a_wide_table_has_the_numbers_of_a_close(tmp_path: Path, cell: str) -> None:
    for header in ("close", "Gold"):
        assert closes(read(write(tmp_path / "a.csv", header, lambda _: cell))) == pytest.approx(2087.75)
