"""A stop on a margin account, where the planner may take an open sale for a short position."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from core.orders.gateway.sending.cancel_first import CancelFirst
from tests.support.stops.situation import BOUGHT, FIRED, Stage

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


def hold_back(gate: CancelFirst, _: object) -> bool:
    gate._canceller.check_queue_after(0.1)
    return True


@pytest.mark.full
@pytest.mark.parametrize("stage", ["bft", "raft"], indirect=True)  # Only these plan while an order is open.
def test_a_sale_that_the_stop_has_overtaken_is_not_bought_back(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(kept=0, exchange=("--account=margin",), existing_holdings="trade") as swarm:
            await swarm.enter()
            swarm.want(signals=0)
            # The sale stays in the gateway's queue until the next step is planned, as it would in a backlog.
            with mock.patch.object(CancelFirst, "holds_back", hold_back):
                await swarm.rig.bars(1, wait_s=1)
                swarm.exchange.move(94, 100)
                await swarm.check_books()
                await swarm.rig.bars(1, wait_s=1)
            await asyncio.sleep(1)
            await swarm.trade()
            await swarm.expect(BOUGHT, FIRED)

    asyncio.run(play())
