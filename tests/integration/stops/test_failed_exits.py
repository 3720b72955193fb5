"""A position that cannot be sold keeps its stop, gets it back, or is reported as lacking one."""

from __future__ import annotations

import asyncio

import pytest

from core.model.protection import StopCause
from tests.support.stops.exchange import CANCEL
from tests.support.stops.situation import BOUGHT, CANCELLED, RESTS, SOLD, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


async def flatten(swarm: Situation) -> None:
    await swarm.rig.swarm.client.close_positions((0,), "a test")


@pytest.mark.ci_cases("raft-flatten", "raft-take-profit")
@pytest.mark.parametrize("exit_by", ["flatten", "take-profit"])
def test_the_stop_returns_while_the_sale_is_refused(stage: Stage, exit_by: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter(take_profit=0.08)
            swarm.exchange.position().allow_cancel()  # The journal does not show a refused sale.
            with swarm.requests.refusing("LIMIT"):
                if exit_by == "flatten":
                    await flatten(swarm)
                else:
                    swarm.exchange.move(109)
                await swarm.expect(BOUGHT, CANCELLED, RESTS, within_s=15)
            await swarm.expect(BOUGHT, CANCELLED, CANCELLED, SOLD, within_s=10)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("stage", ["bft", "ccxt"], indirect=True)
def test_flatten_leaves_the_stop_of_a_symbol_that_the_log_shows_as_halted(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}, step="1s") as swarm:
            swarm.want(signals=1, sizes=swarm.size_of(100))
            await swarm.expect(BOUGHT, RESTS, within_s=30)
            swarm.exchange.inject("halt AAAUSDT")
            await until(lambda: "halted" in str(swarm.alerts()), 60, swarm.rig.summary, every_s=0.5)
            await flatten(swarm)
            await asyncio.sleep(3)
            await swarm.expect(BOUGHT, RESTS)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("stage", ["bft", "ccxt"], indirect=True)
def test_a_stop_that_is_lost_to_a_sudden_halt_is_reported(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.position().allow_cancel()  # The journal does not show a refused sale.
            swarm.requests.before_next(CANCEL, lambda: swarm.exchange.inject("halt AAAUSDT"))
            await flatten(swarm)
            await asyncio.sleep(3)
            await swarm.expect(BOUGHT, CANCELLED)
            await swarm.shown_as("off")
            (check,) = swarm.rig.swarm.snapshot().stop_checks.values()
            assert (check.cause, check.quantity) == (StopCause.NOT_TRADED, 0)
            reasons = {order.reason.removeprefix("-2010 ") for order in swarm.rig.swarm.snapshot().orders}
            assert "Market is closed." in reasons

    asyncio.run(play())
