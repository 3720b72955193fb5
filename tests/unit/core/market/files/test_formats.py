"""Recordings as people have them: each form gives the prices and times that its makers meant, or a refusal with a way
out."""

from __future__ import annotations

import datetime
import gzip
import json
import zipfile
from collections.abc import Sequence
from pathlib import Path

import duckdb
import numpy as np
import pytest

from core.commands.launch.start import checked_market
from core.market import load
from core.market.events import MarketData
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.session.settings import Settings
from tests.support.market.recordings import START_NS, Sheet, panel, ticks

START = datetime.datetime(2024, 1, 2, tzinfo=datetime.UTC)
DAYS = [START + datetime.timedelta(days=step) for step in range(200)]
SYMBOLS = ("AAA", "BBB", "CCC")


def same(found: MarketData, expected: MarketData) -> None:
    assert found.spec.traded == expected.spec.traded
    np.testing.assert_array_equal(found.ts_ns, expected.ts_ns)
    steps = expected.spec.steps_total
    np.testing.assert_array_equal(found.closes(0, steps), expected.closes(0, steps))
    for row in (0, steps - 1):
        np.testing.assert_array_equal(found.events.bars(row).volume, expected.events.bars(row).volume)


def wide(rows: Sequence[Sequence[object]]) -> list[str]:
    return [",".join([str(rows[k][0]), *(str(row[2]) for row in rows[k : k + 3])]) for k in range(0, len(rows), 3)]


@pytest.fixture
def expected(tmp_path: Path) -> MarketData:
    folder = tmp_path / "exact"
    folder.mkdir()
    return load_market(panel().write(folder / "prices.csv"), reading="exact")


def by_name(row: Sequence[object]) -> str:
    return str(row[1])


def panel_forms() -> dict[str, str | bytes]:
    rows = panel().rows
    text = "\n".join(["date,instrument,close", *(",".join(map(str, row)) for row in rows)]) + "\n"
    stacked = "Price,Close,Close,Close,Volume,Volume,Volume\nTicker,AAA,BBB,CCC,AAA,BBB,CCC\nDate,,,,,,\n"
    return {
        "exact.csv": text,
        "kaggle.csv": "\n".join(["date,open,close,Name", *(f"{d},9,{p},{n}" for d, n, p in sorted(rows, key=by_name))]),
        "title.csv": "Prices of mine\n\n" + text.replace("date,instrument,close", "Date,Ticker,Close"),
        "newest.csv": "\n".join([text.splitlines()[0], *text.splitlines()[:0:-1]]),
        "tabs.tsv": text.replace(",", "\t"),
        "packed.csv.gz": gzip.compress(text.encode()),
        "utf16.csv": text.encode("utf-16"),
        "lines.jsonl": "\n".join(json.dumps(dict(zip(("date", "symbol", "close"), row, strict=True))) for row in rows),
        "wide.csv": "\n".join(["Date,AAA,BBB,CCC", *wide(rows)]),
        "yfinance.csv": stacked + "\n".join(f"{row},0,0,0" for row in wide(rows)),
        "mixed.csv": text.replace("\n", "\r\n", 9),
        "spaces.csv": text.replace(",", ", "),
        "notes.csv": text + "Total,,12345\nSource: my broker,,\n,,\n",
        "latin.csv": text.replace("\n", ",Société\n").encode("latin-1"),
        "breaks.csv": text.replace("\n", ',"two\nlines"\n'),
        "days.csv": "\n".join(
            ["date,instrument,close", *(f"{43831 + k // 3},{r[1]},{r[2]}" for k, r in enumerate(rows))]
        ),
    }


@pytest.mark.slow
@pytest.mark.parametrize("name", panel_forms())
def test_a_panel_in_another_form_is_the_same_panel(tmp_path: Path, expected: MarketData, name: str) -> None:
    content = panel_forms()[name]
    path = tmp_path / name
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    same(load_market(path), expected)


def test_a_zstd_file_is_read(tmp_path: Path, expected: MarketData) -> None:
    path = panel().write(tmp_path / "prices.csv")
    duckdb.sql(f"COPY (FROM read_csv('{path}', all_varchar = true)) TO '{path}.zst' (FORMAT csv, COMPRESSION zstd)")
    same(load_market(f"{path}.zst"), expected)


def test_an_archive_with_one_recording_is_read(tmp_path: Path, expected: MarketData) -> None:
    path = panel().write(tmp_path / "prices.csv")
    with zipfile.ZipFile(tmp_path / "mine.zip", "w") as archive:
        archive.write(path, "2024/prices.csv")
        archive.writestr("read.me", "prices")
    same(load_market(tmp_path / "mine.zip"), expected)
    with zipfile.ZipFile(tmp_path / "mine.zip", "a") as archive:
        archive.write(path, "more.csv")
    with pytest.raises(
        MarketDataError,
        match=r"mine\.zip: the zip archive holds 2 data files, but must hold exactly one\. Unpack the archive",
    ):
        load_market(tmp_path / "mine.zip")


def test_a_folder_with_a_file_for_each_instrument(tmp_path: Path, expected: MarketData) -> None:
    folder = tmp_path / "mine"
    folder.mkdir()
    (folder / "._AAA.csv").write_bytes(b"\0\5\x16\7")
    for symbol in SYMBOLS:
        rows = [f"{row[0]},{row[2]}" for row in panel().rows if row[1] == symbol]
        (folder / f"{symbol}.csv").write_text("\n".join(["Date,Close", *rows]), encoding="utf-8")
    same(load_market(folder), expected)


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".csv", ".parquet"])
def test_the_exact_forms_are_read_as_ever(tmp_path: Path, suffix: str) -> None:
    for sheet in (panel(), ticks()):
        path = sheet.write(tmp_path / f"mine{suffix}")
        same(load_market(path), load_market(path, reading="exact"))


@pytest.mark.slow
@pytest.mark.parametrize(("unit", "word"), [(10**3, "microseconds"), (10**6, "milliseconds"), (10**9, "seconds")])
def test_a_unix_time_is_of_the_unit_that_its_size_says(tmp_path: Path, unit: int, word: str) -> None:
    days = panel()
    days.header[0] = "ts_ns"
    for k, row in enumerate(days.rows):
        row[0] = START_NS + k // 3 * 86_400 * 10**9
    for sheet in (ticks(), days):
        expected = load_market(sheet.write(tmp_path / "es.csv"))
        for row in sheet.rows:
            row[0] //= unit
        data = load_market(sheet.write(tmp_path / "es.csv"))
        same(data, expected)
        assert f"The column ts_ns holds {word}." in data.understood


def test_trades_with_times_that_are_no_numbers(tmp_path: Path) -> None:
    text, path = ticks().write(tmp_path / "es.csv"), tmp_path / "es.parquet"
    duckdb.sql(f"SELECT make_timestamp_ns(ts_ns) AS ts, price, quantity FROM '{text}'").write_parquet(str(path))
    same(load_market(path), load_market(text))


@pytest.mark.slow
@pytest.mark.parametrize("first_ns", [-(10**17), 10**9])
def test_nanoseconds_are_taken_at_their_word_where_no_other_unit_fits(tmp_path: Path, first_ns: int) -> None:
    """A recording from before 1980 into our time, and one that a program counted from 1970."""
    step_ns = 30 * 86_400 * 10**9 if first_ns < 0 else 10**9
    rows = [f"{first_ns + k * step_ns},A,{100 + k % 7}" for k in range(1000)]
    path = write(tmp_path / "mine.csv", "ts_ns,instrument,close", rows)
    same(load_market(path), load_market(path, reading="exact"))


def test_trades_of_two_instruments(tmp_path: Path) -> None:
    sheet = ticks()
    rows = [[*row, symbol] for row in sheet.rows for symbol in ("ESH4", "NQH4")]
    for row in rows[1::2]:
        row[1] *= 3
    sheet.header, sheet.rows = ["ts_event", "price", "size", "symbol"], rows
    data = load_market(sheet.write(tmp_path / "mine.csv"))
    assert data.spec.symbols == ("ESH4", "NQH4")
    closes = data.closes(0, data.spec.steps_total)
    np.testing.assert_array_equal(closes[0] * 3, closes[1])
    assert data.ts_ns[0] == START_NS + 10**9
    np.testing.assert_array_equal(closes[0], load_market(ticks().write(tmp_path / "one.csv")).closes(0, 180)[0])


def write(path: Path, header: str, rows: Sequence[str]) -> Path:
    path.write_text("\n".join([header, *rows]) + "\n", encoding="utf-8")
    return path


@pytest.mark.slow
def test_days_and_months_that_the_file_leaves_open_are_refused(tmp_path: Path) -> None:
    # the first days of each month alone
    days = [f"{day:02}/{month:02}/{year}" for year in (2022, 2023) for month in range(1, 13) for day in range(1, 8)]
    path = write(tmp_path / "mine.csv", "date,close", [f"{day},100" for day in days])
    with pytest.raises(MarketDataError) as caught:
        load_market(path)
    assert (caught.value.row, caught.value.column) == (1, "date")
    assert "Set data_reading to dates=day-first or dates=month-first" in str(caught.value)
    last = [
        str(load_market(path, reading=f"dates={order}-first").ts_ns[-1].astype("datetime64[ns]"))[:10]
        for order in ("day", "month")
    ]
    assert last == ["2023-12-07", "2023-07-12"]


def test_a_mark_that_may_be_decimal_or_between_thousands_is_refused(tmp_path: Path) -> None:
    path = write(tmp_path / "mine.csv", "date;close", [f"{day:%Y-%m-%d};1.{100 + k}" for k, day in enumerate(DAYS)])
    with pytest.raises(
        MarketDataError, match=r"'1\.100' could contain a decimal mark or a thousands separator"
    ) as caught:
        load_market(path)
    assert caught.value.column == "close"
    assert load_market(path, reading="decimal=comma").closes(0, 1)[0, 0] == 1100
    assert load_market(path, reading="decimal=point").closes(0, 1)[0, 0] == 1.1


def test_three_decimals_are_no_thousands_where_no_one_writes_them_so(tmp_path: Path) -> None:
    rows = [f"{day:%Y.%m.%d}\t{141 + k % 9}.{100 + k}" for k, day in enumerate(DAYS)]
    assert load_market(write(tmp_path / "usdjpy.csv", "Date\tClose", rows)).closes(0, 1)[0, 0] == 141.1


def test_a_text_in_a_wide_table_is_named_and_an_empty_cell_is_no_price(tmp_path: Path) -> None:
    rows = wide(panel().rows)
    rows[7] = rows[7].rsplit(",", 1)[0] + ","
    assert load_market(write(tmp_path / "mine.csv", "Date,AAA,BBB,CCC", rows)).spec.steps_total == 199
    rows[150] = rows[150].rsplit(",", 1)[0] + ",halted"
    with pytest.raises(MarketDataError, match="row 151, column CCC: 'halted' is not a number"):
        load_market(write(tmp_path / "mine.csv", "Date,AAA,BBB,CCC", rows))


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".csv", ".parquet"])
@pytest.mark.parametrize("text", ["", "null", "NaN"])
def test_a_row_of_a_panel_may_have_no_price(tmp_path: Path, text: str, suffix: str) -> None:
    sheet = panel()
    sheet.set(100, "close", text)
    data = load_market(sheet.write(tmp_path / f"mine{suffix}"))
    assert data.spec.steps_total == 199
    assert "Rows without a price: 1." in data.understood
    for row in sheet.rows:
        row[2] = text
    with pytest.raises(MarketDataError, match="there are no rows"):
        load_market(sheet.write(tmp_path / f"mine{suffix}"))


def test_an_adjusted_price_comes_before_a_raw_one(tmp_path: Path) -> None:
    rows = [f"{day:%Y-%m-%d},{1000 if k < 90 else 100},{100}" for k, day in enumerate(DAYS)]
    path = write(tmp_path / "mine.csv", "date,close,adj_close", rows)
    data = load_market(path)
    assert data.closes(0, 1)[0, 0] == 100
    assert "Prices are adj_close, not close." in data.understood
    raw = load_market(path, reading="price=close,jumps=real")
    assert raw.closes(0, 1)[0, 0] == 1000


@pytest.mark.parametrize(
    ("days", "price", "is_named"), [(1, 40, True), (30, 40, False), (30, 120, False), (30, 30, True), (30, 600, True)]
)
def test_a_large_monthly_move_is_not_a_split(tmp_path: Path, days: int, price: int, is_named: bool) -> None:
    rows = [f"{START + datetime.timedelta(days=days * k):%Y-%m-%d},{60 if k < 90 else price}" for k in range(200)]
    data = load_market(write(tmp_path / "mine.csv", "date,close", rows), reading="jumps=splits")
    assert ("adjusted for these splits" in data.understood) == is_named


def test_fixed_point_prices_are_named_and_read_by_their_unit(tmp_path: Path) -> None:
    sheet = ticks()
    for row in sheet.rows:
        row[1] = round(row[1] * 10**9)
    path = sheet.write(tmp_path / "es.csv")
    assert "set unit=1e-9 to convert them" in load_market(path).understood
    same(load_market(path, reading="unit=1e-9"), load_market(ticks().write(tmp_path / "es.csv")))


@pytest.mark.parametrize("columns", [("date", "close"), ("time", "price", "size")])
def test_a_row_without_a_name_is_refused(tmp_path: Path, columns: tuple[str, ...]) -> None:
    rows = [
        {"symbol": "AAA" if k != 20 else "", columns[0]: f"{day:%Y-%m-%d %H:%M:%S}"} | dict.fromkeys(columns[1:], 9)
        for k, day in enumerate(DAYS)
    ]
    path = tmp_path / "mine.jsonl"
    path.write_text("\n".join(map(json.dumps, rows)), encoding="utf-8")
    with pytest.raises(MarketDataError, match="row 21, column symbol: the value is missing"):
        load_market(path)


def test_steps_that_not_all_share_are_left_out_or_filled(tmp_path: Path) -> None:
    sheet = panel(steps=230)
    whole = load_market(panel(steps=230).write(tmp_path / "whole.csv")).closes(0, 230)
    sheet.rows = [row for k, row in enumerate(sheet.rows) if not (row[1] == "BBB" and (k < 60 or k // 3 == 100))]
    path = sheet.write(tmp_path / "mine.csv")
    shared = load_market(path)
    np.testing.assert_array_equal(shared.closes(0, 209), np.delete(whole, 100, axis=1)[:, 20:])
    assert "It starts on 2020-01-21, when BBB begins (20 earlier steps are left out)." in shared.understood
    assert "1 steps are left out at which not every instrument has a price" in shared.understood
    carried = load_market(path, reading="gaps=carry").closes(0, 210)
    assert carried[1, 80] == whole[1, 99]
    assert carried[0, 80] == whole[0, 100]
    assert load_market(path, reading="without=BBB").closes(0, 230).tolist() == whole[[0, 2]].tolist()


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".csv", ".parquet"])
@pytest.mark.parametrize("sheet", [panel(600), ticks(600)])
def test_a_span_of_a_longer_recording(tmp_path: Path, sheet: Sheet, suffix: str) -> None:
    path = sheet.write(tmp_path / f"mine{suffix}")
    whole = load_market(path)
    start, last = (str(time.astype("datetime64[ns]")) for time in (whole.ts_ns[100], whole.ts_ns[400] - 1000))
    span = f"from={start[:19]},until={last[:26]}"
    found = load_market(path, reading=span)
    # a second of trades is complete at its end
    rows = slice(100, 400) if sheet.header[0] == "date" else slice(101, 401)
    np.testing.assert_array_equal(found.ts_ns, whole.ts_ns[rows])
    np.testing.assert_array_equal(found.closes(0, 300), whole.closes(rows.start, rows.stop))
    with pytest.raises(MarketDataError, match="from 1999-01-01 until 2000-01-01: there are no rows"):
        load_market(path, reading="from=1999-01-01,until=2000-01-01")


@pytest.mark.slow
def test_more_rows_than_memory_holds_are_refused_with_the_way_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(load, "usable_memory_bytes", lambda: 700 * load._BYTES_A_ROW)
    for suffix in (".csv", ".parquet"):
        path = panel(600).write(tmp_path / f"mine{suffix}")
        with pytest.raises(MarketDataError, match=r"1,800 rows are too many: .* from=2024-01-01,until=2024-01-31"):
            load_market(path)
        assert load_market(path, reading="from=2020-06-01,until=2020-12-31").spec.steps_total == 214


def test_too_few_common_steps_are_refused_with_the_instruments_that_cost_them(tmp_path: Path) -> None:
    sheet = panel()
    sheet.rows = [row for k, row in enumerate(sheet.rows) if row[1] != "CCC" or k > 300]
    path = sheet.write(tmp_path / "mine.csv")
    with pytest.raises(MarketDataError, match=r"CCC begins on 2020-04-10.*without=CCC in data_reading"):
        load_market(path)
    assert load_market(path, reading="without=CCC").spec.steps_total == 200


def test_what_was_understood_is_said_in_a_paragraph(tmp_path: Path) -> None:
    assert load_market(panel().write(tmp_path / "prices.csv")).understood == (
        "Panel of AAA, BBB, CCC, prices from the column close. "
        "200 steps, 1 day per step, from 2020-01-01 00:00:00 to 2020-07-18 00:00:00 UTC."
    )


@pytest.mark.slow
def test_it_is_said_before_trading_starts(tmp_path: Path) -> None:
    said: list[str] = []
    path = panel().write(tmp_path / "prices.csv")
    checked_market(Settings(data=str(path), data_reading="without=CCC"), say=said.append)
    assert said == [f"{path}: {load_market(path, reading='without=CCC').understood}"]
    checked_market(Settings(), say=said.append)
    assert len(said) == 1, "a shipped market needs no words"


def test_a_bad_choice_is_named() -> None:
    for text in ("dates=yes", "without", "unit=0", "exact,gaps=carry"):
        with pytest.raises(ValueError, match="is not one of dates=day-first"):
            load_market("us-stocks", reading=text)
