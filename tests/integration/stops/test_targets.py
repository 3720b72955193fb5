"""A target acts within the bar. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from core.orders.gateway.gateway import OrderGateway
from core.strategy.ensemble import Ensemble, Said
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, RESTS, SOLD, Situation, Stage
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


@pytest.mark.ci_cases("bft")
def test_a_target_replaces_the_stop_by_a_sale_and_nothing_is_bought_until_the_signal_has_changed(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            swarm.exchange.move(107)
            await asyncio.sleep(2)
            await swarm.expect(BOUGHT, RESTS)

            swarm.exchange.move(109)
            await swarm.stays_flat(BOUGHT, CANCELLED, SOLD)
            assert any("reached its take profit within the bar" in text for text in swarm.rig.swarm.events())
            assert swarm.alerts() == []

            await swarm.trade(signals=0)
            await swarm.buy()
            await swarm.expect(BOUGHT, CANCELLED, SOLD, BOUGHT, RESTS)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_target_without_a_stop_outlasts_a_change_of_leader(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.buy(stop_loss=None, take_profit=0.08)
            await swarm.expect(BOUGHT)
            swarm.rig.swarm.kill(f"node-{swarm.rig.leader}")
            swarm.exchange.move(109)
            await swarm.expect(BOUGHT, SOLD, within_s=15)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_target_that_was_missed_while_the_swarm_was_down_keeps_the_position_and_its_exits(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            await swarm.trade(stop_loss=None, take_profit=None)
            await swarm.account.crash(swarm.rig.swarm)
            for price in (109, 100):
                swarm.exchange.move(price)
                await asyncio.sleep(1)
            await swarm.rig.close_bar()
            await swarm.resume_session()
            await swarm.trade()
            await swarm.expect(BOUGHT, RESTS)
            assert any("passed its take-profit at 108" in text for text in swarm.rig.swarm.events())

            swarm.exchange.move(109)
            await swarm.expect(BOUGHT, CANCELLED, SOLD)

    asyncio.run(play())


async def touch_and_fall_back(stage: Stage, swarm: Situation) -> None:
    report_touch = OrderGateway.report_touch

    def report_late(*arguments: Any, **options: Any) -> None:
        stage.patch.setattr(OrderGateway, "report_touch", report_touch)
        swarm.exchange.move(100)
        report_touch(*arguments, **options)

    stage.patch.setattr(OrderGateway, "report_touch", report_late)
    swarm.exchange.move(109)
    await swarm.alerted("fallen back from its take-profit", within_s=10)


@pytest.mark.parametrize("then", ["target", "stop", "close", "signal", "takeover"])
@pytest.mark.ci_cases("raft-stop")
def test_a_touch_whose_price_falls_back_sells_nothing_below_the_level(stage: Stage, then: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            await touch_and_fall_back(stage, swarm)
            await swarm.expect(BOUGHT, RESTS)
            await swarm.shown_as("resting")
            if then == "takeover":
                await swarm.account.stop(swarm.rig.swarm)
                await swarm.start_new_session()
                assert "only at that level or better" in " ".join(swarm.account.printed.split())
                await asyncio.sleep(3)
            if then in ("close", "takeover"):
                await swarm.trade()
                await swarm.expect(BOUGHT, RESTS)
            if then == "signal":
                await swarm.trade(signals=0)
            else:
                swarm.exchange.move(94 if then == "stop" else 109)
            orders = (BOUGHT, FIRED) if then == "stop" else (BOUGHT, CANCELLED, SOLD)
            await swarm.expect(*orders, within_s=6)
            await swarm.stays_flat(*orders)

    asyncio.run(play())


@pytest.mark.full
def test_a_watched_stop_acts_while_a_touched_target_waits(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=("--inject", "max-stops AAAUSDT 0")) as swarm:
            await swarm.buy(take_profit=0.08)
            await asyncio.sleep(1)
            await touch_and_fall_back(stage, swarm)
            swarm.exchange.move(94)
            await swarm.stays_flat(BOUGHT, SOLD)

    asyncio.run(play())


@pytest.mark.full
def test_the_rest_of_a_partly_filled_target_gets_its_stop_back(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            with swarm.exchange.thin_book(3_000):
                swarm.exchange.move(108.1)
                await until(lambda: swarm.exchange.owned() < 100, 5, swarm.rig.summary, every_s=0.01)
                swarm.exchange.move(100)
            await asyncio.sleep(8)
            rest = swarm.exchange.owned()
            await swarm.trade()
            assert 0 < rest == swarm.exchange.owned()
            assert swarm.exchange.history()[-1].endswith("at 95: rests")

    asyncio.run(play())


@pytest.mark.full
def test_a_target_at_a_close_leaves_the_stop_order_alone_if_the_price_has_fallen_since(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.want(target_price=99.5)
            ask = Ensemble.ask

            async def ask_slowly(*arguments: Any, **options: Any) -> Said:
                await asyncio.sleep(0.5)  # The gateway gets the new quote meanwhile.
                return await ask(*arguments, **options)

            stage.patch.setattr(Ensemble, "ask", ask_slowly)
            await swarm.rig.close_bar()
            swarm.exchange.move(99.4)
            await swarm.alerted("fallen back from its take-profit", within_s=10)
            await swarm.expect(BOUGHT, RESTS)

    asyncio.run(play())
