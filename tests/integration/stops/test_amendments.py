"""A rebalancing never costs a winning position its stop order, which the exchange amends ten times at most.

`tests/support/stops/situation.py` describes the account.
"""

from __future__ import annotations

import asyncio

import pytest

from core.model.orders.exit_pauses import PAUSE_MAX_S
from tests.support.agreement.rig import PATIENCE_S
from tests.support.status import read_status
from tests.support.stops.exchange import AMEND, CANCEL
from tests.support.stops.situation import Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

TEN_TRIMS = (80, 64, 51, 40, 32, 25, 20, 16, 12, 9)
"""The coins left after each sale. Each step is wider than the no-trade band."""
ALERT_S = 7


def triples(bar: int) -> float:
    return at_100(bar) if bar < 4 else 100 * 1.1 ** min(bar - 3, 12)


def rises_to_130(bar: int) -> float:
    return 130 if bar >= 4 else at_100(bar)


def check_protected(swarm: Situation) -> None:
    """Check that the first stop order still rests, and covers the whole position."""
    position = swarm.exchange.position()
    assert position.stop is position.orders[1], swarm.exchange.history()
    assert position.stop.lots == position.owned, swarm.exchange.history()
    assert CANCEL not in [each.method for each in swarm.requests.received]


def size_at_130(swarm: Situation, coins: int) -> float:
    return (coins + 0.02) * 130 / swarm.exchange.equity_at(130)


def exit_alerts(swarm: Situation) -> list[str]:
    return [text for text in swarm.alerts() if text.startswith("the exit from")]


@pytest.mark.ci_cases("raft")
@pytest.mark.events_max(60_000, "the swarm starts three times")
def test_a_position_that_triples_under_the_default_rebalancing_always_has_its_stop_order(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": triples}) as swarm:
            await swarm.enter(rebalance=True)
            for bar in range(4, 16):
                await swarm.trade()
                check_protected(swarm)
                if bar in (8, 12):
                    await swarm.account.crash(swarm.rig.swarm)
                    await (swarm.resume_session() if bar == 8 else swarm.start_new_session())
                    await swarm.shown_as("resting")
            assert triples(bar) > 300
            assert swarm.exchange.owned() < 50

    asyncio.run(play())


@pytest.mark.ci_cases("ccxt")
@pytest.mark.events_max(110_000, "the swarm starts three times, and each alert takes 5 s")
def test_after_the_last_amendment_a_rebalancing_is_withheld_and_an_exit_is_not(stage: Stage) -> None:
    async def is_withheld(swarm: Situation) -> None:
        swarm.rig.alerts.clear()
        await swarm.rig.close_bar()
        await until(lambda: exit_alerts(swarm), ALERT_S + 3, swarm.rig.summary, every_s=0.5)
        await swarm.rig.close_bar()
        await asyncio.sleep(ALERT_S)
        (alert,) = swarm.alerts()
        assert "would cost the stop order" in alert
        assert (await read_status(swarm.rig.swarm.session))["waiting_exits"] == [alert]
        assert len(swarm.requests.refusals(AMEND)) == 1
        await swarm.shown_as("resting")
        check_protected(swarm)

    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            await swarm.enter()
            await swarm.trade()
            for coins in TEN_TRIMS:
                await swarm.trade(sizes=size_at_130(swarm, coins), rebalance=True)
                assert swarm.exchange.owned() == coins
            swarm.want(sizes=size_at_130(swarm, 5))
            for restart in (swarm.resume_session, swarm.start_new_session):
                await swarm.account.crash(swarm.rig.swarm)
                swarm.requests.received.clear()  # The first step of a new session may already try the amendment.
                await restart()
                await is_withheld(swarm)
            await swarm.trade(signals=0)
            assert swarm.exchange.owned() == 0

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("stage", ["bft"], indirect=True)
def test_a_withheld_rebalancing_is_reported_once_costs_no_leader_and_ends_with_a_tighter_stop(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            await swarm.enter()
            await swarm.trade()
            with swarm.requests.refusing(AMEND):
                for coins, wait_s in ((60, 2 * PATIENCE_S), (100, 2), (60, ALERT_S)):
                    swarm.want(sizes=size_at_130(swarm, coins), rebalance=True)
                    await swarm.rig.close_bar()
                    await asyncio.sleep(wait_s)
            check_protected(swarm)
            assert len(exit_alerts(swarm)) == 1
            assert swarm.rig.leader == swarm.rig.first_leader

            swarm.want(stop_price=125)
            await swarm.rig.close_bar()
            await until(lambda: swarm.exchange.owned() == 60, PAUSE_MAX_S + 5, swarm.rig.summary, every_s=0.5)
            await until(lambda: swarm.exchange.history()[-1] == "stop 60 at 125: rests", 5, swarm.rig.summary)

    asyncio.run(play())
