"""A swarm trades at a slow venue: no order expires in our own queue, and the time to the fill is true."""

from __future__ import annotations

import asyncio
import time
from statistics import mean

import pytest

from core.commands.launch.run import promptness_lines
from core.exchanges.local.events import OrderAccepted
from core.model.spans import INDEX
from core.model.state.signed_changes import TradingState
from core.observe.analysis.promptness import summarise_fills, summarise_pace
from core.session.registry.stranded import stop_swarm
from tests.support.market.in_turn import SYMBOLS, flat_market
from tests.support.processes.books import check_books
from tests.support.processes.swarm import running
from tests.support.tiers import sized
from tests.support.venue.exchange_session import running_exchange
from tests.support.venue.fill_record import venue_events, venue_fill_times_ms
from tests.support.virtual.network import DELAYS_S
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class Own(Strategy):
    def signals(self, market):
        sizes = np.full(len(market), 0.005)
        {}
        return Targets(np.ones(len(market)), sizes=sizes)
"""


def strategy(folder, statement="pass"):
    path = folder / "own.py"
    path.write_text(STRATEGY.format(statement), encoding="utf-8")
    return str(path)


def trade(folder, cycles, **settings):
    async def work():
        async with virtual_swarm(folder, cycles=cycles, **settings) as swarm:
            await until(lambda: len(swarm.client.cycles) == cycles, 120, "all cycles")
            await swarm.rest()
            return swarm

    swarm = asyncio.run(work())
    check_books(swarm.session)
    return swarm


def assert_times_are_the_venues(swarm, delay_ms):
    """Check each order against the venue's record, plus the response's injected delay and its way to the gateway."""
    for cycle in swarm.client.cycles:
        theirs_ms = sorted(venue_fill_times_ms(swarm.session, [cycle]))
        for own_ms, venue_ms in zip(sorted(cycle.order_times.filled_ms), theirs_ms, strict=True):
            assert 0 < own_ms - venue_ms - delay_ms < 1e3 * max(DELAYS_S) + 2


@pytest.mark.parametrize(("keys", "delay_ms"), [("-c,-p", 20), ("-c,p", 100), ("c,-p", 300), ("c,p", 300)])
@pytest.mark.ci_cases("c,p-300")
def test_no_order_expires_and_the_time_to_the_fill_is_the_venues(tmp_path, keys, delay_ms):
    swarm = trade(tmp_path, 5, toggles=f"optimised,{keys}", venue_latency_ms=delay_ms)
    cycles = list(swarm.client.cycles)
    fills = summarise_fills(cycles)
    assert fills.lost == 0
    assert fills.orders == swarm.snapshot().orders_sent_total
    assert_times_are_the_venues(swarm, delay_ms)
    waited_ms = sum(cycle.inclusive_ms[INDEX["order_backpressure"]] for cycle in cycles)
    if cycles[0].toggles.async_confirmation:
        assert waited_ms > 0.8 * sum(cycle.wall_ms for cycle in cycles)
    else:
        assert waited_ms == 0


@pytest.mark.events_max(50_000, "it compares swarms at a slow venue")
def test_asynchronous_confirmation_overlaps_deciding_with_sending_without_delaying_fills(tmp_path):
    slow = {"venue_latency_ms": 30, "link": "delay=20ms"}
    cycles = sized(7, full=12)
    off = list(trade(tmp_path / "off", cycles, toggles="b,m=raft", **slow).client.cycles)
    on = list(trade(tmp_path / "on", cycles, toggles="b,m=raft,c", **slow).client.cycles)
    assert mean(cycle.wall_ms for cycle in on) < 0.7 * mean(cycle.wall_ms for cycle in off)
    assert summarise_fills(on).mean_ms < summarise_fills(off).mean_ms


def test_the_way_back_to_the_leader_is_not_part_of_the_time_to_the_fill(tmp_path):
    swarm = trade(tmp_path, 8, toggles="optimised", link="delay=40ms")
    assert_times_are_the_venues(swarm, 0)


def forty_entries(folder, toggles):
    """Return the settings for a first cycle whose orders take 12 s one at a time, and live for 8.4 s."""
    return {"toggles": toggles, "data": str(flat_market(folder)), "strategy": strategy(folder), "venue_latency_ms": 300}


def test_a_cycle_with_too_many_orders_sends_several_at_once_and_says_so(tmp_path):
    swarm = trade(tmp_path, 1, **forty_entries(tmp_path, "b,c"))
    assert len(swarm.client.cycles[0].order_times.filled_ms) == 40
    assert any("2 orders at once although parallel orders (p) are off" in text for text in swarm.events())


def test_expired_orders_count_with_their_lifetime(tmp_path):
    swarm = trade(tmp_path, 1, orders_in_flight=1, **forty_entries(tmp_path, "b,c"))
    fills = summarise_fills(swarm.client.cycles)
    arrived = sum(isinstance(event, OrderAccepted) for event in venue_events(swarm.session))
    assert fills.orders == 40
    assert fills.expired == 40 - arrived > 10
    assert min(swarm.client.cycles[0].order_times.expired_ms) >= 8_400


DOUBLING = "sizes = sizes * 2.0 ** market.step"
REVERSING = "return Targets(np.full(len(market), 1.0 if market.step % 2 else -1.0), sizes=sizes)"


@pytest.mark.parametrize(("action", "statement"), [("halt", DOUBLING), ("flatten", DOUBLING), ("reduce", REVERSING)])
@pytest.mark.ci_cases("halt-sizes = sizes * 2.0 ** market.step")
def test_an_operator_does_not_wait_for_queued_entries(tmp_path, action, statement):
    settings = {"data": str(flat_market(tmp_path)), "strategy": strategy(tmp_path, statement), "venue_latency_ms": 150}

    async def work():
        async with virtual_swarm(tmp_path, toggles="b,c", account="margin", **settings) as swarm:
            await until(lambda: swarm.snapshot().orders_filled_total > 42, what="the second cycle's first fills")
            pressed_ms = time.time() * 1e3
            if action == "halt":
                await swarm.client.change_trading(TradingState.HALTED, "test")
            elif action == "reduce":
                await swarm.client.change_trading(TradingState.REDUCING, "test")
                await swarm.cycles(1, timeout_s=2)
            else:
                await swarm.client.close_positions((0,), "test")
                await until(lambda: not swarm.snapshot().positions[0].quantity, 2, "the position is closed")
            await swarm.rest()
            return swarm, pressed_ms

    swarm, pressed_ms = asyncio.run(work())
    orders = [event for event in venue_events(swarm.session) if isinstance(event, OrderAccepted)]
    assert sum(order.step == 1 and order.time_ms > pressed_ms for order in orders) <= 1
    assert sum(each.count for each in swarm.snapshot().changes if each.reason == "not delivered") > 20
    assert summarise_fills(swarm.client.cycles).lost == 0, "an operator's decision is no delay"


@pytest.mark.events_max(70_000, "a backlog must build up at a slow venue")
def test_on_a_live_market_exits_overtake_entries_and_further_entries_are_held(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    # Only the last instrument is ever sold. The others want more at every bar, and need three bars to get it.
    growing = strategy(
        tmp_path, "sizes = sizes * 0.05 * 1.3**market.step; sizes[-1] = 0.01 * (not market.positions[-1])"
    )

    async def work():
        async with running_exchange(tmp_path / "exchange", "--data", str(flat_market(tmp_path))) as (_, address):
            market = {"market": "binance:" + ",".join(SYMBOLS[:12]), "market_address": f"http://{address}"}
            settings = {"strategy": growing, "venue_latency_ms": 250, "step": "1s", **market}
            async with virtual_swarm(tmp_path, toggles="b,c,m=raft", **settings) as swarm:
                await swarm.cycles(12)
                cycles = list(swarm.client.cycles)
                await swarm.rest()
                return swarm, cycles

    swarm, cycles = asyncio.run(work())
    assert summarise_fills(cycles).lost == 0
    assert [cycle.step for cycle in cycles] == list(range(cycles[0].step, cycles[-1].step + 1)), "no bar was missed"
    assert any(each.reason == "backlog" for each in swarm.snapshot().changes)
    assert all(min(cycle.order_times.all_ms) >= cycle.bars_ms + 250 for cycle in cycles if cycle.orders_sent)
    book = check_books(swarm.session)
    closes_ms = {cycle.step: cycle.market_ns / 1e6 for cycle in cycles}
    exits = [event for event in venue_events(swarm.session) if isinstance(event, OrderAccepted) and event.side < 0]
    steps = [book.decisions[each.client_order_id].step for each in exits]
    delays_ms = [each.time_ms - closes_ms[step] for each, step in zip(exits, steps, strict=True) if step in closes_ms]
    assert delays_ms
    assert max(delays_ms) < 600, "an exit waits only for the order in flight, and for its own instrument's"


def test_a_stop_waits_for_the_fills_of_the_last_cycle(tmp_path):
    async def work():
        async with virtual_swarm(tmp_path, toggles="optimised", venue_latency_ms=200) as swarm:
            await swarm.cycles(3)
            await stop_swarm(swarm.session)
            await until(lambda: not running(swarm.pids()), what="all processes end")
            return list(swarm.client.cycles)

    assert summarise_fills(asyncio.run(work())).waiting == 0


def test_lateness_adds_up_while_the_pace_cannot_be_kept(tmp_path):
    cycles = list(trade(tmp_path, 6, toggles="b,m=raft", pace="10/s", venue_latency_ms=100).client.cycles)
    pace = summarise_pace(cycles)
    elapsed_ms = (cycles[-1].started_ns - cycles[0].started_ns) / 1e6
    assert pace.steps_per_s < 2
    assert pace.late_last_ms == pytest.approx(elapsed_ms - 500, abs=5)


@pytest.mark.full  # CI trades with shorter latencies.
def test_the_gateway_connects_and_trades_with_the_longest_injected_latency(tmp_path):
    market = {"data": str(flat_market(tmp_path)), "strategy": strategy(tmp_path)}
    market |= sized({"election_timeout_ms": 1_500}, full={})  # Heartbeats are most of the work during this wait.
    swarm = trade(tmp_path, 1, toggles="optimised", venue_latency_ms=10_000, **market)
    # The other orders expire while they wait for the first responses.
    assert swarm.snapshot().orders_filled_total == swarm.session.settings().orders_in_flight


def test_the_summary_says_what_to_do_about_expired_orders(tmp_path):
    market = {"data": str(flat_market(tmp_path)), "strategy": strategy(tmp_path)}
    swarm = trade(tmp_path, 1, toggles="optimised,-c,-p", venue_latency_ms=200, order_lifetime_s=3, **market)
    lines = promptness_lines(list(swarm.client.cycles), swarm.session.settings())
    assert "raise order_lifetime_s" in lines[-1]
