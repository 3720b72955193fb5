"""Files as yfinance, pandas, Dukascopy and freqtrade write them."""

import datetime
import json
import sys

import duckdb
import pytest

from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments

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


def test_freqtrades_feather_file_equals_its_json_file(tmp_path):
    pyarrow = pytest.importorskip("pyarrow")
    feather = pytest.importorskip("pyarrow.feather")
    rows = [[1_700_000_000_000 + hour * 3_600_000, 10.0, 12.5, 9.0, 10 + hour % 7 / 4, 5.0] for hour in range(400)]
    (tmp_path / "BTC_USDT-1h.json").write_text(json.dumps(rows), encoding="utf-8")
    columns = dict(zip(("date", "open", "high", "low", "close", "volume"), zip(*rows, strict=True), strict=True))
    columns["date"] = pyarrow.array(columns["date"], pyarrow.timestamp("ms", "UTC"))
    feather.write_feather(pyarrow.table(columns), tmp_path / "ETH_USDT-1h.feather", compression="lz4")
    data = load_market(tmp_path)
    assert (data.spec.symbols, data.spec.steps_total) == (("BTC_USDT", "ETH_USDT"), 400)
    assert (data.events.close[:, 0] == data.events.close[:, 1]).all()
    assert (data.events.rest[:, 0] == data.events.rest[:, 1]).all()


def test_a_feather_file_without_pyarrow_says_how_to_install_it(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    (tmp_path / "ETH_USDT-1h.feather").write_bytes(b"ARROW1")
    with pytest.raises(MarketDataError, match=r"install .pyarrow"):
        load_market(tmp_path)


@pytest.mark.parametrize("other", ["BTC_USDT-4h.json", "BTC_USDT-1h-mark.json"])
def test_a_folder_with_two_series_of_one_pair_names_both_files(tmp_path, other):
    bars = [[1_700_000_000_000 + hour * 3_600_000, 1, 2, 1, 2, 5] for hour in range(400)]
    for name in ("BTC_USDT-1h.json", other):
        (tmp_path / name).write_text(json.dumps(bars), encoding="utf-8")
    with pytest.raises(MarketDataError, match="different series of one pair") as refusal:
        load_market(tmp_path)
    assert other in str(refusal.value)
