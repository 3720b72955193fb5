"""A resting stop fires. `tests/support/stops/situation.py` describes the account."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.stops.situation import BOUGHT, FIRED, RESTS, Stage, at_100

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


@pytest.mark.ci_cases("bft")
def test_a_dip_sells_only_with_the_option_and_nothing_is_bought_until_the_signal_has_changed(stage: Stage) -> None:
    def close(bar: int) -> float:
        return 101 if bar in (3, 4) else at_100(bar)

    async def play() -> None:
        async with stage.situation({"AAA": close, "BBB": close}) as swarm:
            await swarm.enter(within_bar=[True, False])
            swarm.exchange.move(94)
            swarm.exchange.move(94, asset="BBB")
            await swarm.alerted("fired")
            await swarm.trade()
            await swarm.stays_flat(BOUGHT, FIRED)
            assert len(swarm.alerts()) == 1
            assert "stop loss" in swarm.alerts()[0]

            await swarm.trade(signals=[0, 1])
            swarm.exchange.position().signal_changed()
            await swarm.buy()
            await swarm.expect(BOUGHT, FIRED, BOUGHT, RESTS)
            await swarm.expect(BOUGHT, asset="BBB")
        assert (await swarm.command("pnl")).count("stop loss at 95") == 1

    asyncio.run(play())
