"""Files as exchanges, data vendors, brokers and charting programs write them, each with the same few prices."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
import pytest

from core.market.events import MarketData
from core.market.load import load_market
from core.model.rule_history import RULES_OF_STOPS
from core.session.settings import Settings

START = datetime(2024, 1, 15, tzinfo=UTC)
STEPS = 200

# the header, or none, and a row
BARS = {
    "day": {
        "Yahoo": ("Date,Open,High,Low,Close,Adj Close,Volume", "{t:%Y-%m-%d},9,9,9,9,{p},5"),
        "Nasdaq": ("Date,Close/Last,Volume,Open,High,Low", '{t:%m/%d/%Y},${p},"1,234,567",$99,$120,$90'),
        "Investing.com": ("\ufeff" + '"Date","Price","Open","Vol."', '"{t:%b %d, %Y}","{p}","9","1.2M"'),
        "Alpha Vantage": ("timestamp,open,close,adjusted_close,volume", "{t:%Y-%m-%d},9,9,{p},5"),
        "National Stock Exchange of India": (
            "SYMBOL,SERIES,OPEN,HIGH,LOW,CLOSE,LAST,PREVCLOSE,TOTTRDQTY,TIMESTAMP,ISIN",
            "MINE,EQ,99,120,90,{p},9,9,5,{t:%d-%b-%Y},INE467B01029",
        ),
        "Netfonds": ("quote_date;paper;exch;open;high;low;close;volume", "{t:%Y%m%d};MINE;Oslo;99;120;90;{p};5"),
        "Tushare": ("ts_code,trade_date,open,high,low,close,pre_close,vol", "MINE,{t:%Y%m%d},99,120,90,{p},9,5"),
        "FRED": ("observation_date,MINE", "{t:%Y-%m-%d},{p}"),
        "CoinGecko": ("snapped_at,price,market_cap,total_volume", "{t:%Y-%m-%d} 00:00:00 UTC,{p},5,5"),
        "a German spreadsheet": ("Datum;Date;Ticker;Close", "x;{t:%d-%b-%y};MINE;{comma}"),
        "Insider TA": ("", "{t.month}-{t:%d-%Y},{p},{p},{p},{p},10945300"),
        "KLSE": ("", "MINE, {t:%Y%m%d}, {p}, {p}, {p}, {p}, 36190"),
        "Polygon": ("ticker,volume,open,close,high,low,window_start,transactions", "MINE,5,99,{p},120,90,{ns},5"),
        "yfinance": ("Price,Close,Volume\nTicker,MINE,MINE\nDate,,", "{t:%Y-%m-%d},{p},5"),
        "days with their volume": ("Date,Price,Volume", "{t:%Y-%m-%d},{p},900"),
    },
    "hour": {
        "CCXT": (",timestamp,open,high,low,close,volume", "{k},{ms},99,120,90,{p},5"),
        "Dukascopy": ("Gmt time,Open,High,Low,Close,Volume", "{t:%d.%m.%Y %H:%M:%S}.000,99,120,90,{p},5"),
        "TradingView": ("time,open,high,low,close,Volume", "{s},99,120,90,{p},5"),
        "MetaTrader 5": (
            "<DATE>\t<TIME>\t<OPEN>\t<HIGH>\t<LOW>\t<CLOSE>\t<TICKVOL>\t<SPREAD>",
            "{t:%Y.%m.%d}\t{t:%H:%M:%S}\t99\t120\t90\t{p}\t5\t1",
        ),
        "MetaStock": ("<TICKER>,<PER>,<DATE>,<TIME>,<CLOSE>,<VOL>", "MINE,60,{t:%Y%m%d},{t:%H%M%S},{p},5"),
        "CryptoDataDownload": (
            "https://www.CryptoDataDownload.com\nunix,date,symbol,open,high,low,close,Volume BTC",
            "{ms},{t:%Y-%m-%d %H:%M:%S},MINE,99,120,90,{p},5",
        ),
        "12 hours": ("date,instrument,close", "{t:%m/%d/%Y %I:%M:%S %p},MINE,{p}"),
        "an offset": ("Datetime,Close", "{east:%Y-%m-%d %H:%M:%S}+05:30,{p}"),
    },
    "minute": {
        "Binance": ("", "{us},{p},{p},{p},{p},27,{us},8.5,1,0,0,0"),
        "Kraken": ("", "{s},{p},{p},{p},{p},100,7"),
        "CryptoArchive": ("", "{s}|{p}|{p}|{p}|{p}|26.2|89577.5|7.7|302565.6|304"),
        "HistData": ("", "{t:%Y%m%d %H%M%S};{p};{p};{p};{p};0"),
    },
}  # fmt: skip
TRADES = {
    "Binance's futures": ("id,price,qty,quote_qty,time,is_buyer_maker", "{k},{p},5,9,{ms},true"),
    "Binance": ("", "{k},{p},5,9,{us},True,True"),
    "Binance, aggregated": ("", "{k},{p},5,9,9,{us},True,True"),
    "Kraken": ("", "{s},{p},5"),
    "Databento": (
        "ts_recv,ts_event,rtype,publisher_id,instrument_id,action,side,price,size,symbol",
        "{t:%Y-%m-%dT%H:%M:%S}.5Z,{t:%Y-%m-%dT%H:%M:%S}.123456789Z,0,1,5602,T,A,{p},5,MINE",
    ),
    "Tardis": ("exchange,symbol,timestamp,local_timestamp,id,side,price,amount", "deribit,MINE,{us},1,9,buy,{p},5"),
    "BitMEX": ("timestamp,symbol,side,size,price", "{t:%Y-%m-%dD%H:%M:%S}.123456000,MINE,Buy,5,{p}"),
    "Bybit": ("timestamp,symbol,side,size,price,tickDirection,trdMatchID", "{s}.25,MINE,Sell,5,{p},Zero,a-b"),
    "Kaiko": ("id,exchange,symbol,date,price,amount,sell", "{k},bw,MINE,{ms},{p},5,true"),
    "Finam": ("<DATE>,<TIME>,<LAST>,<VOL>,<ID>", "{t:%Y%m%d},{t:%H%M%S},{p},5,{k}"),
    "Tick Data": ("Symbol,Date,Time,Price,Volume", "MINE,{t:%m/%d/%Y},{t:%H:%M:%S}.083,{p},5"),
    "Polygon": ("ticker,conditions,participant_timestamp,price,sip_timestamp,size", 'MINE,"12,37",1,{p},{ns},5'),
}  # fmt: skip


def price_at(step: int) -> float:
    return 100 + step * 7 % 31 / 4


def write(path: Path, form: tuple[str, str], length: timedelta) -> Path:
    header, row = form
    rows = []
    for k in range(STEPS):
        t, price = START + k * length, f"{price_at(k):.2f}"
        s = round(t.timestamp())
        units = {"s": s, "ms": s * 10**3, "us": s * 10**6, "ns": s * 10**9}
        rows.append(
            row.format(t=t, east=t + timedelta(hours=5.5), k=k, p=price, comma=price.replace(".", ","), **units)
        )
    path.write_text("\n".join([*filter(None, [header]), *rows]) + "\n", encoding="utf-8")
    return path


def check(data: MarketData, length: timedelta, delay_s: int = 0) -> None:
    assert data.spec.symbols == ("MINE",)
    assert data.closes(0, STEPS)[0].tolist() == [price_at(k) for k in range(STEPS)]
    assert data.ts_ns.tolist() == [round((START + k * length).timestamp() + delay_s) * 10**9 for k in range(STEPS)]


@pytest.mark.slow
@pytest.mark.parametrize(("step", "maker"), [(step, maker) for step, forms in BARS.items() for maker in forms])
def test_bars(tmp_path: Path, step: str, maker: str) -> None:
    length = timedelta(**{f"{step}s": 1})
    check(load_market(write(tmp_path / "mine.csv", BARS[step][maker], length)), length)


@pytest.mark.slow
@pytest.mark.parametrize("maker", TRADES)
def test_trades(tmp_path: Path, maker: str) -> None:
    length = timedelta(seconds=3)
    data = load_market(write(tmp_path / "mine.txt", TRADES[maker], length))
    check(data, length, delay_s=1)
    assert data.events.bars(0).volume.tolist() == [5]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["DATE", "TIMESTAMP", "TIMESTAMP_NS", "TIMESTAMPTZ"])
def test_parquet_has_times_of_several_types(tmp_path: Path, kind: str) -> None:
    text = write(tmp_path / "mine.csv", ("day,price,volume", "{t:%Y-%m-%d},{p},5"), timedelta(days=1))
    path = tmp_path / "mine.parquet"
    offset = " || ' 00:00:00+00'" if kind == "TIMESTAMPTZ" else ""
    duckdb.sql(
        f"SELECT CAST(day{offset} AS {kind}) AS date, CAST(price AS DOUBLE) AS price FROM "
        f"read_csv('{text}', all_varchar = true)"
    ).write_parquet(str(path))
    check(load_market(path), timedelta(days=1))


def test_the_names_of_archives_hold_more_than_the_instrument(tmp_path: Path) -> None:
    for name in ("MINE-1m-2025-01.csv", "MINE-trades-2025-01-15.csv"):
        path = write(tmp_path / name, BARS["minute"]["Binance"], timedelta(minutes=1))
        check(load_market(path), timedelta(minutes=1))


@pytest.mark.parametrize(("rules", "expected"), [(RULES_OF_STOPS, [9, 12, 8]), (RULES_OF_STOPS - 1, [10, 10, 10])])
def test_a_close_named_price_keeps_its_bar_in_a_new_session(tmp_path: Path, rules: int, expected: list[int]) -> None:
    form = ("Date,Price,Open,High,Low,Vol.", "{t:%Y-%m-%d},10,9,12,8,1.2M")
    path = write(tmp_path / "mine.csv", form, timedelta(days=1))
    data = load_market(path, wanted=Settings(rules=rules).wanted_units)
    bar = data.events.bars(0)
    assert [each[0] * data.spec.tick_sizes[0] for each in (bar.open, bar.high, bar.low)] == pytest.approx(expected)
    assert "Open" in data.columns
