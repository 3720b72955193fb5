"""Names in a market file stay text, and a small file cannot expand without limit."""

import gzip
import json
import sys
import tracemalloc
import zipfile
from datetime import date, timedelta
from pathlib import Path

import duckdb
import pytest

from core.market.files import limits
from core.market.files.partition import open_partitions, partition_panel
from core.market.load import load_market
from core.market.sql import output_file
from core.model.market.errors import MarketDataError

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

DAYS = [str(date(1990, 1, 1) + timedelta(step)) for step in range(4000)]


def parquet(path: Path, select: str) -> Path:
    with duckdb.connect() as connection:
        connection.execute(f"COPY ({select}) TO {output_file(path)} (FORMAT parquet)")
    return path


def test_a_column_name_is_never_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    sql = (
        " AS DOUBLE) FROM (SELECT * REPLACE (CAST(date AS VARCHAR) AS date) FROM read_json('m.jsonl'));"
        " COPY (SELECT 1) TO 'marker.csv'; SELECT ? --"
    )
    names = [sql, "{}", "read_json(?, format = 'newline_delimited', columns = {"]
    rows = (json.dumps({sql: 1.5, "date": day} | dict.fromkeys(names, 1.5)) for day in DAYS[:200])
    Path("m.jsonl").write_text("\n".join(rows), encoding="utf-8")
    assert set(load_market("m.jsonl").spec.symbols) == {name.strip() for name in names}
    assert not Path("marker.csv").exists()


@pytest.mark.slow
def test_awkward_instrument_and_file_names_stay_text(tmp_path: Path) -> None:
    symbols = ("?", "A{}B", "CAST(c1 AS", "it's")
    folder = tmp_path / "it's {0} [a]*?"
    folder.mkdir()
    path = folder / "{} '[1]?.csv"
    path.write_text("date,instrument,close\n" + "".join(f"{day},{name},1\n" for day in DAYS[:200] for name in symbols))
    partition_panel(path, "date", folder)
    assert load_market(path).spec.symbols == load_market(path, reading="exact").spec.symbols == symbols
    assert open_partitions(folder).symbols == symbols


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.csv.gz", "a.csv.zst", "a.zip"])
def test_unpacked_size_is_limited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    path, text = tmp_path / name, "".join(["date,close\r\n", *(f"{day},1\n" for day in DAYS[:200])]).encode()

    def pack(content: bytes) -> Path:
        if path.suffix == ".zip":
            with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
                archive.writestr("a.csv", content)
        else:
            path.write_bytes((gzip if path.suffix == ".gz" else zstd).compress(content))
        return path

    monkeypatch.setattr(limits, "UNPACKED_FREE_BYTES", 100_000)
    with pytest.raises(MarketDataError, match=r"100 times the size on disk\. Unpack it"):
        load_market(pack(text + b"2020-01-01,1\n" * 100_000))
    traded = load_market(pack(text)).spec.traded
    monkeypatch.setattr(limits, "UNPACKED_BYTES_MAX", 1000)
    with pytest.raises(MarketDataError, match="unpacks to more than the limit"):
        load_market(path)
    assert load_market(path, traded).spec.steps_total == 200


@pytest.mark.slow
@pytest.mark.parametrize(
    ("select", "problem"),
    [
        ("SELECT DATE '2020-01-01' AS date, 1.0 AS close FROM range(500000)", "100 times the size on disk"),
        ("SELECT DATE '2020-01-01' AS date, repeat('A', 2000) AS symbol, 1.0 AS close", "1,000 characters"),
        ("SELECT DATE '2020-01-01' AS date, [1, 2] AS close", "lists or records"),
    ],
)
def test_parquet_expansion_is_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, select: str, problem: str
) -> None:
    monkeypatch.setattr(limits, "UNPACKED_FREE_BYTES", 100_000)
    with pytest.raises(MarketDataError, match=problem):
        load_market(parquet(tmp_path / "a.parquet", select))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "problem"),
    [
        ("deep.jsonl", '{"date": "2020-01-01", "close": ' + "[" * 100_000 + "]" * 100_000 + "}", "32 levels"),
        ("deep.json", "[" * 100_000, "32 levels"),
        ("long.csv", "date,close\n2020-01-01," + "1" * 3_000_000, "a line is longer than the limit of 2 MB"),
        ("wide.csv", "date" + ",a" * 90_000 + "\n", "90,001 columns"),
        ("late.csv", "date,close\n" + "2020-01-01,1\n" * 30_000 + "\0" * 5_000_000, "a line is longer"),
    ],
    ids=lambda value: value[:12],
)
def test_shapes_beyond_a_limit_are_refused(tmp_path: Path, name: str, text: str, problem: str) -> None:
    (tmp_path / name).write_text(text)
    with pytest.raises(MarketDataError, match=problem):
        load_market(tmp_path / name)


@pytest.mark.slow
def test_a_sparse_panel_is_refused_without_its_table(tmp_path: Path) -> None:
    path = tmp_path / "a.csv"
    path.write_text("date,symbol,close\n" + "".join(f"{day},S{step},1\n" for step, day in enumerate(DAYS)))
    tracemalloc.start()
    try:
        with pytest.raises(MarketDataError, match="only 0 steps"):
            load_market(path)
        assert tracemalloc.get_traced_memory()[1] < len(DAYS) ** 2 * 2
    finally:
        tracemalloc.stop()


@pytest.mark.slow
@pytest.mark.parametrize(("header", "more"), [("time,symbol,close", ""), ("time,symbol,price,size", ",1")])
def test_carried_prices_are_limited(tmp_path: Path, header: str, more: str) -> None:
    rows = [f"1700000000,S{step},1{more}\n{1_700_000_001 + step},S0,1{more}\n" for step in range(4000)]
    (tmp_path / "a.csv").write_text(f"{header}\n{''.join(rows)}")
    with pytest.raises(MarketDataError, match="8,000 rows would expand to 16,004,000 prices"):
        load_market(tmp_path / "a.csv", reading="gaps=carry")


def test_a_capture_with_a_long_pause_is_refused(tmp_path: Path) -> None:
    (tmp_path / "btc_trades.csv").write_text(f"ts_ns,id,px,qty\n{17 * 10**17},1,1,1\n{172 * 10**16},2,1,1\n")
    with pytest.raises(MarketDataError, match="2 rows would expand to 20,000,001 prices"):
        load_market(tmp_path)
