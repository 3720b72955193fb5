"""Bars of a live market: what is kept, what is still to come, and the file that a session keeps of them."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from core.market.feed import Feed
from core.market.live.live_bars import ROWS_KEPT, UNKNOWN_VOLUME, LiveBars
from core.market.live.live_market import LiveMarket, parse_market, parse_step
from core.market.live.market_file import MarketFile, read_closes
from core.market.live.pause import Pause
from core.market.load import load_market
from tests.support.market.live_bars import MARKET, ROWS, START_MS, TRADED, history


def test_a_row_is_whole_once_every_instrument_has_its_bar() -> None:
    bars = LiveBars(history())
    assert bars.is_whole(ROWS - 1)
    assert not bars.is_whole(ROWS)
    bars.put(ROWS, 0, (5, 6, 4, 5, 1))
    assert (bars.lacks(ROWS, 0), bars.lacks(ROWS, 1), bars.is_whole(ROWS)) == (False, True, False)
    with pytest.raises(LookupError, match=f"row {ROWS}"):
        bars.closes(ROWS - 1, ROWS + 1)
    bars.put_empty(ROWS, 1)
    last = 1_000 + 3 * (ROWS - 1)
    assert bars.table(ROWS, ROWS + 1)[0].tolist() == [[5, 6, 4, 5, 1], [last, last, last, last, 0]]
    assert bars.closes(ROWS - 1, ROWS + 1).tolist() == [[1_000 + ROWS - 1, last], [5, last]]


def test_what_was_agreed_on_stays_and_an_old_row_does_not_push_out_a_new_one() -> None:
    bars = LiveBars(history())
    assert bars.put(ROWS, 0, (5, 6, 4, 5, 1))
    assert bars.put(ROWS, 0, (7, 7, 7, 7, 1), agreed=True)
    assert not bars.put(ROWS, 0, (5, 6, 4, 5, 1))
    bars.put(ROWS, 1, (1, 1, 1, 1, 0))
    assert bars.closes(ROWS, ROWS + 1)[0, 0] == 7
    bars.put(ROWS + ROWS_KEPT, 0, (9, 9, 9, 9, 1))
    assert not bars.put(ROWS, 0, (5, 6, 4, 5, 1))
    assert bars.lacks(ROWS, 0)


def test_a_feed_plays_what_has_come_and_reads_again_what_has_changed(tmp_path: Path) -> None:
    MARKET.save(tmp_path, history())
    data = LiveMarket.load(tmp_path, TRADED).data(tmp_path)
    bars = data.events
    assert isinstance(bars, LiveBars)
    for step, close in enumerate((50, 60, 70)):
        for instrument in (0, 1):
            bars.put(ROWS + step, instrument, (close, close, close, close, 1))
    feed = Feed(data)
    step = feed.advance_to(2)
    assert (step.close.tolist(), step.ts_ns, step.last_of_lap) == ([70, 70], (START_MS + 3_000) * 10**6, False)
    assert feed.history[0, -3:].tolist() == [0.5, 0.6, 0.7]
    bars.put(ROWS + 1, 0, (61, 61, 61, 61, 1), agreed=True)
    feed.read_again_from(1)
    feed.advance_to(2)
    assert feed.history[0, -3:].tolist() == [0.5, 0.61, 0.7]


def test_the_market_file_is_read_as_data_and_goes_on_after_a_kill(tmp_path: Path) -> None:
    path = tmp_path / "market.csv"
    file = MarketFile(path, MARKET, history())
    steps = [np.array([[5_000 + at, 5_100, 4_900, 5_050, 10], [7, 8, 6, 7, 20 + at]]) for at in range(3)]
    file.append(steps[0])
    file.append(steps[1])
    file.close()
    whole = path.read_bytes()
    path.write_bytes(whole + b"1800000003000000000,AAA,50.02,51.0")
    again = MarketFile(path, MARKET, history())
    assert again.next_step == 2
    again.append(steps[2])
    again.close()
    assert read_closes(path, MARKET, np.zeros(2)).prices.tolist() == [[50.5, 0.0007]] * 3
    data = load_market(path, reading="jumps=real")
    assert data.spec.symbols == TRADED.symbols
    assert len(data.ts_ns) == ROWS + 3
    assert data.closes(ROWS, ROWS + 3).tolist() == [[50.5] * 3, [0.0007] * 3]


@pytest.mark.parametrize("lines_lost", [1, 2, 3])
def test_half_a_step_is_written_anew(tmp_path: Path, lines_lost: int) -> None:
    path = tmp_path / "market.csv"
    file = MarketFile(path, MARKET, history())
    for _ in range(2):
        file.append(np.full((2, 5), 9))
    file.close()
    lines = path.read_bytes().splitlines(keepends=True)
    path.write_bytes(b"".join(lines[:-lines_lost]))
    again = MarketFile(path, MARKET, history())
    assert again.next_step == (1 if lines_lost < 3 else 0)
    again.close()


def test_what_is_wanted_is_said_where_a_market_or_a_step_is_none() -> None:
    assert parse_market("binance: btcusdt,ETHUSDT,btcusdt").symbols == ("BTCUSDT", "ETHUSDT")
    for text in ("binance", "binance:", ":BTCUSDT", "BTCUSDT,ETHUSDT"):
        with pytest.raises(ValueError, match="such as binance:BTCUSDT"):
            parse_market(text)
    assert parse_step("5m") == 300_000
    for text in ("100ms", "1w", "fast"):
        with pytest.raises(ValueError, match="1"):
            parse_step(text)


def test_a_pause_holds_for_every_process_of_a_session(tmp_path: Path) -> None:
    one, other = Pause(tmp_path / "pause"), Pause(tmp_path / "pause")
    assert other.left_s() == 0.0
    one.begin(30.0)
    assert 29.0 < other.left_s() < 30.1
    other.begin(5.0)
    assert one.left_s() > 29.0


@pytest.mark.parametrize("block_bytes", [1, 1 << 20])
def test_closes_are_read_from_any_step_up_to_a_cut_or_damage(tmp_path, monkeypatch, block_bytes):
    monkeypatch.setattr("core.market.live.market_file._BLOCK_BYTES", block_bytes)
    path = tmp_path / "market.csv"
    file = MarketFile(path, MARKET, history())
    for step in range(40):
        is_known = 5 <= step < 20
        file.append(np.array([[1, 1, 1, 990 + step, 1], [1, 1, 1, step, 1 if is_known else UNKNOWN_VOLUME]]))
    file.close()
    expected = [[(990 + step) / 100, min(step, 19) / 10_000 if step >= 5 else 0.5] for step in range(40)]
    before = np.array([0.0, 0.5])

    stored = read_closes(path, MARKET, before)
    assert (stored.prices.tolist(), stored.unknown_steps.tolist(), stored.is_damaged) == (expected, [0, 20], False)
    assert read_closes(path, MARKET, before, first_step=7).prices.tolist() == expected[7:]
    assert not len(read_closes(path, MARKET, before, first_step=40).prices)
    whole = path.read_bytes()
    path.write_bytes(whole[:-3] + bytes(100))
    assert read_closes(path, MARKET, before).prices.tolist() == expected[:-1]
    path.write_bytes(whole.replace(b"10.28", b"10,28"))
    stored = read_closes(path, MARKET, before)
    assert stored.is_damaged
    assert stored.prices.tolist() == expected[: len(stored.prices)]
