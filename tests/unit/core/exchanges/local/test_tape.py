"""A recording on the exchange's time: bars of any interval from the same trades, empty ones too, lap after lap."""

from __future__ import annotations

import hypothesis.strategies as st
import numpy as np
import pytest
from hypothesis import given

from core.exchanges.local.tape import Bar, Pace, Tape
from core.market.events import MarketData, TickEvents, Trades
from core.market.files.recording import Recording, finish
from core.market.intervals import INTERVALS, length_ms, next_opening_ms, opening_ms, zone_offset_ms
from core.model.market.spec import Instruments
from tests.support.market.tape import NOW, ROWS, panel


def ticks() -> MarketData:
    """Each second trades at 0, 250 and 750 ms, 1, 2 and 3 lots; every tenth second has no trade and is no row."""
    seconds = np.array([second for second in range(250) if second % 10 != 9], dtype=np.int64)
    ts_ns = (seconds[:, None] * 1_000 + np.array([0, 250, 750])).ravel() * 1_000_000 + NOW * 1_000_000
    count = len(ts_ns)
    price = 10_000 + np.arange(count, dtype=np.int64) % 7
    ends = np.arange(3, count + 3, 3, dtype=np.int64)
    trades = Trades(price, np.tile(np.array([1, 2, 3], dtype=np.int64), len(seconds)), ends, ts_ns)
    rows_ns = (seconds + 1) * 1_000_000_000 + NOW * 1_000_000
    labels = {"step_label": "second", "step_text": "1 second"}
    events = TickEvents((trades,))
    units = Instruments(("BTCUSDT",), 0.01, 1.0)
    return finish(
        Recording("ticks", "memory"), symbols=["BTCUSDT"], units=units, ts_ns=rows_ns, events=events, **labels
    )


def test_a_row_is_a_bar_of_its_length_and_its_price_stands_from_its_end_on() -> None:
    tape = Tape(panel(), Pace(first_row=100, start_ms=NOW, bar_ms=1_000))
    assert tape.closes(NOW) == (10_099, 11_099)
    assert tape.closes(NOW + 998) == (10_099, 11_099)
    assert tape.closes(NOW + 999) == (10_100, 11_100)
    bars = tape.bars(1, [NOW - 1_000, NOW, NOW + 1_000, NOW + 2_000])
    assert [(bar.open, bar.high, bar.low, bar.close, bar.volume) for bar in bars] == [
        (close, close, close, close, 1) for close in (11_099, 11_100, 11_101)
    ]


def test_speed_moves_prices_and_not_the_clock() -> None:
    tape = Tape(panel(), Pace(first_row=100, start_ms=NOW, bar_ms=1_000, speed=10.0))
    (bar,) = tape.bars(0, [NOW, NOW + 1_000])
    assert (bar.open, bar.close, bar.count) == (10_100, 10_109, 10)


def test_recorded_trades_keep_their_time_and_a_second_without_one_is_an_empty_bar() -> None:
    tape = Tape(ticks(), Pace(first_row=0, start_ms=NOW))
    found = tape.trades(0, 0, 3)
    assert (found.time_ms - NOW).tolist() == [0, 250, 750]
    bars = tape.bars(0, [NOW + 1_000 * second for second in range(8, 12)])
    assert [bar.volume for bar in bars] == [6, 0, 6]
    assert bars[1] == Bar(*[bars[0].close] * 4)


def test_the_recording_begins_again_at_its_end() -> None:
    tape = Tape(panel(), Pace(first_row=ROWS - 1, start_ms=NOW, bar_ms=1_000))
    bars = tape.bars(0, [NOW, NOW + 1_000, NOW + 2_000])
    assert [bar.close for bar in bars] == [10_000 + ROWS - 1, 10_000]
    assert [bar.first_id for bar in bars] == [ROWS - 1, ROWS]


@pytest.mark.slow
@given(st.lists(st.integers(0, 5_000), max_size=12).map(sorted))
def test_our_trades_are_numbered_among_the_recorded_ones(times: list[int]) -> None:
    tape = Tape(ticks(), Pace(first_row=50, start_ms=NOW))
    own = [tape.record(0, 9_000, 5, False, NOW + time) for time in times]
    first, stop = tape.first_from(0, NOW - 2_000), tape.count(0, NOW + 6_000)
    found = tape.trades(0, first, stop)
    assert found.time_ms.tolist() == sorted(found.time_ms.tolist())
    ours = [first + at for at in np.flatnonzero(found.price == 9_000)]
    assert ours == own
    recorded = tape.trades(0, 0, own[0]) if own else found
    assert 9_000 not in recorded.price
    bars = tape.bars(0, [NOW - 2_000 + 1_000 * second for second in range(9)])
    assert sum(bar.volume for bar in bars) == int(tape.trades(0, first, tape.first_from(0, NOW + 6_000)).lots.sum())


def test_copies_make_a_larger_market_of_the_same_prices() -> None:
    tape = Tape(panel(), Pace(first_row=100, start_ms=NOW, bar_ms=1_000), copies=3)
    assert tape.closes(NOW) == (10_099, 11_099) * 3


@given(st.sampled_from(INTERVALS), st.integers(0, 4_000_000_000_000), st.sampled_from(["0", "-3:30", "+08:00", "14"]))
def test_every_moment_is_in_one_kline(interval: str, time_ms: int, zone: str) -> None:
    offset_ms = zone_offset_ms(zone)
    opening = opening_ms(interval, time_ms, offset_ms)
    after = next_opening_ms(interval, opening, offset_ms)
    assert opening <= time_ms < after
    assert opening_ms(interval, opening, offset_ms) == opening
    assert opening_ms(interval, after - 1, offset_ms) == opening


def test_weeks_begin_on_monday_and_months_on_the_first() -> None:
    assert opening_ms("1w", NOW) == 1_699_833_600_000  # Monday, 13 November 2023
    assert opening_ms("1M", NOW) == 1_698_796_800_000  # 1 November 2023


@pytest.mark.parametrize("text", ["", "5", "1y", "-1s", "1.5s", "1 s"])
def test_what_is_no_length_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="invalid duration"):
        length_ms(text)


@pytest.mark.parametrize("market", [panel(), ticks()])
def test_the_windows_of_all_are_those_of_each(market: MarketData) -> None:
    tape = Tape(market, Pace(first_row=100, start_ms=NOW, bar_ms=1_000))
    tape.record(0, 9_000, 5, True, NOW + 100)
    for span in ((NOW - 50_000, NOW + 3_000), (0, NOW), (NOW + 10, NOW + 20)):
        edges = [[max(span[0], tape.began_ms(at)), span[1]] for at in range(len(market.spec.symbols))]
        assert tape.windows(*span) == [tape.bars(at, edge)[0] for at, edge in enumerate(edges)]


def test_a_start_in_a_later_lap_has_more_history_and_the_same_prices() -> None:
    first = Tape(panel(), Pace(first_row=100, start_ms=NOW, bar_ms=1_000))
    later = Tape(panel(), Pace(first_row=100 + 3 * ROWS, start_ms=NOW, bar_ms=1_000))
    assert later.began_ms(0) == first.began_ms(0) - 3 * ROWS * 1_000
    assert later.closes(NOW + 5_000) == first.closes(NOW + 5_000)
