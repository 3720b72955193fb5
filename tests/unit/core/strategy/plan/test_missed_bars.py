"""Stops take account of the bars that passed while no step was decided."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest

from core.market.live.source import Page, SourceError
from core.model.orders.rules import OrderGrid
from core.model.proposals import Reason, Side, bar_rows
from core.model.state.machine import SwarmState
from core.model.stops import Distances
from core.strategy.plan.basis import Basis
from core.strategy.plan.missed_bars import MissedBars
from tests.support.market.bad_day import BadDayExchange, true_bar
from tests.support.market.live_bars import MARKET
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.desk import Desk
from tests.support.state.machine import SPEC, batch, committed, encoded, make_state, proposals


@pytest.mark.parametrize(
    ("option", "side", "missed", "reason"),
    [
        ("trailing_stop=0.1", 1, [120, 115], Reason.TRAILING_STOP),
        ("trailing_stop=0.1", 1, [110, 98], Reason.TRAILING_STOP),
        ("trailing_stop=0.1", 1, [98, 110], Reason.OWN),
        ("trailing_stop=0.1", -1, [90], Reason.TRAILING_STOP),
        ("stop_loss=0.1", 1, [89], Reason.STOP_LOSS),
        ("take_profit=0.1", 1, [111], Reason.OWN),
    ],
)
def test_missed_closes_are_replayed_in_order(
    tmp_path: Path, option: str, side: int, missed: list[int], reason: Reason
) -> None:
    desk = Desk(tmp_path, f"Targets({side} * ones, sizes=0.05, rebalance=False, {option})", [100, 100, 100, 100, 105])
    desk.trade(0)
    desk.trader.live.missed = lambda step: {0: [100 * close for close in missed]}
    assert desk.propose(4)["reason"].tolist() == [reason]


def decide(state: SwarmState, step: int, missed: tuple[int, ...] = ()) -> None:
    rows = proposals(step, (0, Side.HOLD, 0, 100), (1, Side.HOLD, 0, 100))
    bars = bar_rows(rows["step"], rows["instrument"], np.full((2, 5), 100))
    decisions = replace(batch(rows), judged_index=state.applied_index, bars=bars, missed=missed)
    assert not state.apply(committed(state.applied_index + 1, encoded(decisions))).problem


def holding_the_first() -> SwarmState:
    state = make_state(replace(SPEC, step_ms=1_000))
    state.portfolio.transfer(0, 10, 0, 100)
    decide(state, 0)
    return state


def test_the_log_keeps_the_extremes_of_missed_closes() -> None:
    state = holding_the_first()
    decide(state, 9, (120, 95, 130, 90))
    tracks = state.tracks.before(10)
    assert (tracks.highs, tracks.lows) == ([120, 0], [95, 0])


@pytest.mark.parametrize(
    ("lots", "is_new", "wide_bar", "expected"),
    [
        (10, False, 1, [95]),
        (-10, False, 2, [100, 105]),
        (10, True, 1, [100, 100, 100]),
        (10, True, 3, [100, 100, 95]),
        (10, False, 4, [100, 100, 100, 95]),
    ],
    ids=["long", "short", "bar of the entry", "open at the start", "still undecided"],
)
def test_a_touch_in_an_unwatched_bar_counts_as_a_missed_close(
    lots: int, is_new: bool, wide_bar: int, expected: list[int]
) -> None:
    state = make_state(replace(SPEC, step_ms=1_000))
    if is_new:
        decide(state, 0)
    state.portfolio.transfer(0, lots, 0, 100)
    if not is_new:
        decide(state, 0)
    state.tracks.set_distances(0, Distances(stop_loss=0.05, within_bar=True))
    bars = Mock(first=0, bar=lambda row, at: (100, 110, 90, 100, 1) if row == wide_bar else (100, 100, 100, 100, 1))
    missed = MissedBars(MARKET, Mock(), bars, state, Mock())
    missed.closes(2, lambda _: True)
    assert missed.closes(4, lambda _: True) == {0: expected}


@pytest.mark.parametrize(
    ("step", "filled_step", "expected"),
    [(4, None, {}), (6, None, {0: [95]}), (6, 4, {0: [100, 100]}), (4, 2, {0: [100, 100, 95]})],
    ids=["watched", "outage", "bar of a late fill", "decided before the booking"],
)
def test_a_running_node_counts_the_missed_lows_after_the_fill(
    step: int, filled_step: int | None, expected: dict[int, list[int]]
) -> None:
    state = make_state(replace(SPEC, step_ms=1_000))
    bars = Mock(first=0, bar=lambda row, at: (100, 100, 90 if row == 4 else 100, 100, 1))
    missed = MissedBars(MARKET, Mock(), bars, state, Mock())
    missed.closes(0, lambda _: True)
    if filled_step is not None:
        decide(state, 3)
        state.late_fills[0] = filled_step
    state.portfolio.transfer(0, 10, 0, 100)
    if filled_step is None:
        decide(state, 3)
    state.tracks.set_distances(0, Distances(stop_loss=0.05, within_bar=True))
    assert missed.closes(step, lambda _: True) == expected


def test_a_restarted_node_finds_no_touch_for_the_dust_of_a_sold_position() -> None:
    state = holding_the_first()
    state.tracks.set_distances(0, Distances(stop_loss=0.05, within_bar=True))
    bars = Mock(first=0, bar=lambda row, at: (100, 100, 90, 100, 1))
    missed = MissedBars(MARKET, Mock(), bars, state, Mock())
    assert missed.closes(1, lambda _: True) == {0: [95]}
    with_dust = replace(Basis.of(state), grids=[OrderGrid(order_lots=1_000)] * 2)
    assert missed.closes(1, lambda _: True, with_dust) == {}


def test_a_gap_beyond_the_feed_is_fetched_and_missing_bars_are_reported() -> None:
    async def main() -> None:
        exchange, events = BadDayExchange("1s", steps_ago=3_000), list[str]()
        feed, bars = exchange.feed()
        missed = MissedBars(exchange.market, feed.source, bars, holding_the_first(), lambda _, t: events.append(t))
        assert missed.closes(2_500, lambda _: True) == {}
        assert "2,499 of the 2,499 bars since its last decision are not available" in events.pop()
        await missed.fetch(2_500)
        assert missed.closes(2_500, lambda _: True) == {0: [true_bar(step, 0)[3] for step in range(1, 2_500)]}
        assert not events

    run_virtually(main())


class WindowedExchange(BadDayExchange):
    """Searches only 100 steps per request, however few bars they hold."""

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
        page = await super().bars(instrument, from_ms, count)
        if count <= 100:
            return page
        searched_ms = from_ms + 100 * self.market.step_ms
        found = [bar for bar in page.bars if bar.opening_ms < searched_ms]
        return Page(found, found[-1].opening_ms + self.market.step_ms if found else searched_ms, searched_ms)


def test_a_quiet_period_longer_than_a_page_hides_no_later_close() -> None:
    async def main() -> None:
        exchange = WindowedExchange("1s", steps_ago=3_000)
        exchange.has_bar = lambda step, instrument: not 100 <= step < 350
        feed, bars = exchange.feed()
        missed = MissedBars(exchange.market, feed.source, bars, holding_the_first(), lambda severity, text: None)
        await missed.fetch(2_500)
        expected = [true_bar(step, 0)[3] for step in range(1, 2_500) if exchange.has_bar(step, 0)]
        assert missed.closes(2_500, lambda _: True) == {0: expected}

    run_virtually(main())


@pytest.mark.parametrize("hangs", [False, True])
def test_unavailable_old_bars_hide_neither_newer_closes_nor_those_of_another_symbol(hangs: bool) -> None:
    class ForgetfulExchange(BadDayExchange):
        async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
            if instrument == 0 and self.market.step_at(from_ms) < 100:
                await asyncio.sleep(3_600 if hangs else 0)
                raise SourceError("too long ago")
            return await super().bars(instrument, from_ms, count)

    async def main() -> None:
        exchange = ForgetfulExchange("1s", steps_ago=3_000)
        feed, bars = exchange.feed()
        state = holding_the_first()
        state.portfolio.transfer(1, 10, 0, 100)
        events: list[str] = []
        missed = MissedBars(exchange.market, feed.source, bars, state, lambda _, text: events.append(text))
        await asyncio.wait_for(missed.fetch(1_100), 11)
        (warning,) = events
        assert exchange.market.traded.symbols[0] in warning
        assert missed.closes(1_100, lambda _: True) == {
            0: [true_bar(step, 0)[3] for step in range(100, 1_100)],
            1: [true_bar(step, 1)[3] for step in range(1, 1_100)],
        }

    run_virtually(main())
