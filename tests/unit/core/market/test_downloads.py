"""Files as yfinance, pandas, Dukascopy and freqtrade write them."""

import datetime
import json

import duckdb
import pytest

from core.market.errors import MarketDataError
from core.market.load import load_market
from core.market.spec import Instruments

DAYS = [datetime.date(2020, 1, 1) + datetime.timedelta(day) for day in range(400)]


def parquet(path, *columns):
    with duckdb.connect() as database:
        database.execute(f"COPY (SELECT {', '.join(columns)} FROM range(400) t(i)) TO '{path}'")
    return path


def day_column(name):
    return f"DATE '2020-01-01' + i::INT AS {name}"


@pytest.mark.parametrize("name", ["('{field}', '{ticker}')", "('{ticker}', '{field}')"])
def test_two_column_levels_in_parquet_give_one_instrument_per_ticker(tmp_path, name):
    columns = [
        f'{price} + i % 3 AS "{name.format(field=field, ticker=ticker)}"'
        for field, price in (("Open", 90.5), ("Close", 100.5), ("Volume", 700.5))
        for ticker in ("C", "KO")
    ]
    data = load_market(parquet(tmp_path / "prices.parquet", *columns, day_column("Date")))
    assert data.spec.symbols == ("C", "KO")
    assert data.closes(0, 1).tolist() == [[100.5], [100.5]]


def test_a_session_that_traded_each_of_those_columns_still_opens(tmp_path):
    symbols = ("('Close', 'C')", "('Open', 'C')")
    path = parquet(tmp_path / "prices.parquet", *(f'100.5 AS "{name}"' for name in symbols), day_column("Date"))
    assert load_market(path, Instruments(symbols, 0.01, 1.0)).spec.symbols == symbols


def test_empty_adjusted_closes_under_two_header_rows_give_way_to_the_closes(tmp_path):
    rows = ["Price,Adj Close,Close", "Ticker,KO,KO", "Date,,", *(f"{day},,100.5" for day in DAYS)]
    (tmp_path / "prices.csv").write_text("\n".join(rows), encoding="utf-8")
    data = load_market(tmp_path / "prices.csv")
    assert data.spec.symbols == ("KO",)
    assert "not adjusted" in data.understood


@pytest.mark.parametrize("name", ["__index_level_0__", '"Local time"'])
def test_time_columns_of_pandas_and_dukascopy_are_found(tmp_path, name):
    assert load_market(parquet(tmp_path / "ko.parquet", "100.5 AS Close", day_column(name))).spec.symbols == ("KO",)


@pytest.mark.parametrize("other", ["BTC_USDT-4h.json", "BTC_USDT-1h-mark.json"])
def test_a_folder_with_two_series_of_one_pair_names_both_files(tmp_path, other):
    bars = [[1_700_000_000_000 + hour * 3_600_000, 1, 2, 1, 2, 5] for hour in range(400)]
    for name in ("BTC_USDT-1h.json", other):
        (tmp_path / name).write_text(json.dumps(bars), encoding="utf-8")
    with pytest.raises(MarketDataError, match="different series of one pair") as refusal:
        load_market(tmp_path)
    assert other in str(refusal.value)
