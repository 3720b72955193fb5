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
from core.market.events import MarketData
from core.market.files.names import quote_currency
from core.market.load import DATA_DIRECTORY, load_market
from core.model.market.errors import MarketDataError
from core.session.settings import Settings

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


def bar_at(data: MarketData, row: int) -> list[float]:
    bar = data.events.bars(row)
    return [float(data.spec.price(part)[0]) for part in (bar.open, bar.high, bar.low, bar.close)]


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


def test_an_open_outside_its_bar(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "open,high,low,close", lambda row: f"{105 if row == 7 else 101},103,99,100")
    assert_refused(path, "row 8, column high: the open 105", "bars=closes", "bars=widen")
    assert bar_at(read(path, "bars=widen"), 7) == pytest.approx([105, 105, 99, 100])
    assert bar_at(load_market(path, wanted=replace(NEW, as_version_7=True)), 7) == pytest.approx([100] * 4)


@pytest.mark.parametrize(
    "bar", [(30.51, 30.5, 30.1, 30.2), (30.504321, 30.5, 30.44, 30.436), (30.54, 30.5, 30.1, 30.06)]
)
def test_a_bar_is_widened_by_the_rounding_of_the_coarser_number(tmp_path: Path, bar: tuple[float, ...]) -> None:
    path = write(
        tmp_path / "a.csv", "open,high,low,close", lambda row: ",".join(map(str, bar)) if row else ",,,30.123456"
    )
    assert bar_at(read(path), 7) == pytest.approx([bar[0], max(bar), min(bar), bar[3]], abs=1e-4)


@pytest.mark.parametrize(
    ("prices", "bars_each"), [((0.02, 0.03), 100), ((0.0003, 0.0001), 100), ((1 / 16, 1 / 8), 25)], ids=str
)
def test_a_penny_shares_tick_is_no_split(tmp_path: Path, prices: tuple[float, float], bars_each: int) -> None:
    path = write(tmp_path / "a.csv", "close", lambda row: prices[row // bars_each % 2])
    assert read(path).remarks == ()


def test_repeated_splits_are_not_common_moves(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "close", lambda row: WALK[row] * 2 ** (4 - row // 40))
    assert_refused(path, "as at a split", "jumps=splits")


def bar_line(row: int) -> str:
    ends = WALK[max(row - 1, 0)], WALK[row]
    return f"{ends[0]},{max(ends) + 0.5},{min(ends) - 0.5},{ends[1]}"


@pytest.mark.parametrize(
    ("header", "option"),
    [
        ("1. open,2. high,3. low,4. close,5. volume", "price=4. close"),
        ("PX_OPEN,PX_HIGH,PX_LOW,PX_LAST,PX_VOLUME", "price=PX_LAST"),
        ("BidOpen,BidHigh,BidLow,BidClose,Ticks", "price=BidClose"),
        ("Apertura,Maximo,Minimo,Cierre,Volumen", "price=Cierre"),
    ],
)
def test_bars_under_unknown_names(tmp_path: Path, header: str, option: str) -> None:
    path = write(tmp_path / "acme.csv", header, lambda row: f"{bar_line(row)},{5000 + row}")
    assert_refused(path, "one instrument's bars.* price=", "layout=wide")
    data = read(path, option)
    assert (data.spec.symbols, closes(data)) == (("ACME",), pytest.approx(WALK))


def test_bars_of_bids_and_asks(tmp_path: Path) -> None:
    header = ",".join(f"{side}_{part}" for side in ("bid", "ask") for part in ("open", "high", "low", "close"))
    path = write(tmp_path / "a.csv", header, lambda row: f"{bar_line(row)},{bar_line(row)}")
    assert_refused(path, "sides of one instrument", "without=ask")


@pytest.mark.parametrize(
    "header", ["OPEN,LOW,KO,PEP", "High Yield,Low Volatility,Lowe's,Gold", "A_Close,B_Close,C_Close,D_Close"]
)
def test_instruments_that_move_together_at_different_levels_are_no_bar(tmp_path: Path, header: str) -> None:
    table = WALK[:, None] * np.random.default_rng(2).normal([1, 1.05, 1.1, 1.15], 0.002, (ROWS, 4))
    assert len(read(write(tmp_path / "a.csv", header, lambda row: ",".join(map(str, table[row])))).spec.symbols) == 4


@pytest.mark.parametrize("name", ["", "Unnamed: 0", "index"])
def test_row_numbers_are_no_instrument(tmp_path: Path, name: str) -> None:
    path = tmp_path / "a.csv"
    lines = [f"{row},{date(2024, 1, 1) + timedelta(row)},{WALK[row]},60\n" for row in range(ROWS)]
    path.write_text(f"{name},Date,KO,PEP\n" + "".join(lines), encoding="utf-8")
    assert read(path).spec.symbols == ("KO", "PEP")


@pytest.mark.parametrize("top", [",KO", "Prices,\n,KO", ",Prices\ndate,KO"])
def test_a_single_column_beside_an_unnamed_index_has_a_header(tmp_path: Path, top: str) -> None:
    days = [date(2024, 1, 1) + timedelta(row) for row in range(ROWS)]
    path = tmp_path / "a.csv"
    path.write_text(f"{top}\n" + "".join(f"{day},60\n" for day in days), encoding="utf-8")
    found = read(path)
    assert found.spec.symbols == ("KO",)
    assert found.ts_ns.tolist() == np.array(days, "datetime64[ns]").astype(np.int64).tolist()


def test_json_of_whole_columns(tmp_path: Path) -> None:
    path = tmp_path / "a.json"
    path.write_text(json.dumps({"date": {"0": "2024-01-01"}, "close": {"0": 60}}), encoding="utf-8")
    with pytest.raises(MarketDataError, match=r'whole columns.*orient="records"'):
        read(path)


@pytest.mark.parametrize(("order", "option"), [("%d/%m/%y", "dates=day-first"), ("%m/%d/%y", "dates=month-first")])
def test_two_digit_years(tmp_path: Path, order: str, option: str) -> None:
    days = [date(1999, 12, 1) + timedelta(row) for row in range(ROWS)]
    path = tmp_path / "a.csv"
    path.write_text("date,close\n" + "".join(f"{day:{order}},60\n" for day in days), encoding="utf-8")
    with pytest.raises(MarketDataError, match=option):
        read(path)
    assert read(path, option).ts_ns.tolist() == np.array(days, "datetime64[ns]").astype(np.int64).tolist()
    path.write_text(path.read_text(encoding="utf-8").replace("/99", "/62"), encoding="utf-8")
    with pytest.raises(MarketDataError, match="four-digit years"):
        read(path, option)


def test_a_time_of_day_as_one_number(tmp_path: Path) -> None:
    minutes = range(0, 5 * ROWS, 5)
    path = tmp_path / "a.csv"
    lines = [f"20240115,{minute // 60 * 100 + minute % 60},60\n" for minute in minutes]
    path.write_text("Date,Time,Close\n" + "".join(lines), encoding="utf-8")
    assert (read(path).ts_ns // (60 * 10**9) % 1440).tolist() == list(minutes)


def test_an_abbreviated_volume(tmp_path: Path) -> None:
    volumes = ["12.5K", "336.19M", "1.2B", "700"]
    path = write(tmp_path / "a.csv", "Open,High,Low,Price,Vol.", lambda row: f"{bar_line(row)},{volumes[row % 4]}")
    data = read(path)
    found = [data.spec.quantity(data.events.bars(row).volume)[0] for row in range(4)]
    assert found == pytest.approx([12_500, 336_190_000, 1_200_000_000, 700])
    assert not load_market(path, wanted=replace(NEW, as_version_7=True)).events.bars(1).volume.any()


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
    for name in ("README.txt", "README.md", "Thumbs.db", "desktop.ini"):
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


@pytest.mark.parametrize(
    ("name", "figure"),
    [
        ("Dividend", lambda row: 2 + row / 900),
        ("PE10", lambda row: WALK[row] / 5),
        ("RSI", lambda row: WALK[-row] / 2),
        ("UNRATE", lambda row: 4 + row // 30 / 10),
        ("Div", lambda row: 2 + row // 60 / 10),
        ("Gewinn je Aktie", lambda row: 5 + row / 300),
        ("Transactions", lambda row: 900 + row * 7919 % 101),
    ],
)
def test_a_figure_is_not_traded(tmp_path: Path, name: str, figure: Callable[[int], float]) -> None:
    path = write(tmp_path / "index.csv", f"Level,{name}", lambda row: f"{WALK[row]},{figure(row):.4f}")
    with pytest.raises(MarketDataError, match=f"look like figures.*: {name}. Set data_reading to price=Level"):
        read(path)
    data = read(path, "price=Level")
    assert (data.spec.symbols, list(data.columns)) == (("INDEX",), [name])
    stored = read(path, "layout=wide").spec.traded
    assert load_market(path, stored, wanted=NEW).spec.symbols == stored.symbols


def test_a_file_of_figures_is_not_traded_beside_one_of_prices(tmp_path: Path) -> None:
    write(tmp_path / "a.csv", "close", WALK.__getitem__)
    write(tmp_path / "b.csv", "Dividend", lambda row: 2)
    with pytest.raises(MarketDataError, match="without=Dividend"):
        read(tmp_path)
    assert read(tmp_path, "without=Dividend").spec.symbols == ("A",)


def test_a_ticker_may_move_unlike_a_price(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "MA,BIL,USDC-USD", lambda row: f"{WALK[row]},{90 + row / 100},{1 + row % 2 / 1e4}")
    assert len(read(path, "currency=same").spec.symbols) == 3


@pytest.mark.parametrize("name", ["Cash", "Tbills", "3-Month T-Bill", "Money Market", "tether"])
def test_cash_may_move_unlike_a_price(tmp_path: Path, name: str) -> None:
    path = write(tmp_path / "a.csv", f"Stocks,{name}", lambda row: f"{WALK[row]},{90 + row / 100}")
    assert set(read(path).spec.symbols) == {"Stocks", name}
