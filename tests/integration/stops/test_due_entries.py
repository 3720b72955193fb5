"""A bar's entry is carried out within that bar, and no leader can make more of it."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from core.model.messages import OrderKind
from core.model.node_status import ExitObstacle
from core.model.state.due_order import DueOrder
from core.model.state.order_messages import OrdersPriced, PriceOrders
from tests.support.agreement.rig import CASH, PATIENCE_S, steady, trading
from tests.support.faulty_leader.withholding import withhold
from tests.support.stops.situation import BOUGHT, RESTS, Situation, Stage
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

MISSED = "buy 100: filled 0"
TENTHS = ("--balance=USDT=5000", "--inject=deposit USDT 95000", "--inject=lot AAAUSDT 0.1")


async def miss_entry(swarm: Situation, price: float) -> None:
    """Decide a purchase of 100 coins at 100, and move the price just before its order arrives."""
    swarm.requests.before_next("LIMIT", lambda: swarm.exchange.move(price))
    swarm.want(signals=1, sizes=swarm.size_of(100))
    await swarm.rig.close_bar()
    await swarm.expect(MISSED)


@pytest.mark.ci_cases("raft")
def test_an_entry_waits_for_its_price_through_a_restart(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await miss_entry(swarm, 101.2)
            await asyncio.sleep(1)
            await swarm.account.stop(swarm.rig.swarm)
            await swarm.resume_session()
            await swarm.expect(MISSED)
            swarm.exchange.move(100.8)
            await until(lambda: len(swarm.exchange.history()) == 3, 10, swarm.rig.summary)
            assert swarm.exchange.history()[:2] == [MISSED, BOUGHT]
            assert swarm.rig.all_orders()[1].price_ticks == 10_100

    asyncio.run(play())


async def buy_in_part(swarm: Situation, value: float) -> None:
    """Fill only `value` of a purchase of 100 coins, and move the price beyond the band."""
    with swarm.exchange.thin_book(value):
        swarm.want(signals=1, sizes=swarm.size_of(100), stop_loss=None, within_bar=False)
        await swarm.rig.close_bar()
        await until(swarm.exchange.owned, what="the first fill", every_s=0.01)
    swarm.exchange.move(102)


@pytest.mark.full
@pytest.mark.parametrize("capital", [{}, {"capital": 50_000}], ids=["whole account", "capital"])
def test_a_sale_by_hand_ends_an_entry(stage: Stage, capital: dict) -> None:
    async def play() -> None:
        async with stage.situation(kept=0, has_transfers=True, **capital) as swarm:
            await buy_in_part(swarm, 3_001)
            await asyncio.sleep(1)
            await swarm.account.trade_by_hand("AAAUSDT", -25)
            swarm.exchange.move(100)
            await asyncio.sleep(45)
            assert await swarm.rig.held() == 5
            if capital:  # The books then lack the rest of the account's cash.
                stage.patch.setattr(swarm, "check_books", AsyncMock())

    asyncio.run(play())


@pytest.mark.ci_cases("raft")
def test_a_small_remainder_is_left_alone_at_the_next_close_too(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation(exchange=TENTHS) as swarm:
            await buy_in_part(swarm, 9_952)
            swarm.exchange.move(100)
            await swarm.trade()
            await swarm.expect("buy 100: filled 99.5")

    asyncio.run(play())


@pytest.mark.full
def test_reduce_ends_an_entry_for_good(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            await miss_entry(swarm, 102)
            await swarm.command("reduce")
            await swarm.command("resume")
            swarm.exchange.move(100)
            await asyncio.sleep(8)
            await swarm.expect(MISSED)

    asyncio.run(play())


@pytest.mark.full
def test_an_entry_goes_out_when_a_halt_ends(stage: Stage) -> None:
    async def play() -> None:
        async with stage.situation() as swarm:
            swarm.requests.before_next("LIMIT", lambda: swarm.exchange.inject("halt AAAUSDT"))
            swarm.want(signals=1, sizes=swarm.size_of(100))
            await swarm.rig.close_bar()
            await asyncio.sleep(3)
            swarm.exchange.inject("resume AAAUSDT")
            await until(lambda: swarm.exchange.owned() == 100, 70, swarm.rig.summary)

    asyncio.run(play())


@pytest.mark.parametrize("kind", [OrderKind.EXIT_PRICES, OrderKind.EXECUTE], ids=["price", "send"])
@pytest.mark.ci_cases("price")
def test_a_leader_that_withholds_a_repetition_is_replaced(tmp_path, monkeypatch, kind: OrderKind) -> None:
    async def play() -> None:
        async with Stage(tmp_path, monkeypatch, "bft").situation() as swarm:
            await miss_entry(swarm, 102)
            withhold(monkeypatch, swarm.rig.leader, kind)
            swarm.exchange.move(99.99)
            await until(lambda: swarm.exchange.owned(), 2 * PATIENCE_S, swarm.rig.summary)
            await swarm.expect(MISSED, BOUGHT, RESTS)
            assert swarm.rig.leader != swarm.rig.first_leader

    asyncio.run(play())


def test_a_leader_gets_no_repetition_that_is_too_large_too_dear_or_too_late(tmp_path, monkeypatch) -> None:
    async def play() -> None:
        async with Stage(tmp_path, monkeypatch, "bft").situation() as swarm:
            await miss_entry(swarm, 102)
            leader = swarm.rig.nodes[swarm.rig.leader]
            responses = []
            monkeypatch.setattr(leader._leader, "exits_priced", responses.append)
            await until(lambda: not leader._state.open_decisions, what="the end of the first order")
            (due,) = leader._state.due_orders()

            async def request(order: DueOrder) -> OrdersPriced:
                leader._orders.request_exits(PriceOrders(0, leader._state.applied_index, [order]))
                await until(lambda: any(each.number == 0 for each in responses), what="the gateway's response")
                response = next(each for each in responses if each.number == 0)
                responses.clear()
                return response

            refused = OrdersPriced(0, b"", {0: ExitObstacle.UNCONFIRMED})
            assert await request(due._replace(entry=due.entry._replace(worst_ticks=10_300))) == refused
            swarm.exchange.move(100)
            assert await request(due._replace(lots=2 * due.lots)) == refused
            async with asyncio.timeout(2):
                while not (offer := await request(due)).payload:  # The new quote is still on its way to the gateway.
                    assert offer.obstacles == {0: ExitObstacle.TOO_DEAR}
            await swarm.trade(signals=0)
            assert await request(due) == refused
            applied = await leader._agreement.commit(offer.payload)
            assert not applied.accepted
            await swarm.expect(MISSED)

    asyncio.run(play())


@pytest.mark.full
def test_an_entry_that_waits_for_its_price_deposes_nobody(tmp_path, monkeypatch) -> None:
    async def play() -> None:
        async with Stage(tmp_path, monkeypatch, "bft").situation() as swarm:
            await miss_entry(swarm, 102)
            await asyncio.sleep(2 * PATIENCE_S)
            assert swarm.rig.leader == swarm.rig.first_leader

    asyncio.run(play())


@pytest.mark.parametrize(
    ("option", "exchange"), [(", stop_loss=0.08", ()), ("", ("--balance", "AAA=500"))], ids=["stop", "kept coins"]
)
@pytest.mark.ci_cases("stop")
def test_a_purchase_waits_for_a_sale_that_is_held_back(tmp_path, monkeypatch, option, exchange) -> None:
    rotates = f"Weights({{'AAAUSDT': 1}} if market.step < 2 else {{'BBBUSDT': 1}}{option})"

    async def play() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": steady, "BBB": steady}, rotates, exchange=exchange) as rig:
            await rig.trade_bars()
            assert await rig.held("BBB") * 100 > 0.98 * CASH
            assert len([each for each in rig.all_orders() if each.instrument == 1 and each.side > 0]) == 1

    asyncio.run(play())
