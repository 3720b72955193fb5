"""A stop meets the swarm's other orders and commands. `tests/support/stops/situation.py` describes the account.

Each function plays one situation. They follow each other in one swarm, because a start costs more than any of them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from unittest import mock

import pytest

from core.exchanges.local.settings import Injection
from core.orders.gateway.order_desk import OrderDesk
from tests.support.stops.exchange import CANCEL, PLACE
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, RESTS, SOLD, Situation, Stage

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

LISTED = "a stop order for 100 at 95 rests"


async def a_sale_waits_for_the_cancel_and_the_rest_gets_a_new_stop(swarm: Situation) -> None:
    await swarm.enter()
    slow_responses = mock.patch.object(swarm.account.venue.server._faults, "injection", Injection(latency_ms=200))
    swarm.want(limit_prices=99.8)  # Otherwise the unfilled part would be sold too.
    with slow_responses, swarm.exchange.thin_book(25 * 100):
        await swarm.resize(60)
    swarm.want(limit_prices=float("nan"))
    await swarm.expect(BOUGHT, CANCELLED, "sell 40: filled 25", "stop 75 at 95: rests")
    stop, sale, _ = swarm.exchange.position().orders[-3:]
    assert sale.placed_s - stop.ended_s >= 0.2, "the sale left before the response to the cancel"


async def fill_during_the_cancel(swarm: Situation, cause: Callable[[], Awaitable[object]]) -> None:
    await swarm.enter()
    swarm.requests.before_next(CANCEL, lambda: swarm.exchange.move(94, 100))
    await cause()
    await swarm.stays_flat(BOUGHT, FIRED)
    assert len(swarm.requests.refusals(CANCEL)) == 1


async def a_fill_during_the_cancel_drops_the_sale(swarm: Situation) -> None:
    await fill_during_the_cancel(swarm, lambda: swarm.resize(60))


async def a_fill_during_the_cancel_drops_the_new_stop(swarm: Situation) -> None:
    await fill_during_the_cancel(swarm, lambda: swarm.trade(stop_loss=0.03))


async def a_fill_during_the_cancel_completes_flatten(swarm: Situation) -> None:
    await fill_during_the_cancel(swarm, lambda: swarm.command("flatten", "--yes"))
    await swarm.command("resume")


async def a_fill_drops_a_purchase_that_is_decided_but_not_sent(swarm: Situation) -> None:
    await swarm.enter()
    execute = OrderDesk.execute
    exchange_loop = asyncio.get_running_loop()

    def execute_after_a_dip(*arguments: object) -> None:
        exchange_loop.call_soon_threadsafe(swarm.exchange.move, 94, 100)
        # The quote must have recovered, or else the price band alone would deny the purchase.
        asyncio.get_running_loop().call_later(0.3, execute, *arguments)

    with mock.patch.object(OrderDesk, "execute", execute_after_a_dip):
        await swarm.resize(119)
    await swarm.stays_flat(BOUGHT, FIRED)


async def a_purchase_that_crosses_the_fill_is_sold_again(swarm: Situation) -> None:
    def dip() -> None:
        swarm.exchange.move(94, 100)
        swarm.exchange.position().signal_changed()  # The judge must allow a purchase that has already left.

    await swarm.enter()
    swarm.requests.before_next("LIMIT", dip)
    await swarm.resize(119)
    await swarm.stays_flat(BOUGHT, FIRED, "buy 19: filled", "sell 19: filled")


async def the_rest_of_a_partial_fill_is_sold_although_the_price_recovers(swarm: Situation) -> None:
    await swarm.enter()
    with swarm.exchange.thin_book(30 * 94):
        swarm.exchange.move(94)
    swarm.exchange.move(100)
    await swarm.stays_flat(BOUGHT, "stop 100 at 95: filled 30", "sell 70: filled")


async def a_stop_that_would_trigger_at_once_sells_the_position(swarm: Situation) -> None:
    def dip_between_two_quotes() -> None:
        swarm.exchange.position().level_touched()
        swarm.exchange.move(94)
        asyncio.get_running_loop().call_soon(swarm.exchange.move, 100)

    swarm.requests.before_next("STOP_LOSS", dip_between_two_quotes)
    await swarm.buy()
    await swarm.stays_flat(BOUGHT, SOLD)
    (refusal,) = swarm.requests.refusals(PLACE)
    assert "would trigger immediately" in refusal


async def kill_cancels_stops_on_request_and_resume_places_them_again(swarm: Situation) -> None:
    await swarm.enter()
    swarm.exchange.position().allow_cancel()
    assert "no stop order rests any more" in await swarm.command("kill", "--cancel-stops")
    await swarm.expect(BOUGHT, CANCELLED)
    swarm.exchange.move(94)
    await swarm.shown_as("off")
    await asyncio.sleep(0.5)
    swarm.exchange.move(100)
    await asyncio.sleep(0.5)
    await swarm.expect(BOUGHT, CANCELLED)
    assert "stops act again" in await swarm.command("resume")
    await swarm.expect(BOUGHT, CANCELLED, RESTS)


async def a_fill_during_a_halt_is_booked(swarm: Situation) -> None:
    await swarm.enter()
    assert LISTED in await swarm.command("kill")
    swarm.exchange.move(94, 100)
    await swarm.check_books()
    await swarm.command("resume")
    await swarm.stays_flat(BOUGHT, FIRED)


async def the_strategy_withdraws_its_stop_and_sets_it_again(swarm: Situation) -> None:
    await swarm.enter()
    swarm.exchange.position().allow_cancel()
    await swarm.trade(within_bar=False)
    await swarm.expect(BOUGHT, CANCELLED)
    await swarm.shown_as("at_close")
    await swarm.trade(within_bar=True)
    await swarm.expect(BOUGHT, CANCELLED, RESTS)


CHAINS = {
    "main": (
        a_sale_waits_for_the_cancel_and_the_rest_gets_a_new_stop,
        a_fill_during_the_cancel_drops_the_sale,
        a_fill_drops_a_purchase_that_is_decided_but_not_sent,
        the_rest_of_a_partial_fill_is_sold_although_the_price_recovers,
        a_stop_that_would_trigger_at_once_sells_the_position,
        kill_cancels_stops_on_request_and_resume_places_them_again,
    ),
    "variants": (
        a_fill_during_the_cancel_drops_the_new_stop,
        a_fill_during_the_cancel_completes_flatten,
        a_purchase_that_crosses_the_fill_is_sold_again,
        kill_cancels_stops_on_request_and_resume_places_them_again,
        a_fill_during_a_halt_is_booked,
        the_strategy_withdraws_its_stop_and_sets_it_again,
    ),
}


@pytest.mark.events_max(60_000, "six situations share one start")
@pytest.mark.ci_cases("bft-main")
@pytest.mark.parametrize("chain", CHAINS)
def test_no_race_sells_twice_or_leaves_a_position_without_its_stop(stage: Stage, chain: str) -> None:
    stage.move_stops_at_once()

    async def play() -> None:
        async with stage.situation() as swarm:
            for situation in CHAINS[chain]:
                await situation(swarm)
                await swarm.start_over()

    asyncio.run(play())
