"""A recording as memory-mapped partitions: the numbers of the whole, within little memory, and the same refusals."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from core.market.load import DATA_DIRECTORY, load_market
from core.model.market.errors import MarketDataError
from core.strategy.patterns.mining import partitions as mining_input
from core.strategy.patterns.mining.partitions import closes_of, partitions_of
from tests.support.file_damage import DAMAGES, damage
from tests.support.market.large_panel import INSTRUMENTS, LIMITED, STEPS, write_panel


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cache of the test's own; numba's is chosen already."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache" / "tradetui" / "partitions"


def panel(path: Path, rows: list[tuple[object, str, object]], time: str = "ts_ns") -> str:
    lines = [f"{t},{name},{close}" for t, name, close in rows]
    path.write_text(f"{time},instrument,close\n" + "\n".join(lines) + "\n", encoding="utf-8")
    return str(path)


def walk(decimals: int, names: str = "AB", steps: int = 200) -> list[tuple[object, str, object]]:
    prices = 100.0 * np.exp(np.random.default_rng(decimals).standard_normal((len(names), steps)).cumsum(axis=1) * 0.01)
    return [
        (10**9 * (step + 1), name, f"{prices[k, step]:.{decimals}f}")
        for step in range(steps)
        for k, name in enumerate(names)
    ]


def whole(source: str, reading: str = "") -> np.ndarray:
    data = load_market(source, reading=reading)
    return data.closes(0, data.layout.library_rows)


@pytest.mark.slow
@pytest.mark.parametrize("decimals", [0, 2, 5, 12])
def test_a_panel_has_the_numbers_of_the_whole_recording(tmp_path: Path, decimals: int) -> None:
    source = panel(tmp_path / "panel.csv", walk(decimals))
    found = closes_of(source)
    assert isinstance(found, np.memmap)
    np.testing.assert_array_equal(found, whole(source))


@pytest.mark.slow
def test_shipped_recordings_and_their_files_are_one(tmp_path: Path) -> None:
    for market, file in (("us-stocks", "us_stocks_daily.parquet"), ("futures-ticks", "futures_ticks.parquet")):
        path = tmp_path / file
        path.write_bytes((DATA_DIRECTORY / file).read_bytes())
        np.testing.assert_array_equal(closes_of(market), whole(market))
        if market == "us-stocks":
            # by the streaming way, though in ticks found out from the data
            np.testing.assert_array_equal(closes_of(str(path)), whole(str(path)))


def test_rows_may_come_in_any_order(tmp_path: Path) -> None:
    rows = walk(2)
    source = panel(tmp_path / "sorted.csv", rows)
    mixed = [rows[k] for k in np.random.default_rng(1).permutation(len(rows))]
    np.testing.assert_array_equal(closes_of(panel(tmp_path / "mixed.csv", mixed)), closes_of(source))
    data, found = load_market(source), partitions_of(source)
    assert found.symbols == data.spec.symbols
    assert found.span_ns == (data.ts_ns[0], data.ts_ns[data.layout.library_rows - 1])


@pytest.mark.slow
def test_a_panel_is_read_as_trading_reads_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = panel(tmp_path / "panel.csv", [row for k, row in enumerate(walk(2, "ABC")) if k not in (7, 100)])
    assert closes_of(source).shape == (3, 80)
    with monkeypatch.context() as patch:
        # a part at a time, though instruments begin at different times
        patch.setattr(mining_input, "load_market", None)
        for rows in ([k for k in range(800) if k not in (7, 100)], range(95, 800)):
            every = walk(2, "ABCD")
            gaps = panel(tmp_path / f"{len(rows)}.csv", [every[k] for k in rows])
            np.testing.assert_array_equal(closes_of(gaps), whole(gaps))
    for reading in ("", "gaps=carry", "without=B,from=1970-01-01T00:00:20"):
        np.testing.assert_array_equal(closes_of(source, reading=reading), whole(source, reading))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda rows: [*rows, rows[7]], "duplicate"),
        (lambda rows: [*rows[:9], (rows[9][0], "A", "-1"), *rows[10:]], "not a finite number above 0"),
        (
            lambda rows: [*rows[:9], (rows[9][0], "A", "much"), *rows[10:]],
            "'much' is not a number",
        ),
        (lambda rows: [*rows[:9], (rows[9][0], "A", "1,234.5"), *rows[10:]], "more values than the header"),
        (lambda rows: rows[:100], "50 steps are too few"),
    ],
)
def test_what_cannot_be_used_is_refused_and_leaves_nothing(tmp_path: Path, cache: Path, change, message: str) -> None:
    source = panel(tmp_path / "panel.csv", change(walk(2)))
    with pytest.raises(MarketDataError, match=message):
        closes_of(source)
    assert [path.name for path in cache.iterdir() if path.suffix != ".lock"] == []


@pytest.mark.slow
def test_another_recording_under_the_same_name_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "panel.csv"
    source = panel(path, walk(2))
    digest = partitions_of(source).digest
    np.testing.assert_array_equal(closes_of(source, digest), closes_of(source))
    panel(path, walk(3))
    with pytest.raises(ValueError, match="differs from the recording that mining started with"):
        closes_of(source, digest)
    np.testing.assert_array_equal(closes_of(source), whole(source))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["closes.npy", "about.json"])
@pytest.mark.parametrize("kind", DAMAGES)
def test_damaged_partitions_are_built_again_with_one_warning(
    tmp_path: Path, cache: Path, caplog: pytest.LogCaptureFixture, name: str, kind: str
) -> None:
    source = panel(tmp_path / "panel.csv", walk(2))
    expected = np.array(closes_of(source))
    damage(next(cache.rglob(name)), kind)
    for _ in range(2):
        mining_input._partitions.cache_clear()  # as in a new process
        np.testing.assert_array_equal(closes_of(source), expected)
    assert caplog.text.count("are damaged") == 1


def run(code: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", LIMITED + code],
        capture_output=True,
        text=True,
        timeout=200,
        check=False,
        encoding="utf-8",
    )


@pytest.mark.skipif(sys.platform != "linux", reason="RLIMIT_DATA bounds memory on Linux alone")
@pytest.mark.slow
def test_a_panel_larger_than_memory_is_mined_within_it(tmp_path: Path) -> None:
    path = tmp_path / "large.parquet"
    write_panel(path)
    # the whole does not fit
    loaded = run(f"from core.market.load import load_market; load_market({str(path)!r})")
    assert loaded.returncode != 0, loaded.stdout
    assert "emory" in loaded.stderr or "bad_alloc" in loaded.stderr or loaded.returncode < 0, loaded.stderr
    mined = run(
        f"""
from core.strategy.patterns.mining.workers import LocalProcesses
settings = clustering.MiningSettings({str(path)!r}, window=16, patterns=20, stride=100, iterations=1)
library = clustering.mine(settings, LocalProcesses(1), Path({str(tmp_path / "work")!r}), lambda *_: None)
print(int(library.members.sum()), flush=True)
"""
    )
    assert mined.returncode == 0, mined.stderr
    rows = int(STEPS * 0.4 * 0.7)
    assert int(mined.stdout) == INSTRUMENTS * -(-(rows - 1 - 15) // 100)
    np.testing.assert_array_equal(closes_of(str(path)), whole(str(path)))
