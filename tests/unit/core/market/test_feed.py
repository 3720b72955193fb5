"""The feed: laps, jumps, bars against an oracle, and no look-ahead."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import duckdb
import numpy as np
import pytest

from core.market.events import MarketData, PanelEvents
from core.market.feed import Feed, Step
from core.market.load import DATA_DIRECTORY, load_market
from tests.support.market.look_ahead import differences, look_ahead
from tests.support.market.recordings import capture, panel, ticks, write_capture


@pytest.fixture(scope="module")
def recordings(tmp_path_factory: pytest.TempPathFactory) -> dict[str, MarketData]:
    directory = tmp_path_factory.mktemp("recordings")
    captured = write_capture(directory / "mine", {"btcusdt": capture(), "ethusdt": capture(1.0)})
    return {
        "panel": load_market(panel().write(directory / "prices.parquet")),
        "ticks": load_market(ticks().write(directory / "es.parquet")),
        "capture": load_market(captured),
    }


@pytest.fixture(scope="module", params=["panel", "ticks", "capture"])
def data(request: pytest.FixtureRequest, recordings: dict[str, MarketData]) -> MarketData:
    return recordings[request.param]


def test_the_layout_of_the_shipped_panel() -> None:
    data = load_market("us-stocks")
    assert (data.layout.library_rows, data.layout.history_rows) == (3_326, 252)
    feed = Feed(data)
    assert data.layout.steps_per_lap == 8_313 - 3_326 - 252
    step = feed.advance_to(0)
    assert step.ts_ns == data.ts_ns[3_326 + 252]
    assert feed.history.shape == (20, 252)
    assert feed.history.flags.c_contiguous
    np.testing.assert_array_equal(feed.history, data.closes(3_327, 3_579))
    np.testing.assert_array_equal(data.spec.price(step.close), feed.history[:, -1])
    assert feed.windows().shape == (20, 64)
    np.testing.assert_array_equal(feed.windows(), feed.history[:, -64:])


@pytest.mark.slow
def test_a_new_feed_has_only_its_warm_up(data: MarketData) -> None:
    feed = Feed(data)
    first = data.layout.library_rows
    np.testing.assert_array_equal(feed.history, data.closes(first, first + data.layout.history_rows))


@pytest.mark.slow
def test_every_step_of_two_laps(data: MarketData) -> None:
    feed = Feed(data)
    for number in range(2 * data.layout.steps_per_lap):
        step = feed.advance_to(number)
        row = data.layout.first_trading_row + number % data.layout.steps_per_lap
        lap, position = divmod(number, data.layout.steps_per_lap)
        assert (step.number, step.lap) == (number, lap)
        assert step.first_of_lap == (position == 0)
        assert step.last_of_lap == (position == data.layout.steps_per_lap - 1)
        assert step.ts_ns == data.ts_ns[row]
        np.testing.assert_array_equal(feed.history, data.closes(row + 1 - data.layout.history_rows, row + 1))
        np.testing.assert_array_equal(data.spec.price(step.close), feed.history[:, -1])


def test_a_new_lap_carries_nothing_across(data: MarketData) -> None:
    through, fresh = Feed(data), Feed(data)
    for number in range(data.layout.steps_per_lap + 1):
        through.advance_to(number)
    assert differences(through, fresh, data.layout.steps_per_lap) == []
    first_lap = Feed(data)
    first_lap.advance_to(0)
    np.testing.assert_array_equal(first_lap.history, through.history)


def test_a_jump_drains_what_single_steps_drain(data: MarketData) -> None:
    one_by_one, at_once = Feed(data), Feed(data)
    for number in range(25):
        one_by_one.advance_to(number)
    assert differences(one_by_one, at_once, 24) == []


def test_a_jump_past_the_whole_history(tmp_path: Path) -> None:
    data = load_market(panel(steps=600).write(tmp_path / "long.csv"))
    assert data.layout.history_rows == 180
    near, far = Feed(data), Feed(data)
    last = data.layout.steps_per_lap - 1
    for number in range(last + 1):
        near.advance_to(number)
    assert differences(near, far, last) == []
    assert differences(near, far, 3) == []


def test_steps_cannot_be_changed_by_who_reads_them(data: MarketData) -> None:
    feed, other = Feed(data), Feed(data)
    step = feed.advance_to(0)
    with pytest.raises(ValueError, match="read-only"):
        step.close[0] = 1
    feed.history[:] = 0.0
    feed.windows()[:] = 0.0
    assert differences(feed, other, 0) == []


def test_a_bad_argument_is_named(data: MarketData) -> None:
    feed = Feed(data)
    with pytest.raises(ValueError, match="step -1 is negative"):
        feed.advance_to(-1)
    with pytest.raises(ValueError, match=f"window of {data.layout.history_rows + 1} steps"):
        feed.windows(data.layout.history_rows + 1)


@pytest.mark.slow
def test_every_tick_is_in_the_bars() -> None:
    """All 34,171 one-second bars of the futures, and those that the feed shows, against DuckDB."""
    data = load_market("futures-ticks")
    path = DATA_DIRECTORY / "futures_ticks.parquet"
    query = f"""
        WITH ticks AS (SELECT *, file_row_number AS n FROM read_parquet('{path}', file_row_number = true))
        SELECT (ts_ns // 1000000000 + 1) * 1000000000 AS ts_ns, arg_min(price, n) AS open, max(price) AS high,
               min(price) AS low, arg_max(price, n) AS close, CAST(sum(quantity) AS BIGINT) AS volume
        FROM ticks GROUP BY 1 ORDER BY 1"""
    oracle = duckdb.sql(query).fetchnumpy()
    np.testing.assert_array_equal(data.ts_ns, oracle["ts_ns"])
    np.testing.assert_array_equal(data.closes(0, data.spec.steps_total)[0], oracle["close"])
    feed = Feed(data)
    for number in range(data.layout.steps_per_lap):
        row = data.layout.row_of(number)
        bars = data.events.bars(row)
        assert feed.advance_to(number).close[0] == bars.close[0]
        prices = (bars.open[0] / 4, bars.high[0] / 4, bars.low[0] / 4, bars.close[0] / 4)
        assert prices == tuple(oracle[name][row] for name in ("open", "high", "low", "close"))
        assert bars.volume[0] == oracle["volume"][row]


def test_a_second_without_a_trade_keeps_the_close(recordings: dict[str, MarketData]) -> None:
    data = recordings["capture"]
    feed = Feed(data)
    quiet = 0
    for number in range(1, data.layout.steps_per_lap):
        before = feed.advance_to(number - 1).close
        bars = data.events.bars(data.layout.row_of(number))
        if bars.volume[0] == 0:
            quiet += 1
            assert (bars.open == before).all()
            assert (bars.high == bars.low).all()
            assert (feed.advance_to(number).close == before).all()
    assert quiet > 5


# No look-ahead: whatever comes after a row is replaced by something else; nothing up to that row may change.


class OneRowAhead(Feed):
    """The mutation: books and closes drained one row too far."""

    def _drain(self, row: int) -> None:
        super()._drain(row + 1)


class BarOfTheNextRow(Feed):
    """Another: only the bar is read too late, history is honest."""

    def advance_to(self, step: int) -> Step:
        found = super().advance_to(step)
        return replace(found, close=self._data.events.bars(self._row + 1).close)


@pytest.mark.parametrize("number", [0, 1, 13, 25])
def test_the_feed_never_looks_ahead(data: MarketData, number: int) -> None:
    assert look_ahead(Feed, data, number) == []


def test_the_look_ahead_test_sees_an_off_by_one(data: MarketData) -> None:
    assert "history" in look_ahead(OneRowAhead, data, 12)
    assert look_ahead(BarOfTheNextRow, data, 12) == ["step.close"]
    if data.spec.has_depth:
        assert "book 0" in look_ahead(OneRowAhead, data, 12)


def test_the_feed_shows_nothing_of_the_library(data: MarketData) -> None:
    """The warm-up starts after the library's last row: the live part shares no close with it."""
    feed = Feed(data)
    first = data.layout.library_rows
    assert data.layout.history_rows + data.layout.steps_per_lap == data.spec.steps_total - first
    if isinstance(data.events, PanelEvents):
        library_spoilt = PanelEvents(data.events.close.copy())
        library_spoilt.close[:first] = 1
        other = Feed(replace(data, events=library_spoilt))
        np.testing.assert_array_equal(feed.history, other.history)
