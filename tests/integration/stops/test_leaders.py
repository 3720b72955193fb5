"""Followers replace a leader that withholds a stop or a sale, and keep one whose stops need nothing."""

from __future__ import annotations

import asyncio

import pytest

from core.model.messages import OrderKind
from core.node.watch.debts import Lapse
from tests.support.faulty_leader.withholding import withhold
from tests.support.stops.situation import BOUGHT, CANCELLED, PROMPT_S, RESTS, SOLD, Stage, at_100
from tests.support.tiers import sized

pytestmark = [pytest.mark.virtual, pytest.mark.slow, pytest.mark.parametrize("stage", ["bft"], indirect=True)]

BOUND_S = 15
"""The bound of docs/internals/consensus.md."""


@pytest.mark.ci_cases("signature-bft")
@pytest.mark.parametrize("withheld", ["signature", "committed order"])
def test_a_leader_that_withholds_a_due_stop_is_replaced(stage: Stage, withheld: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            rig = swarm.rig
            kind = OrderKind.STOP_ORDERS if withheld == "signature" else OrderKind.EXECUTE
            swarm.requests.before_next("LIMIT", lambda: withhold(stage.patch, rig.first_leader, kind))
            swarm.want(signals=1)
            await rig.close_bar()
            await swarm.expect(BOUGHT, RESTS, within_s=BOUND_S + PROMPT_S)
            assert rig.leader != rig.first_leader
            if withheld == "signature":
                await rig.swarm.told(Lapse.STOPS.value)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("kind", [OrderKind.EXIT_PRICES, OrderKind.EXECUTE], ids=["price", "committed order"])
def test_a_resting_stop_does_not_excuse_a_leader_that_withholds_flatten(stage: Stage, kind: OrderKind) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            withhold(stage.patch, swarm.rig.first_leader, kind)
            await swarm.rig.swarm.client.close_positions((0,), "a test")
            await swarm.expect(BOUGHT, CANCELLED, SOLD, within_s=BOUND_S + PROMPT_S)
            assert swarm.rig.leader != swarm.rig.first_leader

    asyncio.run(play())


@pytest.mark.full
def test_a_leader_whose_stops_rest_or_are_watched_for_a_week_keeps_its_office(stage: Stage) -> None:
    """The machine leaps over most of each day. Timers run for longer than the bound on one day, or on all of them."""
    closes = {"AAA": at_100, "BBB": at_100}

    async def play() -> None:
        async with stage.situation(closes, exchange=("--inject=max-stops BBBUSDT 0",)) as swarm:
            await swarm.enter()
            for day in range(7):
                if day < sized(1, full=7):
                    await asyncio.sleep(BOUND_S + 5)
                await swarm.trade()
                assert swarm.rig.leader == swarm.rig.first_leader, swarm.rig.summary()
            await swarm.expect(BOUGHT, RESTS)
            await swarm.shown_as("watched", "BBB")
            assert not [text for text in swarm.rig.swarm.events() if any(each.value in text for each in Lapse)]
            assert swarm.rig.alerts == []

    asyncio.run(play())
