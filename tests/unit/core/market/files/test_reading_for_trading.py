"""What backtests and new sessions get from a price file, and what sessions of earlier releases still get."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import duckdb
import numpy as np
import pytest

from core.commands.backtest.period import Period, choose_period, time_text
from core.exchanges.local.liquidity import LiquiditySettings
from core.market.events import MarketData
from core.market.load import load_market
from core.model.instrument_state import Cause
from core.model.market.errors import MarketDataError
from core.session.settings import load_settings
from core.session.store import create_session
from core.session.store.market import market_data
from tests.support.venue.contents import ladder

pytestmark = pytest.mark.slow

START = datetime(2024, 1, 1, tzinfo=UTC)
START_MS = round(START.timestamp()) * 1000
BARS = "open,high,low,close,volume"
FIELDS = "Close,Close,High,High,Low,Low,Open,Open,Volume,Volume"
TICKERS = ",".join(["C,KO"] * 5)
PAIRS = list(zip(FIELDS.split(","), TICKERS.split(","), strict=True))
VALUES = "10,20,12,22,8,18,9.5,19.5,100,200"


def day(row: int) -> str:
    return f"{START + timedelta(row):%Y-%m-%d}"


def write(folder: Path, header: str, line: Callable[[int], str]) -> Path:
    path = folder / "prices.csv"
    path.write_text("\n".join([header, *map(line, range(200))]) + "\n", encoding="utf-8")
    return path


def read(path: Path, reading: str = "", **settings: Any) -> MarketData:
    return load_market(path, None, reading, load_settings(**settings).wanted_units)


def bar(data: MarketData, row: int, at: int = 0) -> list[float]:
    bars, spec = data.events.bars(row), data.spec
    return [
        *(spec.price(each)[at] for each in (bars.open, bars.high, bars.low, bars.close)),
        spec.quantity(bars.volume)[at],
    ]


@pytest.mark.parametrize(
    ("header", "line"),
    [
        (f"Price,{FIELDS}\nTicker,{TICKERS}\nDate,,,,,,,,,,", "{day},{values}"),
        (f"Ticker,{TICKERS}\nPrice,{FIELDS}\nDate,,,,,,,,,,", "{day},{values}"),
        (f"Price,Date,{FIELDS}\nTicker,,{TICKERS}", "{row},{day},{values}"),
        (f"{FIELDS},Price\n{TICKERS},Ticker\n,,,,,,,,,,Date", "{values},{day}"),
        (f"Price,Close,Close.1,High,High.1,Low,,Open,,Volume,\nTicker,{TICKERS}", "{day},{values}"),
        ("Date," + ",".join(map("_".join, PAIRS)), "{day},{values}"),
        ("Date," + ",".join(f'"{pair}"' for pair in PAIRS), "{day},{values}"),
    ],
    ids=["download", "by ticker", "reset index", "dates last", "saved again", "flattened", "tuples"],
)
def test_yfinance_keeps_whole_bars(tmp_path: Path, header: str, line: str) -> None:
    data = read(write(tmp_path, header, lambda row: line.format(row=row, day=day(row), values=VALUES)))
    assert (data.spec.symbols, time_text(data, 0), data.remarks) == (("C", "KO"), day(0), ())
    assert [bar(data, 0, at) for at in (0, 1)] == [[9.5, 12, 8, 10, 100], [19.5, 22, 18, 20, 200]]


def test_yfinance_with_a_failed_ticker_and_added_columns(tmp_path: Path) -> None:
    header = f"Price,Adj Close,Close,{FIELDS},up,rate\nTicker,BAD,BAD,{TICKERS},KO,"
    data = read(write(tmp_path, header, lambda row: f"{day(row)},,,{VALUES},True,{row}"))
    assert "left out, because they have no prices: BAD" in data.remarks
    np.testing.assert_array_equal([data.columns["up"][7], data.columns["rate"][7]], [[np.nan, 1], [7, 7]])


def test_rows_of_a_ticker_that_has_no_price_are_left_out(tmp_path: Path) -> None:
    data = read(write(tmp_path, "date,ticker,close", lambda row: f"{day(row)},BAD,\n{day(row)},KO,10"))
    assert data.spec.symbols == ("KO",)
    assert "left out, because they have no prices: BAD" in data.remarks


@pytest.mark.parametrize("padding", [0, 10_000])
def test_an_unclosed_quote_does_not_cut_off_a_file_with_quoted_line_breaks(tmp_path: Path, padding: int) -> None:
    def file_with(note: str) -> Path:
        notes = {3: '"two\nlines"', 350: note}
        rows = [f"{day(row)},10,10,10,10,{notes.get(row, 'x' * padding)}\n" for row in range(400)]
        path = tmp_path / "notes.csv"
        path.write_text("date,open,high,low,close,note\n" + "".join(rows), encoding="utf-8")
        return path

    whole = read(file_with('"closed"'))
    assert len(whole.ts_ns) == 400
    with pytest.raises(MarketDataError, match="line 353 has a quotation mark that is not closed"):
        read(file_with('"open'))
    stored = load_market(file_with('"open'), whole.spec.traded, "", load_settings(rules=3).wanted_units)
    assert len(stored.ts_ns) == 351


def test_one_stray_quote_is_refused_and_two_are_reported(tmp_path: Path) -> None:
    def file_with_quotes(*rows: int) -> Path:
        return write(tmp_path, f"date,{BARS},note", lambda row: f"{day(row)},9,12,8,10,5," + '"' * (row in rows))

    with pytest.raises(MarketDataError, match="line 12 has a quotation mark that is not closed"):
        read(file_with_quotes(10))
    assert any("201 lines give 197 rows" in each for each in read(file_with_quotes(10, 13)).remarks)


def test_an_unclosed_quote_in_the_header_is_named(tmp_path: Path) -> None:
    path = write(tmp_path, 'date,ticker,close,"note', lambda row: f"{day(row)},KO,10,ok")
    with pytest.raises(MarketDataError, match="line 1 has a quotation mark that is not closed"):
        read(path)


def test_choosing_only_a_ticker_that_has_no_price_is_refused(tmp_path: Path) -> None:
    path = write(tmp_path, "date,ticker,close", lambda row: f"{day(row)},BAD,\n{day(row)},KO,10")
    with pytest.raises(MarketDataError, match="there are no prices of BAD"):
        read(path, "without=KO")


@pytest.mark.parametrize(("line", "problem"), [(VALUES, "no column of dates"), ("", "failed download")])
def test_yfinance_without_dates_or_rows_is_refused(tmp_path: Path, line: str, problem: str) -> None:
    with pytest.raises(MarketDataError, match=problem):
        read(write(tmp_path, f"{FIELDS}\n{TICKERS}", lambda _: line))


@pytest.mark.parametrize("title", ["Details,Values,,,,", "Ticker,KO,,,,\nDate,2024-01-01,,,,\n,,,,,"])
def test_titles_with_several_cells_are_skipped(tmp_path: Path, title: str) -> None:
    data = read(write(tmp_path, f"{title}\ndate,{BARS}", lambda row: f"{day(row)},9,12,8,10,100"))
    assert (len(data.ts_ns), bar(data, 0)) == (200, [9, 12, 8, 10, 100])


def test_every_extra_column_is_read_or_named_as_ignored(tmp_path: Path) -> None:
    odd = {199: "", 198: '"0,25"', 100: '"0,125"'}
    data = read(write(tmp_path, "date,close,forecast,note", lambda row: f"{day(199 - row)},10,{odd.get(row, row)},x"))
    np.testing.assert_array_equal(data.columns["forecast"][:4, 0], [np.nan, np.nan, 197, 196])
    assert "market.columns: forecast." in data.understood
    assert data.remarks == ("values of forecast that are not numbers count as missing: 2", "ignored columns: note")


@pytest.mark.parametrize(("step_ms", "period"), [(3_600_000, Period(24, 72)), (86_400_000, Period(1, 3))])
def test_klines_are_stamped_with_their_end_and_chosen_by_their_day(
    tmp_path: Path, step_ms: int, period: Period
) -> None:
    path = write(tmp_path, "", lambda row: f"{START_MS + row * step_ms},9,12,8,10,100")
    data = read(path)
    assert data.ts_ns[0] == (START_MS + step_ms) * 10**6
    assert choose_period(data, 1, day(1), day(2)) == period
    assert read(path, "times=end").ts_ns[0] == read(path, rules=3).ts_ns[0] == START_MS * 10**6


@pytest.mark.parametrize("clock", ["00:00:00+09:00", "00:00:00-05:00", "10:00:00+11:00", "00:00:00 Asia/Tokyo"])
def test_daily_bars_keep_their_local_date(tmp_path: Path, clock: str) -> None:
    data = read(write(tmp_path, f"date,{BARS}", lambda row: f"{day(row)} {clock},9,12,8,10,{row}"), f"from={day(5)}")
    assert (time_text(data, 0), bar(data, 0)[4]) == (day(5), 5)
    assert choose_period(data, 1, day(10), day(20)) == Period(5, 16)


def test_the_zone_of_daily_bars_in_utc_comes_from_the_user_or_from_pandas(tmp_path: Path) -> None:
    path, parquet = write(tmp_path, "date,close", lambda row: f"{day(row)} 15:00:00+00:00,10"), tmp_path / "a.parquet"
    duckdb.sql(f"""COPY (FROM '{path}') TO '{parquet}' (KV_METADATA {{pandas: '{{"timezone": "Asia/Tokyo"}}'}})""")
    assert "timezone=" in read(path).remarks[0]
    assert time_text(read(path, "timezone=Asia/Tokyo"), 0) == time_text(read(parquet), 0) == day(1)


def test_only_new_sessions_keep_the_times_at_which_an_instrument_has_no_bar(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("core.session.store.creation.refuse_retired_settings", lambda settings: None)
    listed = set(range(10, 190)) - {50}
    path = write(tmp_path, "date,AAA,BBB", lambda row: f"{day(row)},10,{100 + row if row in listed else ''}")
    sessions = [create_session(load_settings(data=str(path), rules=rules), tmp_path / str(rules)) for rules in (3, 4)]
    old, new = (market_data(session, session.settings()) for session in sessions)
    assert (len(old.ts_ns), old.causes, old.spec.tick_size) == (len(listed), None, 1.0)
    rows = [9, 10, 50, 189, 190]
    assert new.causes is not None
    assert new.causes[rows].T.tolist() == [[0] * 5, [Cause.INACTIVE, 0, Cause.NO_BAR, 0, Cause.DELISTED]]
    assert new.closes(0, 200)[1, rows].tolist() == [110, 110, 149, 289, 289]
    assert [text.rpartition(": ")[2] for text in new.remarks] == [f"BBB on {day(10)}", f"BBB on {day(189)}", "BBB 1"]
    assert len(read(path, "gaps=shared").ts_ns) == len(listed)


@pytest.mark.parametrize(
    ("header", "start", "symbol", "first_bar"),
    [
        ("Price,{}\nTicker,{}", "", "KO", [10, 10, 10, 10, 0]),
        ("Price,Date,{}\nTicker,,{}", "0,", "PRICES", [9, 12, 8, 10, 1]),
    ],
)
def test_earlier_sessions_read_yfinance_as_before(
    tmp_path: Path, header: str, start: str, symbol: str, first_bar: list[int]
) -> None:
    path = write(tmp_path, header.format(BARS, "KO,KO,KO,KO,KO"), lambda row: f"{start}{day(row)},9,12,8,10,1")
    data = read(path, rules=3)
    assert (data.spec.symbols, bar(data, 0)) == ((symbol,), first_bar)


def test_instruments_come_and_go_in_a_file_of_trades(tmp_path: Path) -> None:
    def trade(row: int) -> str:
        return f"{START_MS + row * 3_600_000},{'BBB' if row in (50, 52) else 'AAA'},{100 + row},1"

    data = read(write(tmp_path, "time,symbol,price,size", trade))
    assert data.causes is not None
    assert data.causes[49:54].T.tolist() == [[0] * 5, [Cause.INACTIVE, 0, 0, 0, Cause.DELISTED]]
    assert (bar(data, 0, 1), data.closes(0, 1)[1, 0]) == ([150, 150, 150, 150, 0], 150)


@pytest.mark.parametrize(("before", "remarks"), [("36,48,32,40,25", 1), ("9,12,8,10,100", 0)])
def test_a_split_column_adjusts_only_unadjusted_prices(tmp_path: Path, before: str, remarks: int) -> None:
    def line(row: int) -> str:
        return f"{day(row)},{before if row < 50 else '9,12,8,10,100'},{4 * (row == 50)}"

    data = read(write(tmp_path, f"date,{BARS},Stock Splits", line))
    assert bar(data, 0) == bar(data, 49) == bar(data, 50) == [9, 12, 8, 10, 100]
    assert len(data.remarks) == remarks


@pytest.mark.parametrize("price", [1.5, 100.01, 43_210])
def test_an_inferred_tick_does_not_widen_the_spread(tmp_path: Path, price: float) -> None:
    path = write(tmp_path, "date,close", lambda row: f"{day(row)},{price}")
    data = read(path)
    close = int(data.events.bars(0).close[0])
    bids, asks = ladder(close, data.spec.quantum, LiquiditySettings(spread_bps=2))
    assert (asks[0][0] - bids[0][0]) / close * 1e4 == pytest.approx(2, abs=0.02)
    assert data.spec.lot_sizes == read(path, rules=3).spec.lot_sizes


def test_a_longer_bar_appears_only_at_its_own_end(tmp_path: Path) -> None:
    def lines(row: int) -> str:
        closes = {"A": 10 + row} | ({} if row % 4 else {"B": 13 + row})
        return "\n".join(f"{START + timedelta(hours=row)},{name},{c},{c},{c},{c},1" for name, c in closes.items())

    data = read(write(tmp_path, f"time,symbol,{BARS}", lines))
    assert [bar(data, row, 1)[3] for row in (6, 7)] == pytest.approx([bar(data, row)[3] for row in (3, 7)])


def test_a_ticker_without_adjusted_closes_is_read_too(tmp_path: Path) -> None:
    data = read(write(tmp_path, "Price,Adj Close,Close,Close\nTicker,C,C,KO", lambda row: f"{day(row)},9,10,20"))
    assert [bar(data, 0, at)[3] for at in (0, 1)] == pytest.approx([9, 20])
