"""A strategy gets the bars that it asks for, with their times, and is told when it reads further back."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from core.market.events import MarketData
from core.market.layout import Layout
from core.market.live.bar_feed import BarFeed
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import HISTORY_ROWS
from core.strategy.api import Market, Strategy
from core.strategy.load import history_of
from core.strategy.user.history import BarHistory, HistoryError, strict_window
from tests.support.market.live_exchange import Exchange, market_now
from tests.support.market.scripted_market import until_complete
from tests.support.state.own_strategy import daily_bars, markets_at, run_strategy, write_strategy


@pytest.fixture(scope="module")
def data(tmp_path_factory: pytest.TempPathFactory) -> MarketData:
    """700 days: step 0 is bar 491, and the default window has 210 bars."""
    return daily_bars(tmp_path_factory.mktemp("data"))


def test_a_declared_history_is_given_with_its_bars_and_times(tmp_path: Path, data: MarketData) -> None:
    body = """
    history = 400
    def signals(self, market):
        assert market.closes.shape == market.bars.low.shape == (1, 400)
        assert (market.bars.close == market.closes).all()
        assert market.times[-1] == market.time
        assert (market.times == np.datetime64("2020-01-01") + market.volumes[0].astype(int)).all()
        return market.volumes[:, -400] / 1000
    """
    strategy, signals = run_strategy(write_strategy(tmp_path, body), markets_at(data, [0, 1, 200]))
    assert (signals, strategy.status.warnings) == ([[0.091], [0.092], [0.291]], ())


def test_a_strategy_gives_no_signals_until_its_history_exists(tmp_path: Path, data: MarketData) -> None:
    file = write_strategy(tmp_path, "history = 493\ndef signals(self, market):\n    return [1]\n")
    strategy, signals = run_strategy(file, markets_at(data, range(3)))
    assert signals == [None, None, [1.0]]
    assert (
        "not called at 2 of 3 steps, because there were fewer bars than its history = 493"
        in strategy.status.warnings[0]
    )


@pytest.mark.parametrize(
    "window",
    ["closes[:, -300:]", "closes[0][-300:-1]", "closes[0, -300]", "bars.high[..., -300:]", "volumes[:, -300:]"],
)
def test_reading_beyond_the_window_fails_with_the_remedy(tmp_path: Path, data: MarketData, window: str) -> None:
    file = write_strategy(tmp_path, f"def signals(self, market):\n    return [np.sign(market.{window}.mean())]\n")
    strategy, signals = run_strategy(file, markets_at(data, [0]))
    assert signals == [None]
    assert strategy.status.fault == (
        "mine.py, line 7: the strategy reads 300 bars back, but is given only 210;"
        " set `history = 300` or more in its class"
    )


def test_a_window_otherwise_behaves_as_a_plain_array() -> None:
    plain = np.arange(12.0).reshape(4, 3)
    window = strict_window(plain)
    assert {type(each) for each in (window + 1, window[:, -3:], window.mean(axis=1), window.T[0])} == {np.ndarray}
    assert {type(each) for each in (window.mean(), window.max(), window[0].std(), window[0, 0])} == {np.float64}
    assert window[-9:].tolist() == window.T[:, -9:].T.tolist() == [row.tolist() for row in window] == plain.tolist()
    assert repr(window) == repr(plain)
    with pytest.raises(HistoryError):
        next(iter(window))[-4:]


def test_views_equal_the_data_whatever_was_read_before(data: MarketData) -> None:
    history = BarHistory(data)
    for row, count in ((9, 10), (300, 250), (301, 20), (699, 500), (40, 5), (699, 700)):
        past = history.at(row)
        assert np.array_equal(past.closes(count), data.closes(row + 1 - count, row + 1))
        assert past.bars(count).volume.tolist() == [list(range(row + 1 - count, row + 1))]
        assert not past.closes(count).flags.writeable


def test_a_live_market_has_the_longest_history_after_a_restart_and_shows_corrected_bars(data: MarketData) -> None:
    market = market_now(HISTORY_ROWS + 100)
    bars = LiveBars(np.full((400, 2, 5), 90))
    feed = BarFeed(market, Exchange(market, frozenset()), bars, lambda _: None, history=HISTORY_ROWS)
    step = feed.newest_closed()

    async def catch_up() -> None:
        running = asyncio.create_task(feed.run())
        assert await until_complete(feed, step, market.closing_ms(step) + 60_000)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(catch_up())
    live = replace(data, spec=market.spec, ts_ns=data.ts_ns[:1], layout=Layout(1 << 50, 148, 252), events=bars)
    history, row, tick = BarHistory(live), bars.first + step, market.spec.tick_sizes[0]
    count = HISTORY_ROWS - 50  # the clock has moved on since `step`
    np.testing.assert_allclose(history.at(row).closes(count)[0] / tick, 100 + np.arange(step + 1 - count, step + 1))
    bars.put(row, 0, (7, 7, 7, 7, 1), agreed=True)
    history.forget_from(row)
    assert history.at(row).closes(count)[0, -1] == pytest.approx(7 * tick)
    assert (np.diff(history.at(row).times(count)) == np.timedelta64(market.step_ms, "ms")).all()


@pytest.mark.parametrize("history", [-1, 2.5, "1y", 10**6])
def test_a_history_that_cannot_be_given_is_refused(history: object) -> None:
    with pytest.raises(ValueError, match="must be a whole number of bars, at most"):
        history_of(type("Mine", (Strategy,), {"history": history}))


def test_a_market_for_tests_has_times() -> None:
    assert Market([[1, 2]], times=["2024-01-01", "2024-01-08"]).times[-1] == np.datetime64("2024-01-08")
    assert np.diff(Market([[1, 2]]).times) == np.timedelta64(1, "D")
