"""The owner keeps 500 coins beside the swarm's 100, and acts at the exchange. The judge sees every order."""

from __future__ import annotations

import asyncio
import shutil
from collections import Counter

import pytest

from core.orders.gateway.doubts import SETTLE_MS
from core.orders.gateway.placement import Placement
from core.orders.gateway.sending.kept_first import READING_TIMEOUT_S
from core.orders.gateway.stops.policy import OWNER_PAUSE_S
from core.session.store.takeover import read_opening
from tests.support.stops.exchange import AMEND, CANCEL, PLACE
from tests.support.stops.situation import BOUGHT, CANCELLED, FIRED, KEPT, RESTS, SOLD, Situation, Stage, at_100
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

BOOKING_S = 45.0
"""A reconciliation's interval, and the time to confirm its result."""


async def cancel_stop(swarm: Situation) -> None:
    position = swarm.exchange.position()
    position.allow_cancel()
    await swarm.account.request(CANCEL, symbol="AAAUSDT", orderId=position.stop.number)


async def books_hold(swarm: Situation, *, position: float, kept: float) -> None:
    def amounts() -> tuple[float, float]:
        state = swarm.rig.nodes[0]._state
        lot = state.spec.lot_sizes[0]
        return state.portfolio.positions.item(0) * lot, state.kept_lots[0] * lot

    await until(lambda: amounts() == pytest.approx((position, kept)), BOOKING_S, swarm.rig.summary, every_s=0.5)


@pytest.mark.ci_cases("raft-new session-150", "raft-lost disk-150")
@pytest.mark.events_max(55_000, "a gateway with a new journal confirms the balances for several seconds")
@pytest.mark.parametrize("deposit", [0, 150])
@pytest.mark.parametrize("then", ["running", "resumed", "lost disk", "new session"])
def test_a_position_that_was_sold_by_hand_is_not_sold_again(stage: Stage, then: str, deposit: int) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await swarm.enter()
            await swarm.shown_as("resting")
            if then != "running":
                await swarm.account.crash(swarm.rig.swarm)
            await cancel_stop(swarm)
            await swarm.account.trade_by_hand("AAAUSDT", -100)
            if deposit:
                swarm.exchange.inject(f"deposit AAA {deposit}")
            swarm.exchange.move(93)
            if then == "lost disk":
                for folder in swarm.rig.swarm.session.directory.glob("gateway*/"):
                    shutil.rmtree(folder)
            if then == "new session":
                await swarm.start_new_session()
                swarm.sessions.pop(0)  # Only the new one books a transfer.
            elif then != "running":
                await swarm.resume_session()
            await books_hold(swarm, position=0, kept=KEPT + deposit)
            await swarm.trade()
            await swarm.expect(BOUGHT, CANCELLED)

    asyncio.run(play())


@pytest.mark.ci_cases("raft-running")
@pytest.mark.parametrize("then", ["running", "new session"])
def test_coins_that_leave_while_the_stop_rests_are_the_owners(stage: Stage, then: str) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await swarm.enter()
            if then == "new session":
                await swarm.account.crash(swarm.rig.swarm)
            await swarm.account.trade_by_hand("AAAUSDT", -200)
            if then == "new session":
                await swarm.start_new_session()
                swarm.sessions.pop(0)  # Only the new one books the change.
                assert read_opening(swarm.sessions[-1]).kept_lots
            await books_hold(swarm, position=100, kept=KEPT - 200)
            swarm.exchange.move(93)
            await swarm.expect(BOUGHT, FIRED)

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("then", ["running", "new session"])
def test_the_owners_own_stop_stands_in_for_the_cancelled_one(stage: Stage, then: str) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await swarm.enter()
            await cancel_stop(swarm)
            terms = {"side": "SELL", "type": "STOP_LOSS", "quantity": "100", "stopPrice": "90"}
            await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            if then == "new session":
                await swarm.account.crash(swarm.rig.swarm)
                await swarm.start_new_session()
                swarm.sessions.pop(0)  # Only the new one books a transfer.
            await asyncio.sleep(OWNER_PAUSE_S + 5)
            swarm.exchange.move(93)
            await asyncio.sleep(5)
            swarm.exchange.move(89)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(BOUGHT, CANCELLED)

    asyncio.run(play())


@pytest.mark.full
def test_a_stop_that_the_owner_has_reduced_is_joined_by_one_for_the_rest(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await swarm.enter()
            number = swarm.exchange.position().stop.number
            await swarm.account.request("order.amend.keepPriority", symbol="AAAUSDT", orderId=number, newQty="60")
            await swarm.expect(BOUGHT, "stop 40 at 95: rests", within_s=BOOKING_S + SETTLE_MS / 1e3)
            await asyncio.sleep(BOOKING_S)
            swarm.exchange.move(93)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(BOUGHT, "stop 40 at 95: filled")

    asyncio.run(play())


@pytest.mark.ci_cases("raft-100")
@pytest.mark.parametrize("sold", [0, 100])
def test_a_sale_without_a_stop_order_checks_the_balances_first(stage: Stage, sold: int) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=sold > 0) as swarm:
            await swarm.buy(within_bar=False)
            # An open sale is of the owner's own coins, as long as no stop order has been touched.
            terms = {"side": "SELL", "type": "LIMIT", "timeInForce": "GTC", "quantity": "200", "price": "110"}
            await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            if sold:
                await swarm.account.trade_by_hand("AAAUSDT", -sold)
            await swarm.trade(signals=0)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(*([BOUGHT] if sold else [BOUGHT, SOLD]))

    asyncio.run(play())


async def offer(swarm: Situation, coins: int) -> None:
    terms = {"side": "SELL", "type": "LIMIT", "timeInForce": "GTC", "quantity": str(coins), "price": "115"}
    await swarm.account.request(PLACE, symbol="AAAUSDT", newClientOrderId="offer", **terms)


async def start_again(swarm: Situation, how: str) -> None:
    if how == "new session":
        await swarm.start_new_session()
        swarm.sessions.pop(0)  # Only the new one can book a transfer.
    elif how == "resumed":
        await swarm.resume_session()


@pytest.mark.ci_cases("raft-new session-400-False", "raft-running-400-True")
@pytest.mark.parametrize("is_replaced", [False, True])
@pytest.mark.parametrize(
    ("then", "offered"), [("running", 400), ("resumed", 400), ("new session", 400), ("resumed", KEPT)]
)
def test_an_old_sale_of_kept_coins_does_not_stand_in_for_the_stop(
    stage: Stage, then: str, offered: int, is_replaced: bool
) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=is_replaced) as swarm:
            if offered < KEPT:
                await offer(swarm, offered)
            await swarm.enter()
            if offered == KEPT:  # This sale is newer than the position, but its size shows whose coins it offers.
                await offer(swarm, offered)
            else:  # An amendment does not make the sale new.
                await swarm.account.request(AMEND, symbol="AAAUSDT", origClientOrderId="offer", newQty="350")
            await swarm.shown_as("resting")
            if then != "running":
                await swarm.account.crash(swarm.rig.swarm)
            await cancel_stop(swarm)
            if is_replaced:
                terms = {"side": "SELL", "type": "STOP_LOSS", "quantity": "100", "stopPrice": "90"}
                await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            await start_again(swarm, then)
            if not is_replaced:
                await swarm.expect(BOUGHT, CANCELLED, RESTS, within_s=OWNER_PAUSE_S + 10)
            swarm.exchange.move(93)
            await asyncio.sleep(5)
            swarm.exchange.move(89)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(BOUGHT, CANCELLED, *([] if is_replaced else [FIRED]))

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("then", ["running", "resumed", "new session"])
def test_the_owners_stop_stands_in_even_if_it_came_before_the_cancel(stage: Stage, then: str) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await swarm.enter()
            terms = {"side": "SELL", "type": "STOP_LOSS", "quantity": "100", "stopPrice": "90"}
            await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            await swarm.trade()
            if then != "running":
                await swarm.account.crash(swarm.rig.swarm)
            await cancel_stop(swarm)
            await start_again(swarm, then)
            swarm.exchange.move(93)
            await asyncio.sleep(OWNER_PAUSE_S + 5)
            swarm.exchange.move(89)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(BOUGHT, CANCELLED)

    asyncio.run(play())


@pytest.mark.ci_cases("raft-new session-LIMIT")
@pytest.mark.parametrize("kind", ["LIMIT", "STOP_LOSS"])
@pytest.mark.parametrize("then", ["resumed", "new session"])
def test_only_a_stop_of_the_owner_stands_in_for_one_that_has_never_rested(stage: Stage, then: str, kind: str) -> None:
    async def play() -> None:
        no_range = ("--price-range=0",)  # It would hold up each sale below 85.
        async with stage.situation(exchange=no_range, has_transfers=kind == "STOP_LOSS") as swarm:
            await swarm.buy(stop_loss=0.22)  # The price band keeps this stop from resting.
            await swarm.shown_as("watched")
            await swarm.account.crash(swarm.rig.swarm)
            if kind == "LIMIT":
                await offer(swarm, 200)
            else:
                swarm.exchange.move(90)
                terms = {"side": "SELL", "type": kind, "quantity": "100", "stopPrice": "75"}
                await swarm.account.request(PLACE, symbol="AAAUSDT", **terms)
            await start_again(swarm, then)
            swarm.exchange.move(77)
            await asyncio.sleep(5)
            swarm.exchange.move(74)
            await books_hold(swarm, position=0, kept=KEPT)
            await swarm.stays_flat(*([BOUGHT, SOLD] if kind == "LIMIT" else [BOUGHT]))

    asyncio.run(play())


@pytest.mark.full
@pytest.mark.parametrize("then", ["resumed", "new session"])
def test_a_limit_sale_stands_in_for_a_stop_that_was_cancelled_before_a_restart(stage: Stage, then: str) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            await cancel_stop(swarm)
            await offer(swarm, 100)
            await swarm.trade()
            await swarm.account.crash(swarm.rig.swarm)
            await start_again(swarm, then)
            await asyncio.sleep(10)
            await swarm.expect(BOUGHT, CANCELLED)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_the_fill_of_an_old_sale_leaves_the_position_with_its_stop(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(has_transfers=True) as swarm:
            await offer(swarm, 200)
            await swarm.buy(within_bar=False)
            await until(lambda: any("left alone in" in each for each in swarm.rig.swarm.events()), BOOKING_S, every_s=1)
            swarm.exchange.move(116)
            await books_hold(swarm, position=100, kept=KEPT - 200)
            swarm.exchange.move(100)
            await swarm.trade(signals=0)
            await swarm.expect(BOUGHT, SOLD)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_sale_that_awaits_the_balances_delays_no_other_stop(stage: Stage) -> None:
    async def play() -> None:
        never_rest = tuple(f"--inject=max-stops {asset}USDT 0" for asset in ("AAA", "BBB"))
        async with stage.situation({"AAA": at_100, "BBB": at_100}, exchange=never_rest, has_transfers=True) as swarm:
            await swarm.buy()
            await swarm.shown_as("watched")
            await swarm.account.trade_by_hand("AAAUSDT", -10)
            swarm.exchange.move(93)
            await asyncio.sleep(0.5)
            swarm.exchange.move(93, asset="BBB")
            await swarm.expect(BOUGHT, SOLD, asset="BBB")
            await books_hold(swarm, position=0, kept=KEPT)

    asyncio.run(play())


@pytest.mark.ci_cases("raft-3")
@pytest.mark.parametrize("lifetime_s", [3, 60])
def test_a_sale_expires_if_the_balances_do_not_come(stage: Stage, lifetime_s: int) -> None:
    async def wait_for_the_rate_limit(*_: object) -> None:
        await asyncio.sleep(60)

    async def play() -> None:
        async with stage.situation(order_lifetime_s=lifetime_s) as swarm:
            await swarm.buy(within_bar=False)
            swarm.want(signals=0)
            with stage.patch.context() as patch:
                patch.setattr(Placement, "unlisted_sales", wait_for_the_rate_limit)
                await swarm.rig.close_bar()
                state = swarm.rig.nodes[0]._state
                await until(lambda: bool(state.open_decisions), what="the sale", every_s=0.05)
                (sale,) = state.open_decisions
                wait_s = min(lifetime_s, READING_TIMEOUT_S) + 1
                await until(lambda: sale not in state.open_decisions, wait_s, swarm.rig.summary)
                await swarm.expect(BOUGHT)
            await asyncio.sleep(READING_TIMEOUT_S)
            await swarm.trade()
            await swarm.expect(BOUGHT, SOLD)

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_sales_that_are_withheld_at_each_bar_spare_the_rate_limit(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await swarm.enter()
            await cancel_stop(swarm)
            await offer(swarm, 100)
            swarm.want(signals=0)
            swarm.requests.received.clear()
            await swarm.rig.bars(6, wait_s=1)
            await swarm.expect(BOUGHT, CANCELLED)
            requests = Counter(each.method for each in swarm.requests.received)
            assert requests["account.status"] >= 6
            assert requests["openOrders.status"] <= 3, requests

    asyncio.run(play())
