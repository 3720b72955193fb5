"""What a node's trader makes of settings at their edges, and of what fails around it."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.launch.start import check_data
from core.market.events import PanelEvents
from core.market.layout import layout_of
from core.market.load import load_market
from core.model.proposals import Reason
from core.model.spans import INDEX
from core.model.state.portfolio import ClosedTrade
from core.model.toggles import DtwKernel
from core.session.settings import ConfigError, Settings
from core.session.strategy_source import strategy_source
from core.strategy.agents import DIMENSIONS
from core.strategy.memory.file import MemoryFileError
from core.strategy.patterns.library import library_of
from core.strategy.risk import value_at_risk
from core.strategy.trader import Trader
from core.timing.tracer import CycleTimes
from tests.support.market.recordings import panel
from tests.support.state.trader import CASH, DATA, plan_step, state_of, tracer_of_a_cycle, trader_in


@pytest.mark.slow
@pytest.mark.parametrize("patterns", [1, 6, 31])
def test_a_library_smaller_than_the_neighbours_asked_for_is_matched_whole(tmp_path: Path, patterns: int) -> None:
    trader, tracer = trader_in(tmp_path, pattern_count=patterns), tracer_of_a_cycle()
    prices = trader.ingest(0, tracer)
    expected = []
    for kernel in (DtwKernel.TOPK, DtwKernel.BATCH, DtwKernel.AUTO):
        forecast = asyncio.run(trader.match_patterns(prices, kernel, tracer))
        expected.append(forecast.expected_return)
    trader.close()
    np.testing.assert_allclose(expected[0], expected[1], rtol=1e-5, atol=1e-9)
    np.testing.assert_array_equal(expected[1], expected[2])


@pytest.mark.parametrize("kernel", [DtwKernel.BATCH, DtwKernel.TOPK, DtwKernel.NUMBA])
def test_a_large_library_is_matched_in_parts_to_the_same_forecast(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kernel: DtwKernel
) -> None:
    trader, tracer = trader_in(tmp_path, pattern_count=100), tracer_of_a_cycle()
    prices = trader.ingest(0, tracer)
    forecasts = []
    for cells, distances in ((10**9, 0), (1, 10**9), (1, 700), (1, 1)):
        monkeypatch.setattr("core.strategy.patterns.matcher.CELLS_AT_ONCE", cells)
        monkeypatch.setattr("core.strategy.patterns.matcher.DISTANCES_AT_ONCE", distances)
        forecast = asyncio.run(trader.match_patterns(prices, kernel, tracer))
        forecasts.append(forecast.expected_return)
    trader.close()
    for other in forecasts[1:]:
        np.testing.assert_array_equal(forecasts[0], other)


@pytest.mark.slow
def test_messages_are_answered_while_a_large_market_is_matched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def matched(windows: Any, blocks: Any, count: int, band: int) -> np.ndarray:
        time.sleep(0.1)
        return np.ones((len(windows), count), np.float32)

    async def turns_meanwhile() -> int:
        turns, work = 0, asyncio.create_task(trader.match_patterns(prices, DtwKernel.BATCH, tracer))
        while not work.done():
            turns += 1
            await asyncio.sleep(0)
        assert len((await work).deviation) == len(DATA.spec.symbols)
        return turns

    monkeypatch.setattr("core.strategy.patterns.matcher.library_distances_batch", matched)
    monkeypatch.setattr("core.strategy.patterns.matcher.postponed", tuple)
    trader, tracer = trader_in(tmp_path), tracer_of_a_cycle()
    prices = trader.ingest(0, tracer)
    assert asyncio.run(turns_meanwhile()) <= 3, "a small one is matched at once"
    cells = len(trader._patterns.matcher._patterns) * 64 * 13
    monkeypatch.setattr("core.strategy.patterns.matcher.CELLS_AT_ONCE", 5 * cells)
    assert 6 < asyncio.run(turns_meanwhile()) < 12, "a larger one in four parts"
    monkeypatch.setattr("core.strategy.patterns.matcher.CELLS_AT_ONCE", 1)
    assert asyncio.run(turns_meanwhile()) > 50, "one with more patterns than that in a thread"
    trader.close()


@pytest.mark.slow
def test_a_window_longer_than_the_feed_remembers_is_refused_before_anything_starts(tmp_path: Path) -> None:
    path = panel(steps=200).write(tmp_path / "short.csv")
    longest = load_market(path).layout.history_rows
    library_of(Settings(data=str(path), window_steps=longest), load_market(path))
    for settings in (Settings(data=str(path), window_steps=longest + 1), Settings(data=str(path), window_steps=252)):
        with pytest.raises(ValueError, match=f"Set window_steps to {longest} or less"):
            library_of(settings, load_market(path))
        with pytest.raises(
            ConfigError, match=f"--data .*short.csv: the setting window_steps .* the feed keeps {longest}"
        ):
            check_data(settings)


def test_a_new_lap_starts_without_the_headlines_of_the_last(tmp_path: Path) -> None:
    trader, tracer = trader_in(tmp_path), tracer_of_a_cycle()
    steps = DATA.layout.steps_per_lap
    tones = []
    for step in (steps - 1, steps):
        trader.ingest(step, tracer)
        tones.append(trader.read_news(tracer))
    trader.close()
    fresh = trader_in(tmp_path)
    fresh.ingest(steps, tracer)
    fresh_tones = fresh.read_news(tracer)
    fresh.close()
    assert tones[0].any()
    np.testing.assert_array_equal(tones[1], fresh_tones)


def test_a_swarm_that_holds_nothing_yet_wants_no_more_than_its_value_at_risk_allows(tmp_path: Path) -> None:
    # twelve instruments that are one, and wild
    day = 0.08 * np.random.default_rng(5).standard_normal(400)
    close = np.rint(1e6 * np.exp(np.cumsum(day - day.mean()))).astype(np.int64)
    data = replace(
        DATA,
        spec=replace(DATA.spec, instruments=DATA.spec.instruments[:12], order_lots=(), steps_total=400),
        layout=layout_of(400),
        ts_ns=DATA.ts_ns[:400],
        events=PanelEvents(np.repeat(close[:, None], 12, axis=1)),
    )
    state = state_of(12)
    trader = Trader(Settings(), data, state, tmp_path, lambda severity, text: None)
    cut = 0
    for step in range(20):
        rows = asyncio.run(plan_step(trader, step))
        weights = rows["target"] * trader.marks / CASH
        inputs = trader._steps.prices().inputs
        assert value_at_risk(inputs.returns, weights) <= 0.03 * (1 + 1e-9)
        _, sizing = trader.step_facts().intent
        cut += sizing.scale < 1.0
    trader.close()
    assert cut, "the limit never mattered"


def test_a_memory_that_cannot_be_written_is_told_once_and_its_trades_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("core.strategy.memory.lessons.MEMORY_RETRY_S", 0.0)
    said: list[str] = []
    trader = trader_in(tmp_path, said)
    votes, situations = np.zeros((20, 6)), np.zeros((20, DIMENSIONS), np.float32)
    trader._bank.observe(3, situations, votes)
    other = sqlite3.connect(tmp_path / "memory.sqlite", isolation_level=None)
    for outage in (1, 2):
        other.execute("BEGIN IMMEDIATE")
        for number in range(2):
            trade = ClosedTrade(0, 1, 1, 3, 4, 10_000, 10_300, 0, 300, f"o{outage}", f"c{outage}", number)
            trader.remember([trade])
            trader.learn()
        assert len(said) == outage
        assert "memory.sqlite cannot be written: database is locked" in said[-1]
        other.execute("ROLLBACK")
        trader.learn()
        assert trader.memory_digest()[0] == 2 * outage
    other.close()
    trader.close()


def test_a_trader_that_cannot_open_its_memory_leaves_no_thread_polling_the_news(tmp_path: Path) -> None:
    (tmp_path / "memory.sqlite").mkdir()
    before = set(threading.enumerate())
    with pytest.raises(MemoryFileError):
        trader_in(tmp_path, headlines=str(tmp_path / "feed.xml"))
    assert set(threading.enumerate()) <= before


def test_a_memory_that_failed_is_left_alone_for_a_while(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    trader, tries = trader_in(tmp_path), []

    def fails(trades: list[ClosedTrade]) -> None:
        tries.append(len(trades))
        raise MemoryFileError("no room")

    monkeypatch.setattr(trader._bank, "learn", fails)
    for number in range(3):
        trader.remember([ClosedTrade(0, 1, 1, 3, 4, 10_000, 10_300, 0, 300, "o", "c", number)])
        trader.learn()
    assert tries == [1]
    trader._lessons._retry_s = 0.0
    trader.learn()
    assert tries == [1, 3]
    trader.close()


OWN = """\
import numpy as np
from tradetui import Market, Strategy


class Odd(Strategy):
    def signals(self, market):
        if market.step % 2:
            raise ValueError("odd")
        return np.where(np.arange(len(market)) < 10, 1.0, -1.0)
"""


def test_the_users_own_strategy_decides_in_place_of_the_agents_and_peers_judge_with_it(tmp_path: Path) -> None:
    """At a step at which it fails, nothing is ordered; its time is a span of the cycle."""
    file = tmp_path / "odd.py"
    file.write_text(OWN, encoding="utf-8")
    traders = []
    for name in ("leader", "peer"):
        (tmp_path / name).mkdir()
        state = state_of(len(DATA.spec.symbols))
        source = strategy_source(str(file))
        traders.append(Trader(Settings(), DATA, state, tmp_path / name, lambda *_: None, (source,)))
    leader, peer = traders

    async def trade() -> list[tuple[np.ndarray, np.ndarray, CycleTimes]]:
        found = []
        for each in traders:
            await each.start()
        for step in (0, 1):
            tracer = tracer_of_a_cycle()
            proposals = await plan_step(leader, step, tracer=tracer)
            await peer.foresee(step)
            found.append((proposals, peer.judge(step, proposals, time.time_ns()), tracer.finish()[1]))
        return found

    (proposals, opinions, times), (silent, _, _) = asyncio.run(trade())
    for each in traders:
        each.close()
    assert proposals["side"].tolist() == opinions["side"].tolist() == [1] * 10 + [-1] * 10
    assert set(proposals["reason"]) == {Reason.OWN}
    assert not opinions["veto"].any()
    assert not silent["side"].any()
    assert [span.name for span in times.own_spans] == ["odd"]
    assert times.count[INDEX["pattern_matching_dtw"]] == 0
    assert [(each.silent, each.steps) for each in peer.strategies] == [(1, 2)]
