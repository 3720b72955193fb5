"""The same scenarios at every supported exchange, through the real gateway and the real ccxt. Nothing is dialled.

ccxt's throttle is on, in virtual time.
After each scenario, `trade_at` checks that the books equal the account and that the link never dropped.
`tests/integration/install/test_every_python.py` repeats this file with the newest ccxt.
"""

from __future__ import annotations

import asyncio
import copy
from dataclasses import replace
from decimal import Decimal

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

import ccxt.pro

from core.exchanges.connectors.ccxt.order_ids import WAYS
from core.exchanges.connectors.ccxt.stream import SeenOrders
from core.model.orders import TimeInForce
from core.model.records import OrderState as S
from tests.support.gateway.ccxt_forms.form import Order
from tests.support.gateway.ccxt_gateway import Desk, trade_at
from tests.support.gateway.ccxt_offline import PAGE, Heard, _fields, conformance_table, form_of, offline, request

pytestmark = [pytest.mark.slow, pytest.mark.virtual]

NAMES = [name for name in WAYS if name != "kucoineu" or hasattr(ccxt.pro, name)]
FILLED = (S.FILLED, 1_000)
every_exchange = pytest.mark.parametrize("name", NAMES)


def usual_fee(desk: Desk, order: Order) -> str:
    return desk.exchange.form.fee_assets[0] if order.side == "buy" else "USDT"


def fill(desk: Desk, order: Order, *quantities: str) -> None:
    for quantity in quantities:
        desk.exchange.fill(order, quantity, usual_fee(desk, order))


@every_exchange
def test_immediate_orders_are_booked_once_whether_the_stream_or_the_response_comes_first(name: str) -> None:
    async def trade(desk: Desk, side: int, *, is_partial: bool, streams_first: bool) -> None:
        exchange = desk.exchange

        def match(order: Order) -> None:
            fill(desk, order, "0.004")
            if is_partial:
                exchange.set_status(order, exchange.form.partial_end or exchange.form.ends[0])
            else:
                fill(desk, order, "0.006")
            if streams_first:
                exchange.push()

        exchange.on_order = match
        await desk.place(side, TimeInForce.IOC)
        end = await desk.ended()
        assert desk.order.cumulative_quantity == (400 if is_partial else 1_000)
        exchange.push()
        await desk.check_books()
        assert await desk.ended() == end

    async def scenario(desk: Desk) -> None:
        for side in (1, -1):
            for is_partial in (False, True):
                for streams_first in (False, True):
                    await trade(desk, side, is_partial=is_partial, streams_first=streams_first)

    trade_at(name, scenario)


@every_exchange
def test_the_stream_reports_each_fill_of_a_resting_order_with_a_commission_in_each_asset(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        purchases = [(1, asset) for asset in exchange.form.fee_assets]
        for side, asset in (*purchases, (-1, "USDT")):
            order = await desk.place(side)
            exchange.push()
            exchange.fill(order, "0.005", asset)
            exchange.push()
            await desk.until(lambda: desk.order.cumulative_quantity == 500)
            assert desk.order.state is S.PARTIALLY_FILLED
            await desk.check_books()  # while the order locks a part of the balance
            account = await desk.connector.balances()
            assert dict(account.free_lots) == ({0: account.base_lots[0] - 500} if side < 0 else {})
            exchange.fill(order, "0.005", asset)
            exchange.push()
            assert await desk.ended() == FILLED

    trade_at(name, scenario)


@every_exchange
def test_an_order_with_several_pages_of_trades_is_booked(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        exchange.trades_page = 20
        order = await desk.place(-1)
        fill(desk, order, *["0.0002"] * 50)
        update = await desk.connector.query(desk.order.request)
        assert len(update.trades) == 50
        await desk.gateway.reconciler.run(frozenset)
        assert await desk.ended() == FILLED
        exchange.trades_page = None  # The final check reads the account's whole history.

    trade_at(name, scenario)


@every_exchange
def test_every_final_status_ends_an_order_in_the_stream_in_a_query_and_in_the_response(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        for status in exchange.form.ends:
            exchange.on_order = lambda order: None
            exchange.set_status(await desk.place(), status)
            exchange.push()
            await desk.ended()

            exchange.set_status(await desk.place(), status)
            await desk.gateway.reconciler.run(frozenset)
            await desk.ended()

            exchange.on_order = lambda order, status=status: exchange.set_status(order, status)
            await desk.place()
            await desk.ended()

    trade_at(name, scenario)


@every_exchange
def test_an_open_order_stays_open_until_a_halt_cancels_it_with_its_unreported_fill(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        order = await desk.place()
        for status in desk.exchange.form.waits:
            desk.exchange.set_status(order, status, is_open=True)
            desk.exchange.push()
            await desk.gateway.reconciler.orders.look_up(desk.order)
            assert desk.order.state is S.ACCEPTED, status
        fill(desk, order, "0.004")
        desk.gateway.halt("a test")
        assert await desk.ended() == (S.CANCELLED, 400)

    trade_at(name, scenario)


@every_exchange
def test_a_query_that_lags_behind_the_stream_is_repeated(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        order = await desk.place()
        exchange.outdated = copy.deepcopy(exchange.orders)
        exchange.sent.clear()
        fill(desk, order, "0.01")
        exchange.push()
        await desk.until(lambda: exchange.sent or desk.order.state is S.FILLED)
        exchange.outdated = None
        assert await desk.ended() == FILLED

    trade_at(name, scenario)


@pytest.mark.parametrize("name", [name for name in NAMES if form_of(name).ends_by_status])
def test_an_unknown_status_is_a_doubt_until_a_known_one_follows(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        doubts = desk.gateway.doubts
        order = await desk.place()
        fill(desk, order, "0.004")
        desk.exchange.set_status(order, "novel")
        desk.exchange.push()
        await desk.until(doubts.orders)
        assert (desk.order.state, desk.order.cumulative_quantity) == (S.UNKNOWN, 400)
        assert doubts.counts() == (1, 1)
        assert "unknown status 'novel'" in desk.errors.pop()
        desk.exchange.set_status(order, desk.exchange.form.ends[0])
        doubts.wake()
        assert await desk.ended() == (S.CANCELLED, 400)

    trade_at(name, scenario)


@pytest.mark.parametrize("name", [name for name in NAMES if not form_of(name).ends_by_status])
def test_an_unknown_status_is_no_doubt_if_the_exchange_shows_that_the_order_has_ended(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        order = await desk.place()
        fill(desk, order, "0.004")
        desk.exchange.set_status(order, "novel")
        desk.exchange.push()
        assert await desk.ended() == (S.CANCELLED, 400)

    trade_at(name, scenario)


@every_exchange
def test_an_order_in_another_pair_is_ignored(name: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        other = exchange.add("by-hand", base="ETH")
        exchange.push()
        ours = await desk.place()
        cash = exchange.totals["USDT"]
        exchange.fill(other, "0.002", "ETH")
        exchange.fill(other, "0.002", "ETH")
        exchange.totals["USDT"] = cash  # the owner has deposited what the purchase cost
        fill(desk, ours, "0.01")
        exchange.push()
        assert await desk.ended() == FILLED
        assert await desk.connector.open_orders() == []

    trade_at(name, scenario)


@pytest.mark.parametrize(("name", "key"), [("okx", "data"), ("gate", "result")])
def test_our_update_counts_in_a_message_that_begins_with_another_pair(name: str, key: str) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        ours = await desk.place()
        exchange.add("by-hand", base="ETH")
        fill(desk, ours, "0.01")
        our_rows = exchange.unsent.pop()[key]
        exchange.unsent[-1][key] += our_rows
        exchange.push()
        assert await desk.ended() == FILLED

    trade_at(name, scenario)


def test_an_update_counts_that_arrives_while_ccxt_renews_its_token() -> None:
    async def scenario(desk: Desk) -> None:
        order = await desk.place()
        is_renewing = asyncio.Event()

        async def authenticate(*arguments: object) -> None:
            is_renewing.set()
            await asyncio.Future()

        desk.connector._exchange.authenticate = authenticate
        desk.exchange.push()
        await is_renewing.wait()
        fill(desk, order, "0.01")
        desk.exchange.push()
        assert await desk.ended() == FILLED

    trade_at("kraken", scenario)


def test_updates_arrive_even_if_ccxt_replaces_its_cache_of_orders() -> None:
    async def scenario(desk: Desk) -> None:
        desk.connector._exchange.orders = None
        fill(desk, await desk.place(), "0.01")
        desk.exchange.push()
        assert await desk.ended() == FILLED

    trade_at("okx", scenario)


def test_the_exchange_s_order_id_is_known_to_reconciliation_before_the_trades_are_booked() -> None:
    async def scenario(desk: Desk) -> None:
        desk.exchange.on_order = lambda order: fill(desk, order, "0.01")
        await desk.place()
        assert (desk.order.cumulative_quantity, desk.order.venue_order_id) == (0, 7001)
        assert await desk.ended() == FILLED

    trade_at("whitebit", scenario)


def test_kraken_s_balances_that_earn_rewards_count_and_staked_ones_do_not() -> None:
    async def scenario(desk: Desk) -> None:
        plain = desk.exchange.totals
        moved = {"BTC": "0.25", "XBT.F": "0.75", "USDT.F": "1000", "XBT.M": "7", "XBT.B": "8", "XBT.S": "9"}
        desk.exchange.totals = {asset: Decimal(amount) for asset, amount in moved.items()}
        assert await desk.connector.balances() == desk.gateway.ledger.expected(1)
        desk.exchange.totals = plain

    trade_at("kraken", scenario)


def test_kraken_is_asked_to_charge_a_sale_in_the_quote_currency() -> None:
    async def scenario(desk: Desk) -> None:
        for in_force, flags in ((TimeInForce.GTC, "fciq"), (TimeInForce.POST_ONLY, "fciq,post")):
            desk.exchange.sent.clear()
            await desk.place(-1, in_force)
            (body,) = (body for _, url, body in desk.exchange.sent if url.endswith("AddOrder"))
            assert _fields("", body)["oflags"] == flags

    trade_at("kraken", scenario)


def fill_at_once(desk: Desk, *quantities: str) -> None:
    def match(order: Order) -> None:
        fill(desk, order, *quantities)
        asyncio.get_running_loop().call_later(0.05, desk.exchange.push)

    desk.exchange.on_order = match


def paths_sent(desk: Desk) -> list[str]:
    return [url.rpartition("/")[2] for _, url, _ in desk.exchange.sent]


def test_orders_at_kraken_need_no_query_and_pass_those_that_wait_for_the_rate_limit() -> None:
    async def scenario(desk: Desk) -> None:
        queries = asyncio.gather(*(desk.connector.open_orders() for _ in range(25)))
        await asyncio.sleep(1)
        fill_at_once(desk, "0.004", "0.006")
        desk.exchange.sent.clear()
        for side in (-1, 1) * 5:
            await desk.place(side, TimeInForce.IOC)
            assert await desk.ended() == FILLED
        assert paths_sent(desk) == ["AddOrder"] * 10
        await queries

    trade_at("kraken", scenario)


def test_fills_from_kraken_s_stream_are_not_booked_again_if_its_history_merges_them() -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        fill_at_once(desk, "0.004", "0.006")
        order = await desk.place(-1, TimeInForce.IOC)
        streamed = order.fills
        order.fills = [replace(streamed[0], number=999, quantity=order.quantity)]
        desk.connector._seen = SeenOrders()  # as after a restart
        await desk.gateway.reconciler.orders.look_up(desk.order)
        assert paths_sent(desk)[-1] == "TradesHistory"
        assert len(desk.order.trade_ids) == len(exchange.fills)
        order.fills = streamed

    trade_at("kraken", scenario)


def test_an_order_whose_first_fill_came_from_kraken_s_history_takes_the_rest_from_there() -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        order = await desk.place()
        exchange.fill(order, "0.005").ms -= 1  # The stream has the later time.
        await desk.gateway.reconciler.run(frozenset)
        assert desk.order.cumulative_quantity == 500
        exchange.fill(order, "0.005")
        exchange.push()
        assert await desk.ended() == FILLED

    trade_at("kraken", scenario)


@pytest.mark.parametrize(
    ("name", "terms"),
    [
        ("kraken", {"type": "sell", "ordertype": "stop-loss", "volume": "0.01", "price": "95.01"}),
        ("bitvavo", {"side": "sell", "orderType": "stopLoss", "amount": "0.01", "triggerAmount": "95.01"}),
    ],
)
def test_a_stop_rests_until_it_is_cancelled_or_fires(name: str, terms: dict[str, str]) -> None:
    async def scenario(desk: Desk) -> None:
        exchange = desk.exchange
        exchange.sent.clear()
        await desk.place_stop()
        assert await desk.connector.try_order(desk.order.request) is None
        ((_, url, body),) = exchange.sent
        assert _fields(url, body).items() >= terms.items()
        await desk.check_books()
        assert desk.order.state is S.ACCEPTED
        desk.gateway.cancel_stops([desk.order.request.client_order_id], "a test")
        assert await desk.ended() == (S.CANCELLED, 0)

        fill(desk, await desk.place_stop(), "0.004", "0.006")
        exchange.push()
        assert await desk.ended() == FILLED

    trade_at(name, scenario)


@pytest.mark.parametrize("is_streamed", [False, True])
@pytest.mark.parametrize("name", ["kraken", "bitvavo"])
def test_a_stop_that_fires_during_its_cancel_is_booked_and_ends_the_sale(name: str, is_streamed: bool) -> None:
    async def scenario(desk: Desk) -> None:
        stop = await desk.place_stop()
        stop_name = desk.order.request.client_order_id
        fill(desk, stop, "0.01")
        if is_streamed:
            asyncio.get_running_loop().call_later(0.001, desk.exchange.push)
        assert await desk.place(-1, TimeInForce.IOC) is stop
        assert await desk.ended() == (S.EXPIRED, 0)
        assert desk.gateway.order(stop_name).state is S.FILLED

    trade_at(name, scenario)


def test_a_stop_that_the_exchange_reports_as_another_order_is_cancelled_and_none_follows() -> None:
    async def scenario(desk: Desk) -> None:
        desk.exchange.on_order = lambda order: setattr(order, "is_stop", False)
        await desk.place_stop()
        (loss,) = desk.losses
        assert "without its stop's trigger" in loss
        desk.losses.clear()
        del desk.exchange.streams[:1]
        assert await desk.ended() == (S.CANCELLED, 0)
        assert desk.connector.stop_terms(0, -1) is None

    trade_at("kraken", scenario)


def test_a_high_frequency_account_at_kucoin_trades_and_reconciles() -> None:
    async def scenario(desk: Desk) -> None:
        desk.exchange.trades_page = 20
        fill_at_once(desk, *["0.0002"] * 50)
        await desk.place(-1, TimeInForce.IOC)
        assert await desk.ended() == FILLED
        desk.exchange.trades_page = None
        fill_at_once(desk)
        await desk.place()
        desk.gateway.halt("a test")
        assert await desk.ended() == (S.CANCELLED, 0)
        assert all("/hf/" in url for _, url, _ in desk.exchange.sent if "accounts" not in url)

    trade_at("kucoin", scenario, hf=True)


def test_a_fill_at_bitvavo_is_booked_only_once_it_has_its_commission() -> None:
    async def scenario(desk: Desk) -> None:
        trade = desk.exchange.fill(await desk.place(), "0.01")
        trade.is_settled = False
        assert (await desk.connector.query(desk.order.request)).trades == ()
        trade.is_settled = True
        desk.exchange.push()
        assert await desk.ended() == FILLED

    trade_at("bitvavo", scenario)


def test_each_connection_to_mexc_gets_a_listen_key_of_its_own() -> None:
    async def work() -> None:
        with offline("mexc", request()) as (exchange, make):
            connector = make()
            for _ in range(2):
                await connector.connect(Heard())
                await connector.close()
            assert exchange.tokens == 2

    asyncio.run(work())


def test_the_manual_lists_what_this_file_covers() -> None:
    assert f"{conformance_table()}\n\n" in PAGE.read_text(encoding="utf-8"), (
        "python -m tests.support.gateway.ccxt_offline regenerates it"
    )
