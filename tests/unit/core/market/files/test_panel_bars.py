"""A file with open, high, low and volume: strategies see whole bars, and the exchange serves the same ones."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from core.exchanges.local.tape import Pace, Tape
from core.market.events import MarketData
from core.market.load import load_market
from core.strategy.user.history import BarHistory

ROWS = 200
SECOND_MS = 1_000


def whole_bars(seed: int = 3) -> np.ndarray:
    """float64 [rows, 5], as an exchange would make them."""
    rng = np.random.default_rng(seed)
    close = np.round(100 + np.cumsum(rng.normal(0, 0.5, ROWS)), 2)
    first = np.round(close + rng.normal(0, 0.3, ROWS), 2)
    high = np.round(np.maximum(first, close) + rng.integers(0, 3, ROWS) * 0.05, 2)
    low = np.round(np.minimum(first, close) - rng.integers(0, 3, ROWS) * 0.05, 2)
    return np.column_stack([first, high, low, close, rng.integers(4, 900, ROWS)])


def written(path: Path, bars: np.ndarray, header: str = "ts_ns,Open,High,Low,Close,Volume", mark: str = ",") -> Path:
    lines = [
        mark.join([str((1_700_000_000 + at) * 10**9), *(f"{value:g}" for value in row)]) for at, row in enumerate(bars)
    ]
    path.write_text("\n".join([header.replace(",", mark), *lines]) + "\n", encoding="utf-8")
    return path


def test_a_strategy_sees_the_bars_of_the_file(tmp_path: Path) -> None:
    bars = whole_bars()
    bars[7] = [99.0, 98.0, 97.0, 100.0, 5]  # the high is below the close: the bar ends at it
    data = load_market(written(tmp_path / "ABC.csv", bars), reading="bars=widen")
    for row in (0, 6, ROWS - 1):
        found = data.events.bars(row)
        prices = [float(data.spec.price(each)[0]) for each in (found.open, found.high, found.low, found.close)]
        assert prices == pytest.approx(bars[row, :4].tolist())
        assert data.spec.quantity(found.volume).tolist() == [bars[row, 4]]
    found = data.events.bars(7)
    assert float(data.spec.price(found.high)[0]) == 100.0
    assert float(data.spec.price(found.low)[0]) == 97.0


@pytest.mark.parametrize(
    "header",
    [
        "Open,Close",
        "Close,Volume",
        "High,Low,Close",
        "Open,High,Close,Volume",
        "<OPEN>,<HIGH>,<LOW>,<CLOSE>,<TICKVOL>",
        "Open Price,High Price,Low Price,Close Price",
        "Adj Open,Adj High,Adj Low,Adj Close,Volume",
    ],
)
@pytest.mark.parametrize("has_empty_others", [False, True])
def test_any_subset_of_a_bar_is_read(tmp_path: Path, header: str, has_empty_others: bool) -> None:
    parts = ["open", "high", "low", "close", "vol"]
    present = [at for at, part in enumerate(parts) if part in header.lower()]
    bars = whole_bars()
    columns = bars[:, present]
    if has_empty_others:
        empty = [part for at, part in enumerate(parts) if at not in present or part == "vol"]
        header = ",".join([header, *empty, "symbol", "time"])
        columns = np.column_stack([columns, np.full((ROWS, len(empty) + 2), np.nan)])
    path = written(tmp_path / "ABC.csv", columns, f"ts_ns,{header}")
    path.write_text(path.read_text(encoding="utf-8").replace("nan", ""), encoding="utf-8")
    data = load_market(path)
    first = bars[:, 0 if 0 in present else 3]
    derived = [first, np.maximum(first, bars[:, 3]), np.minimum(first, bars[:, 3]), bars[:, 3], np.zeros(ROWS)]
    wanted = np.column_stack([bars[:, at] if at in present else derived[at] for at in range(5)])
    assert prices_of(data) == pytest.approx(wanted[:, :4])
    assert data.spec.quantity(data.events.bars(9).volume).tolist() == [wanted[9, 4]]
    assert data.events.lacks_opens == (0 not in present)


def test_raw_prices_beside_only_an_adjusted_close_are_no_bar(tmp_path: Path) -> None:
    bars = whole_bars()
    data = load_market(written(tmp_path / "ABC.csv", bars, "ts_ns,open,high,low,adj close,volume"))
    assert prices_of(data) == pytest.approx(bars[:, [3] * 4])


@pytest.mark.parametrize("sixth", ["average", "adjusted"])
def test_a_price_after_a_headerless_close_is_not_the_volume(tmp_path: Path, sixth: str) -> None:
    bars = whole_bars()
    if sixth == "average":
        columns = [bars[:, :4], bars[:, 1:3].mean(axis=1), bars[:, 4], np.ones(ROWS)]
    else:
        columns = [bars[:, :4] * 2, bars[:, 3], bars[:, 4]]
    data = load_market(written(tmp_path / "ABC.csv", np.column_stack(columns), ""))
    assert prices_of(data) == pytest.approx(bars[:, :4])
    assert data.spec.quantity(data.events.bars(9).volume).tolist() == [bars[9, 4]]


def prices_of(data: MarketData) -> np.ndarray:
    """Return open, high, low and close of the first instrument, float64[rows, 4]."""
    bars = BarHistory(data).until(ROWS - 1, ROWS)
    return np.column_stack([each[0] for each in bars[:4]])


def test_bars_without_volume_keep_their_prices_also_at_the_exchange(tmp_path: Path) -> None:
    bars = whole_bars()[:, :4]
    data = load_market(written(tmp_path / "EURUSD.csv", bars, "ts_ns,Open,High,Low,Close"))
    assert prices_of(data) == pytest.approx(bars)
    start_ms = 1_800_000_000_000
    served = Tape(data, Pace(0, start_ms, SECOND_MS)).bars(0, [start_ms + at * SECOND_MS for at in range(ROWS)])
    ticks = np.array([[bar.open, bar.high, bar.low, bar.close] for bar in served])
    assert ticks * data.spec.tick_sizes[0] == pytest.approx(bars[: len(served)])


def test_open_high_and_low_are_adjusted_like_the_close(tmp_path: Path) -> None:
    bars = whole_bars()
    raw = bars.copy()
    raw[:100, :4] *= 2  # before a split
    header = "ts_ns,Open,High,Low,Close,Volume,Adj Close"
    data = load_market(written(tmp_path / "ABC.csv", np.column_stack([raw, bars[:, 3]]), header))
    assert prices_of(data) == pytest.approx(bars[:, :4])
    assert "Open, high and low are adjusted" in data.understood


def test_the_unit_applies_to_all_prices_of_a_bar(tmp_path: Path) -> None:
    bars = whole_bars()
    data = load_market(written(tmp_path / "ABC.csv", bars * [100, 100, 100, 100, 1]), reading="unit=0.01")
    assert prices_of(data) == pytest.approx(bars[:, :4])


def test_a_folder_in_which_one_file_has_only_closes_says_so(tmp_path: Path) -> None:
    written(tmp_path / "ABC.csv", whole_bars())
    written(tmp_path / "DEF.csv", whole_bars()[:, 3:4], "ts_ns,Close")
    data = load_market(tmp_path)
    assert "these have no open: DEF.csv" in data.understood
    assert prices_of(data) == pytest.approx(whole_bars()[:, :4])


def test_a_missing_value_leaves_the_close(tmp_path: Path) -> None:
    path = written(tmp_path / "ABC.csv", whole_bars())
    lines = path.read_text(encoding="utf-8").splitlines()
    cells = lines[10].split(",")
    lines[10] = ",".join([cells[0], "", "n/a", cells[3], cells[4], ""])
    path.write_text("\n".join(lines), encoding="utf-8")
    data = load_market(path)
    assert "open, high or low is missing or impossible: 1." in data.understood
    found = data.events.bars(9)
    assert found.open == found.high == found.low == found.close
    assert found.volume.tolist() == [0]


def test_the_exchange_serves_the_bars_of_the_file(tmp_path: Path) -> None:
    bars = whole_bars()
    bars[50] = [*[bars[49, 3]] * 4, 0]  # nothing traded
    data = load_market(written(tmp_path / "ABC.csv", bars))
    tape = Tape(data, Pace(0, 1_800_000_000_000, SECOND_MS))
    served = tape.bars(0, [1_800_000_000_000 + at * SECOND_MS for at in range(ROWS)])
    for row, bar in enumerate(served):
        wanted = data.events.bars(row)
        assert [bar.open, bar.high, bar.low, bar.close, bar.volume] == [
            int(each[0]) for each in (wanted.open, wanted.high, wanted.low, wanted.close, wanted.volume)
        ], row
