"""`order_notional_max` splits an exit into several orders of one bar, beside a stop order and kept coins.

`tests/support/stops/situation.py` describes the account.
"""

from __future__ import annotations

import asyncio

import pytest

from core.model.records import OrderState
from core.model.trade_changes import UNFILLED
from tests.support.stops.situation import KEPT, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

EXIT_S = 5


def sales(swarm: Situation) -> list[str]:
    return [each for each in swarm.exchange.history() if each.startswith("sell")]


def shown_sales(swarm: Situation) -> list[tuple[float, OrderState]]:
    orders = swarm.rig.swarm.snapshot().orders
    return sorted((each.quantity, each.state) for each in orders if each.side == "sell" and not each.trigger_price)


@pytest.mark.parametrize(("price", "sold"), [(100, (34, 33, 33)), (130, (25, 25, 25, 25))], ids=["near", "far"])
@pytest.mark.ci_cases("bft-far")
def test_an_exit_is_sold_in_slices_that_read_as_filled_orders(stage: Stage, price: int, sold: tuple[int, ...]) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": lambda bar: price if bar >= 4 else at_100(bar)}) as swarm:
            await swarm.enter()
            await swarm.trade()
            await swarm.command("limits", "order_notional_max=4000")
            await swarm.trade(signals=0)
            await until(lambda: not swarm.exchange.owned(), EXIT_S, swarm.rig.summary)
            await swarm.check_books()
            assert sales(swarm) == [f"sell {coins}: filled" for coins in sold]
            assert await swarm.rig.held() == KEPT
            filled = [(coins, OrderState.FILLED) for coins in sorted(sold)]
            await until(lambda: shown_sales(swarm) == filled, EXIT_S, lambda: str(shown_sales(swarm)))
            assert UNFILLED not in [each.kind for each in swarm.rig.swarm.snapshot().results.changes]
            assert swarm.alerts() == []

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_purchase_that_needs_several_slices_is_completed_within_the_bar(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": at_100, "BBB": at_100}) as swarm:
            await swarm.trade(signals=[1, 0], sizes=swarm.size_of(990))
            await swarm.shown_as("resting")
            await swarm.command("limits", "order_notional_max=48000")
            await swarm.trade(signals=[0, 1])
            await until(lambda: not swarm.exchange.owned(), EXIT_S, swarm.rig.summary)
            await until(lambda: swarm.exchange.owned("BBB") >= 450, EXIT_S, swarm.rig.summary)
            assert sales(swarm) == ["sell 330: filled"] * 3
            assert swarm.rig.alerts == []

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("is_new_session", [False, True])
def test_the_rest_is_sold_after_a_crash_with_a_slice_under_way(stage: Stage, is_new_session: bool) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            await swarm.command("limits", "order_notional_max=4000")
            swarm.want(signals=0)
            closing = asyncio.create_task(swarm.rig.close_bar())
            await until(lambda: sales(swarm), 60, "the first slice", every_s=0.001)
            closing.cancel()
            await swarm.account.crash(swarm.rig.swarm)
            assert swarm.exchange.owned() == 66
            await (swarm.start_new_session() if is_new_session else swarm.resume_session())
            await until(lambda: not swarm.exchange.owned(), 30, swarm.rig.summary)
            assert sales(swarm) == [f"sell {coins}: filled" for coins in (34, 33, 33)]
            assert await swarm.rig.held() == KEPT

    asyncio.run(play())
