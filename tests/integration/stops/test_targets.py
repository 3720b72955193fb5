"""A target acts within the bar. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.stops.situation import BOUGHT, CANCELLED, RESTS, SOLD, Stage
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
def test_a_target_that_was_reached_while_the_swarm_was_down_closes_the_position(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            await swarm.trade()
            await swarm.account.crash(swarm.rig.swarm)
            for price in (109, 100):
                swarm.exchange.move(price)
                await asyncio.sleep(1)
            await swarm.rig.close_bar()
            await swarm.resume_session()
            await until(lambda: not swarm.exchange.owned(), 30, swarm.rig.summary)
            await swarm.stays_flat(BOUGHT, CANCELLED, SOLD)

    asyncio.run(play())
