"""Files as users bring them give the prices and times that their makers meant, and every guess is reported."""

import gzip
import json
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from core.market.events import MarketData
from core.market.files.recognise import Kind, recognise
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.model.market.spec import Instruments

NEW_YORK = ZoneInfo("America/New_York")
PRICES = [100 + step % 17 / 4 for step in range(200)]
HOURS = [datetime(2024, 10, 30, tzinfo=UTC) + timedelta(hours=step) for step in range(200)]
MINUTES = [datetime(2024, 11, 3, 4, 30, tzinfo=UTC) + timedelta(minutes=step) for step in range(200)]
DAYS = [f"{datetime(2020, 1, 1) + timedelta(step):%F}" for step in range(200)]


def write(path: Path, header: str, rows: Iterable[str]) -> Path:
    path.write_text("\n".join([header, *rows]) + "\n", encoding="utf-8")
    return path


def played(data: MarketData) -> tuple[list[float], list[float]]:
    """Unix times, and closes of the first instrument."""
    return (data.ts_ns / 1e9).tolist(), data.closes(0, data.spec.steps_total)[0].tolist()


def unix(times: Iterable[datetime]) -> list[float]:
    return [time.timestamp() for time in times]


def local_rows(times: Iterable[datetime], spelling: str) -> list[str]:
    return [f"{time.astimezone(NEW_YORK):{spelling}},{price}" for time, price in zip(times, PRICES, strict=True)]


def test_an_empty_adjusted_column_gives_way_to_the_close(tmp_path: Path) -> None:
    rows = (f"{day},{price}," for day, price in zip(DAYS, PRICES, strict=True))
    data = load_market(write(tmp_path / "a.csv", "Date,Close,Adj Close", rows))
    assert played(data)[1] == PRICES
    assert "Adj Close is empty" in data.understood


def test_a_trade_of_quantity_zero_keeps_its_price(tmp_path: Path) -> None:
    rows = (f"{1_700_000_000 + step},{price},{int(step != 90)}" for step, price in enumerate(PRICES))
    data = load_market(write(tmp_path / "a.csv", "time,price,quantity", rows))
    assert (played(data)[1], data.events.bars(90).volume[0]) == (PRICES, 0)
    assert "quantity 0" in data.understood


@pytest.mark.slow
@pytest.mark.parametrize("times", [HOURS, MINUTES], ids=["hours", "minutes"])
@pytest.mark.parametrize("order", [1, -1])
def test_local_times_cross_the_autumn_change(tmp_path: Path, times: list[datetime], order: int) -> None:
    path = write(tmp_path / "a.csv", "date,close", local_rows(times, "%F %T")[::order])
    with pytest.raises(MarketDataError, match=r"clocks go back.*timezone=America/New_York"):
        load_market(path)
    data = load_market(path, reading="timezone=America/New_York")
    assert played(data) == (unix(times), PRICES)
    assert "hour that repeats" in data.understood


def test_trades_in_local_time_are_not_interleaved_silently(tmp_path: Path) -> None:
    times = [MINUTES[0] + timedelta(minutes=2 * step, seconds=step % 59) for step in range(200)]
    path = write(tmp_path / "a.csv", "time,price,size", (f"{row},1" for row in local_rows(times, "%F %T")))
    assert "Time steps back on 2024-11-03" in load_market(path).understood
    assert played(load_market(path, reading="timezone=US/Eastern"))[1] == PRICES


@pytest.mark.slow
@pytest.mark.parametrize("zone", [" %Z", " US/Eastern", " ET", "%z[America/New_York]"])
def test_a_zone_after_the_time_is_applied(tmp_path: Path, zone: str) -> None:
    path = write(tmp_path / "a.csv", "date,close", local_rows(HOURS, f"%F %T{zone}"))
    assert played(load_market(path)) == (unix(HOURS), PRICES)


def test_an_offset_in_the_file_wins_and_a_span_is_in_utc(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "date,close", local_rows(HOURS, "%F %T%z"))
    data = load_market(path, reading="timezone=Asia/Tokyo,from=2024-10-31")
    assert played(data) == (unix(HOURS[24:]), PRICES[24:])


def test_an_ambiguous_abbreviation_needs_the_zone(tmp_path: Path) -> None:
    path = write(tmp_path / "a.csv", "date,close", (f"{time:%F %T} CST,1" for time in HOURS))
    with pytest.raises(MarketDataError, match=r"CST is unknown or ambiguous.*timezone="):
        load_market(path)
    assert played(load_market(path, reading="timezone=Asia/Shanghai"))[0][0] == HOURS[0].timestamp() - 8 * 3600


def test_a_time_that_the_zone_skips_is_refused(tmp_path: Path) -> None:
    rows = (f"{datetime(2024, 3, 10) + timedelta(hours=step)},1" for step in range(200))
    with pytest.raises(MarketDataError, match=r"row 3, column date: this time does not exist in US/Eastern"):
        load_market(write(tmp_path / "a.csv", "date,close", rows), reading="timezone=US/Eastern")


@pytest.mark.parametrize("name", ["BTC_USDT-1h.json", "BTC_USDT-trades.json.gz", "BTC_USDT.json"])
def test_json_arrays_are_read(tmp_path: Path, name: str) -> None:
    pairs = [(int(time) * 1000, price) for time, price in zip(unix(HOURS), PRICES, strict=True)]
    rows = {
        "BTC_USDT-1h.json": [[ms, 101, 110, 90, price, 1.5] for ms, price in pairs],
        "BTC_USDT-trades.json.gz": [[ms, "7", None, "buy", price, 2, 2 * price] for ms, price in pairs],
        "BTC_USDT.json": [{"date": ms, "close": price} for ms, price in pairs],
    }[name]
    text = json.dumps(rows).encode()
    (tmp_path / name).write_bytes(gzip.compress(text) if name.endswith(".gz") else text)
    data = load_market(tmp_path)
    assert (data.spec.symbols, played(data)[1]) == (("BTC_USDT",), PRICES)


def test_a_json_note_in_a_folder_is_still_ignored(tmp_path: Path) -> None:
    write(tmp_path / "a.txt", "date,close", (f"{day},1" for day in DAYS))
    (tmp_path / "about.json").write_text('{"source": "mine"}')
    assert load_market(tmp_path).spec.symbols == ("A",)


@pytest.mark.parametrize("times", [DAYS, [f"{time:%F %T}" for time in MINUTES]], ids=["daily", "intraday"])
def test_quotes_are_played_at_their_middle(tmp_path: Path, times: list[str]) -> None:
    rows = [f"{time},{price - 0.25},{price + 0.25},5,5" for time, price in zip(times, PRICES, strict=True)]
    path = write(tmp_path / "es_quotes.csv", "time,bid,ask,bid_size,ask_size", [*rows, f"{times[-1]},0,100,0,5"])
    data = load_market(path)
    assert played(data)[1] == PRICES
    assert "Rows without a bid or an ask: 1. There are no trades: prices are the middle" in data.understood


@pytest.mark.slow
@pytest.mark.parametrize("tickers", ["AAPL,C,JPM", "AAPL,O,V", "AAPL,LOW", "C,LOW,O,V", "C,H,L,O,V,XOM", "bac,c,jpm"])
def test_tickers_named_like_fields_keep_their_columns(tmp_path: Path, tickers: str) -> None:
    names = tickers.split(",")
    prices = ",".join(str(10 + place) for place in range(len(names)))
    data = load_market(write(tmp_path / "a.csv", f"date,{tickers}", (f"{day},{prices}" for day in DAYS)))
    assert data.spec.symbols == tuple(names)


@pytest.mark.parametrize("header", ["DATE,O,H,L,C,V,RSI", "t,o,h,l,c,v,vw,n", "DATE,OPEN,HIGH,LOW,CLOSE,VOL,RSI"])
def test_bars_with_short_names_stay_bars(header: str) -> None:
    form = recognise(header.split(","), [["2024-01-02", "10", "12", "9", "11", "500", "50", "7"]])
    assert (form.kind, form.prices) == (Kind.PANEL, (4,))


def test_a_stored_session_keeps_its_reading_of_the_ticker_c(tmp_path: Path) -> None:
    rows = (f"{day},5,{price},7" for day, price in zip(DAYS, PRICES, strict=True))
    path = write(tmp_path / "banks.csv", "date,BAC,C,JPM", rows)
    assert played(load_market(path, Instruments(("BANKS",), 0.01, 1.0)))[1] == PRICES
    assert load_market(path, load_market(path).spec.traded).spec.symbols == ("BAC", "C", "JPM")
