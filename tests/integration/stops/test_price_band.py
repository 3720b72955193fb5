"""No stop order is given up for one that the exchange would refuse. Its price band has a floor of 0.8 here.

`tests/support/stops/situation.py` describes the account.
"""

from __future__ import annotations

import asyncio

import pytest

from core.exchanges.local.order_book import OrderBook
from core.exchanges.local.stop_orders import match_at_market
from core.model.protection import StopCause
from core.orders.gateway.stops.policy import COUNT_PAUSE_MAX_S
from tests.support.stops.exchange import CANCEL, PLACE, TEST
from tests.support.stops.situation import BOUGHT, CANCELLED, KEPT, RESTS, SOLD, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

RETRY_S = 4
REDUCED = "stop 60 at 95: rests"
SOLD_PART = "sell 40: filled"


def rises_to_130(bar: int) -> float:
    return 130 if bar >= 4 else at_100(bar)


async def sell_down_to(swarm: Situation, coins: float, **changes: object) -> None:
    await swarm.trade(sizes=(coins + 0.02) * 130 / swarm.exchange.equity_at(130), rebalance=True, **changes)
    swarm.want(rebalance=False)


async def sell_40_after_the_rise(swarm: Situation) -> None:
    await swarm.enter()
    await swarm.trade()
    await sell_down_to(swarm, 60)


async def has_cause(swarm: Situation, cause: StopCause) -> None:
    def causes() -> list[StopCause]:
        return [each.cause for each in swarm.rig.swarm.snapshot().stop_checks.values()]

    await until(lambda: causes() == [cause], 5, lambda: swarm.rig.summary(str(causes())), every_s=0.2)


@pytest.mark.ci_cases("ccxt-resumed", "raft-new")
@pytest.mark.parametrize("session", ["resumed", "new"])
def test_a_winning_position_keeps_its_stop_order_through_a_sale_and_a_crash(stage: Stage, session: str) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            await sell_40_after_the_rise(swarm)
            await swarm.expect(BOUGHT, REDUCED, SOLD_PART)
            assert (await swarm.shown_as("resting"))["resting_quantity"] == 60

            await swarm.account.crash(swarm.rig.swarm)
            await (swarm.start_new_session() if session == "new" else swarm.resume_session())
            assert (await swarm.shown_as("resting"))["resting_quantity"] == 60
            swarm.exchange.move(94)
            await swarm.expect(BOUGHT, "stop 60 at 95: filled", SOLD_PART)
            assert await swarm.rig.held() == KEPT

    asyncio.run(play())


@pytest.mark.ci_cases("raft-whole", "ccxt-part")
@pytest.mark.parametrize("sale", ["whole", "part"])
def test_a_far_stop_stays_whole_until_the_sale_can_fill(stage: Stage, sale: str) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            await swarm.enter()
            await swarm.trade()
            await sell_down_to(swarm, 60, signals=int(sale == "part"), limit_prices=131)
            await asyncio.sleep(2)
            await swarm.expect(BOUGHT, RESTS)
            changes = swarm.rig.swarm.snapshot().changes
            assert [(each.word, each.count) for each in changes if each.reason == "far stop"] == [("expired", 1)]

            await sell_down_to(swarm, 60, limit_prices=129.5)
            await swarm.expect(BOUGHT, *((REDUCED, SOLD_PART) if sale == "part" else (CANCELLED, SOLD)))

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_a_far_stop_that_covers_only_a_part_gives_way_only_to_a_sale_that_needs_its_coins(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            await swarm.enter()
            await swarm.trade()
            with swarm.requests.refusing("LIMIT"):
                await sell_down_to(swarm, 30, limit_prices=129.5)  # The strategy's own limit is sent only once.
                await asyncio.sleep(10)
                await swarm.expect(BOUGHT, "stop 30 at 95: rests")
            await sell_down_to(swarm, 79.5)
            await swarm.expect(BOUGHT, "stop 30 at 95: rests", "sell 21: filled")
            await sell_down_to(swarm, 20)
            await swarm.expect(BOUGHT, "stop 20 at 95: rests", "sell 21: filled", "sell 59: filled")

            def resting_on_screen() -> list[float]:
                return [each.quantity for each in swarm.rig.swarm.snapshot().orders if each.state == "accepted"]

            await until(lambda: resting_on_screen() == [20], what="the reduced quantity in the list of orders")

    asyncio.run(play())


@pytest.mark.ci_cases("ccxt")
def test_an_order_stays_if_its_successor_would_be_refused(stage: Stage) -> None:
    stage.move_stops_at_once()

    async def play() -> None:
        async with stage.situation({"AAA": rises_to_130}) as swarm:
            assert "down to 20 % below the current price" in swarm.account.printed
            await swarm.enter()
            await swarm.trade()
            await swarm.trade(stop_loss=0.02)
            await has_cause(swarm, StopCause.PRICE_BAND)
            await asyncio.sleep(5)
            await swarm.expect(BOUGHT, RESTS)
            assert len(swarm.requests.refusals(TEST)) == 1

            await swarm.trade(stop_price=110)
            await swarm.expect(BOUGHT, CANCELLED, "stop 100 at 110: rests", within_s=RETRY_S)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_the_last_accepted_terms_return_at_once_if_the_successor_is_refused_all_the_same(stage: Stage) -> None:
    stage.move_stops_at_once()

    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.position().allow_cancel()  # The journal does not show a refused order.
            swarm.requests.refuse_next("STOP_LOSS")
            await swarm.trade(stop_loss=0.03)
            await swarm.expect(BOUGHT, CANCELLED, RESTS)
            _, cancelled, placed = swarm.exchange.position().orders
            assert placed.placed_s - cancelled.ended_s < 1
            await asyncio.sleep(12)
            await swarm.expect(BOUGHT, CANCELLED, RESTS)
            await has_cause(swarm, StopCause.REFUSED)

    asyncio.run(play())


@pytest.mark.full
def test_a_deep_stop_rests_at_an_exchange_that_exempts_triggers_from_its_band(stage: Stage) -> None:
    async def play() -> None:
        stage.patch.setattr("core.commands.exchange.PRICE_BAND", 1.25)
        async with stage.situation(exchange=("--price-floor=0",)) as swarm:
            await swarm.buy(stop_loss=0.25)
            await swarm.expect(BOUGHT, "stop 100 at 75: rests")

    asyncio.run(play())


@pytest.mark.ci_cases("bft")
def test_no_stop_is_cancelled_for_a_sale_in_a_halt_that_the_swarm_has_not_noticed(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.inject("halt AAAUSDT")
            await swarm.rig.swarm.client.close_positions((0,), "a test")
            await asyncio.sleep(3)
            await swarm.expect(BOUGHT, RESTS)
            assert CANCEL not in [each.method for each in swarm.requests.received]

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("pause", ["max-stops", "throttle"])
def test_a_refused_stop_is_placed_as_soon_as_the_cause_has_ended(stage: Stage, pause: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            owners = {"symbol": "AAAUSDT", "side": "SELL", "type": "STOP_LOSS", "quantity": "1", "stopPrice": "85"}
            if pause == "throttle":
                swarm.requests.refuse_next("STOP_LOSS", then=lambda: swarm.exchange.inject("throttle 45s"))
            else:
                swarm.exchange.inject("max-stops AAAUSDT 1")
                await swarm.account.request(PLACE, **owners, newClientOrderId="mine")
            await swarm.buy()
            await asyncio.sleep(44)
            await swarm.expect(BOUGHT)
            if pause == "max-stops":
                assert any("MAX_NUM_ALGO_ORDERS" in text for text in swarm.alerts()), swarm.rig.summary()
                await swarm.account.request(CANCEL, symbol="AAAUSDT", origClientOrderId="mine")
            within_s = RETRY_S
            if pause == "max-stops":  # No test order shows the end of this cause.
                within_s += COUNT_PAUSE_MAX_S
            elif stage.mode == "ccxt":  # It must reconnect.
                within_s = 15
            await swarm.expect(BOUGHT, RESTS, within_s=within_s)

    asyncio.run(play())


@pytest.mark.ci_cases("raft-resting", "ccxt-watched")
@pytest.mark.parametrize("stop", ["resting", "watched"])
def test_a_fired_stop_is_sold_as_soon_as_the_price_range_allows_it(stage: Stage, stop: str) -> None:
    async def play() -> None:
        exchange = ("--inject=max-stops AAAUSDT 0",) if stop == "watched" else ()
        async with stage.situation(exchange=exchange) as swarm:
            await swarm.buy()
            await swarm.shown_as(stop)
            swarm.exchange.move(83)
            await asyncio.sleep(9)  # Doubling pauses would now have reached 8 s.
            assert swarm.exchange.owned() == 100
            await swarm.alerted("price band")
            swarm.exchange.move(86)
            await until(lambda: swarm.exchange.owned() == 0, 3, swarm.rig.summary, every_s=0.2)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_fired_stop_is_sold_as_soon_as_the_band_has_followed_the_price(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=("--inject=max-stops AAAUSDT 0",)) as swarm:
            await swarm.buy()
            await swarm.shown_as("watched")
            with swarm.requests.refusing("LIMIT"):
                swarm.exchange.move(90)
                await asyncio.sleep(9)  # Doubling pauses would now have reached 8 s.
            await swarm.expect(BOUGHT, SOLD, within_s=3)
            await swarm.alerted("price band")

    asyncio.run(play())


@pytest.mark.ci_cases("ccxt")
def test_a_stop_order_that_is_triggered_but_cannot_trade_has_fired(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            swarm.exchange.position().level_touched()
            stage.patch.setattr(
                "core.exchanges.local.exchange.match_at_market", lambda stop, _: match_at_market(stop, OrderBook())
            )
            swarm.exchange.move(94, 100)
            await swarm.expect(BOUGHT, "stop 100 at 95: filled 0", SOLD)
            await swarm.alerted("fired")

    asyncio.run(play())
