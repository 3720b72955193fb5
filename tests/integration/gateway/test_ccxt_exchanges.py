"""ccxt against stand-ins on loopback that reorder requests, return documented errors, and charge fees in a token."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from decimal import Decimal
from typing import Any

import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

import ccxt.pro

from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.exchange import read_markets
from core.exchanges.connectors.ccxt.order_ids import WAYS, id_there
from core.exchanges.connectors.connector import Answer, NoAnswer, Refusal, VenueUpdate
from core.model.records import OrderState as S
from tests.support.gateway.ccxt_forms.form import MS
from tests.support.gateway.ccxt_loopback import Response, StandIn, stand_in
from tests.support.gateway.ccxt_offline import EXCHANGES, ORDER_ID, SCALE, Offline, _fields, _market, request

pytestmark = pytest.mark.slow

ORDER = request()
BAD_NONCE = {
    "kraken": (200, {"error": ["EAPI:Invalid nonce"]}),
    "whitebit": (400, {"message": [["Too many requests."]], "result": [], "success": False}),
}


def connected(name: str, work: Callable[[StandIn], Awaitable[Any]]) -> Any:
    async def run() -> Any:
        async with asyncio.timeout(60), stand_in(name) as exchange:
            await exchange.connector.connect(exchange)
            return await work(exchange)

    return asyncio.run(run())


@pytest.mark.parametrize("clock_stands", [False, True])
@pytest.mark.parametrize("name", BAD_NONCE)
def test_parallel_orders_keep_a_rising_nonce(name: str, clock_stands: bool) -> None:
    orders = [request(f"tt-{at}") for at in range(4)]
    books = [Offline(name, id_there(WAYS[name], order.client_order_id)) for order in orders]
    delays_s, accepted = [0.0, 0.02, 0.04, 0.06], [0]

    async def overtaking(path: str, body: str) -> Response:
        await asyncio.sleep(delays_s.pop() if delays_s else 0)
        nonce = int(_fields("", body)["nonce"])
        if nonce <= accepted[-1]:
            return BAD_NONCE[name]
        accepted.append(nonce)
        return 200, await next(book for book in books if book.there in body).fetch(path, "POST", None, body)

    async def work(exchange: StandIn) -> list[Answer]:
        exchange.script = overtaking
        if clock_stands:
            exchange.connector._exchange.milliseconds = lambda: MS
        return await asyncio.gather(*map(exchange.place, orders))

    assert [getattr(each, "state", each) for each in connected(name, work)] == [S.ACCEPTED] * 4


def test_an_order_that_waits_for_its_turn_can_be_recalled() -> None:
    async def work(exchange: StandIn) -> None:
        arrived, release, paths = asyncio.Event(), asyncio.Event(), []

        async def slow(path: str, body: str) -> None:
            paths.append(path)
            arrived.set()
            await release.wait()

        exchange.script = slow
        first = asyncio.create_task(exchange.connector.open_orders())
        await arrived.wait()
        waiting = asyncio.create_task(exchange.place(ORDER))
        await asyncio.sleep(0.05)
        exchange.connector.recall_unsent("kill switch")
        release.set()
        assert await waiting == NoAnswer("kill switch", unsent=True)
        await first
        await exchange.connector.open_orders()
        assert paths == ["/0/private/OpenOrders"] * 2

    connected("kraken", work)


def test_a_throttled_query_is_charged_once_and_does_not_hold_up_an_order(monkeypatch: pytest.MonkeyPatch) -> None:
    async def work() -> None:
        costs, release = [], asyncio.Event()

        async def throttle(exchange: Any, cost: float) -> None:
            costs.append(cost)
            if len(costs) == 1:
                await release.wait()

        async with asyncio.timeout(60), stand_in("kraken") as exchange:
            with monkeypatch.context() as patch:
                patch.setattr(ccxt.pro.kraken, "throttle", throttle)
                await exchange.connector.connect(exchange)
                query = asyncio.create_task(exchange.connector.open_orders())
                assert isinstance(await exchange.place(ORDER), VenueUpdate)
                release.set()
                await query
                assert len(costs) == len(exchange.usual.sent) == 3

    asyncio.run(work())


def kraken(*errors: str) -> list[Response]:
    return [(200, {"error": [error]}) for error in errors]


def coded(status: int, key: str, text_key: str, texts: dict[Any, str], /, **more: Any) -> list[Response]:
    return [(status, {key: code, text_key: text} | more) for code, text in texts.items()]


REFUSALS = {
    "bitget": coded(400, "code", "msg", {"40008": "Request timestamp expired", "41114": "Pair under maintenance"}),
    "bitvavo": coded(400, "errorCode", "error", {105: "Banned.", 235: "You can only have 100 open orders."}),
    "bybit": coded(
        200, "retCode", "retMsg", {10002: "Check recv_window", 10006: "Too many visits!", 170151: "Not open"}
    ),
    "cryptocom": coded(400, "code", "message", {40102: "INVALID_NONCE", 325: "EXCEED_DAILY_VOL_LIMIT"}),
    "gate": coded(400, "label", "message", {"TOO_FAST": "Slow down", "TOO_MANY_ORDERS": "Too many orders"}),
    "htx": coded(
        200, "err-code", "err-msg", {"rate-too-many-requests": "", "order-value-min-error": ""}, status="error"
    ),
    "kraken": kraken(
        *("EAPI:Invalid nonce", "EAPI:Rate limit exceeded", "EOrder:Rate limit exceeded", "EGeneral:Temporary lockout"),
        *("EService:Market in cancel_only mode", "EService:Market in post_only mode", "EOrder:Orders limit exceeded"),
        *("EOrder:Cost minimum not met", "EOrder:Tick size check failed", "EAPI:Invalid signature"),
    ),
    "kucoin": coded(
        400, "code", "msg", {"400002": "Invalid KC-API-TIMESTAMP", "400200": "Forbidden to place an order"}
    ),
    "mexc": coded(400, "code", "msg", {700003: "Timestamp is outside of the recvWindow.", 30016: "trading disabled"}),
    "okx": [
        (401, {"code": "50102", "msg": "Timestamp request expired"}),
        (200, {"code": "1", "msg": "", "data": [{"sCode": "50061", "sMsg": "Order rate limit reached"}]}),
    ],
    "whitebit": [BAD_NONCE["whitebit"]],
}
OPEN_OUTCOMES = {
    "bitget": coded(400, "code", "msg", {"40604": "Server is busy", "40200": "Server upgrade"}),
    "bitvavo": coded(400, "errorCode", "error", {109: "No response in time.", 404: "Our node cannot be reached."}),
    "bybit": coded(200, "retCode", "retMsg", {170007: "No response", 170032: "Network error", 1700051: "New code"}),
    "cryptocom": coded(400, "code", "message", {40801: "REQUEST_TIMEOUT", 50001: "ERR_INTERNAL"}),
    "gate": coded(400, "label", "message", {"TOO_BUSY": "", "REPEATED_CREATION": ""}),
    "htx": coded(200, "err-code", "err-msg", {"gateway-internal-error": "", "system-maintenance": ""}, status="error"),
    "kraken": [
        *kraken("EService:Unavailable", "EService:Busy", "EService:Deadline elapsed", "EGeneral:Internal error"),
        *kraken("EOrder:An error of next year"),
        (502, {"error": ["EAPI:Rate limit exceeded"]}),
    ],
    "kucoin": coded(200, "code", "msg", {"500000": "Internal Server Error"}),
    "mexc": coded(503, "code", "msg", {700003: "Timestamp is outside of the recvWindow."}),
    "okx": coded(200, "code", "msg", {"50004": "", "50013": "System is busy", "50001": "Upgrading"}, data=[]),
    "whitebit": [(400, {"code": 0, "message": "Something went wrong"})],
}


@pytest.mark.parametrize(("table", "kind"), [(REFUSALS, Refusal), (OPEN_OUTCOMES, NoAnswer)], ids=["refused", "open"])
@pytest.mark.parametrize("name", [name for name in EXCHANGES if name != "binance"])
def test_only_a_definite_refusal_ends_an_order(name: str, table: dict[str, list[Response]], kind: type) -> None:
    async def work(exchange: StandIn) -> None:
        unsent = list(table[name])

        async def failing(path: str, body: str) -> Response | None:
            return unsent.pop(0) if exchange.usual.there in body else None

        exchange.script = failing
        for response in table[name]:
            assert isinstance(await exchange.place(ORDER), kind), response
        assert not unsent

    connected(name, work)


@pytest.mark.parametrize(("name", "window_ms"), [("bybit", 5_000), ("mexc", 5_000), ("binance", 2_000)])
def test_the_receive_window_is_short_only_where_it_ends_a_doubt(name: str, window_ms: int) -> None:
    async def work(exchange: StandIn) -> int:
        await exchange.place(ORDER)
        client = exchange.connector._exchange
        sent = client.last_request_headers.get("X-BAPI-RECV-WINDOW")
        return int(sent or _fields(*exchange.usual.sent[0][1:])["recvWindow"])

    assert connected(name, work) == window_ms


@pytest.mark.parametrize(
    ("streamed", "is_found", "passed_on"),
    [
        ({"orderStatus": "Filled", "cumExecQty": "0.01", "leavesQty": "0"}, True, [(S.FILLED, 1_000)]),
        ({"orderStatus": "Cancelled"}, True, [(S.CANCELLED, 0)]),
        ({"orderStatus": "New"}, False, [(S.ACCEPTED, 0)]),
        ({"orderStatus": "New"}, True, []),
    ],
)
def test_a_stream_update_that_overtakes_the_response_follows_it(
    streamed: dict[str, str], is_found: bool, passed_on: list[tuple[S, int]]
) -> None:
    async def work(exchange: StandIn) -> None:
        connector = exchange.connector

        async def stream_first(path: str, body: str) -> Response | None:
            if path.endswith("create"):
                exchange.usual.add(exchange.usual.there)
                exchange.usual.unsent[0]["data"][0] |= streamed
                exchange.usual.push()
                return 200, {"retCode": 0, "result": {"orderId": ORDER_ID, "orderLinkId": exchange.usual.there}}
            assert not exchange.updates
            return None if is_found else (200, {"retCode": 0, "result": {"list": []}})

        exchange.script = stream_first
        assert isinstance(await exchange.place(ORDER), VenueUpdate if is_found else NoAnswer)
        assert [(update.state, update.cumulative_quantity) for update in exchange.updates] == passed_on
        assert not connector._placing

    connected("bybit", work)


def test_the_fill_of_an_order_by_hand_is_passed_on_although_it_has_no_client_id() -> None:
    async def work(exchange: StandIn) -> None:
        exchange.usual.add("")
        exchange.usual.unsent[0]["data"][0] |= {"orderStatus": "Filled", "cumExecQty": "0.01", "leavesQty": "0"}
        exchange.usual.push()
        assert [(each.client_order_id, each.cumulative_quantity) for each in exchange.updates] == [(ORDER_ID, 1_000)]

    connected("bybit", work)


@pytest.mark.parametrize(
    ("prices", "values"),
    [(["600", "800"], ["4.5", "6"]), (["600", None], ["4.5", "4.5"]), ([None, "400"], ["12", "3"])],
    ids=["follows the price", "keeps the last price", "estimates from the rate"],
)
def test_a_commission_in_bnb_is_converted(
    prices: list[str | None], values: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    fill = {"price": "60000", "qty": "0.1", "commission": "0.0075", "commissionAsset": "BNB", "isBuyer": True}
    fill |= {"symbol": "BTCUSDT", "id": 9, "orderId": ORDER_ID, "time": MS}

    async def load_markets(client: Any, *arguments: Any) -> None:
        if not client.markets:
            bitcoin = _market(client, "BTCUSDT") | {"taker": "0.002"}
            client.set_markets([bitcoin, bitcoin | {"id": "BNBUSDT", "symbol": "BNB/USDT", "base": "BNB"}])

    async def work() -> None:
        price, asked = prices[0], asyncio.Queue[None]()

        async def script(path: str, body: str) -> Response:
            if path.endswith("myTrades"):
                return 200, [fill]
            asked.put_nowait(None)
            return (200, {"symbol": "BNBUSDT", "lastPrice": price}) if price else (503, {})

        async with asyncio.timeout(60), stand_in("binance") as exchange:
            with monkeypatch.context() as patch:
                patch.setattr(connector_module, "read_markets", read_markets)
                exchange.script = script
                await exchange.connector.connect(exchange)
                for value in values:
                    (found,) = await exchange.connector.trades_after(0, 0)
                    quanta = SCALE.quantum.count_nearest(Decimal(value))
                    assert (found.trade.fee_quanta, found.trade.settlement.aside_quanta) == (quanta, quanta)
                    price, asked = prices[1], asyncio.Queue()
                    await asked.get()
                    await asked.get()  # the previous response has been applied

    monkeypatch.setattr(ccxt.pro.binance, "load_markets", load_markets)
    monkeypatch.setattr(connector_module, "FEE_PRICE_EVERY_S", 0.01, raising=False)
    asyncio.run(work())


def test_commissions_that_gate_lists_in_several_assets_all_count() -> None:
    row = {"id": "9", "order_id": ORDER_ID, "currency_pair": "BTC_USDT", "side": "sell", "role": "taker"}
    row |= {"amount": "0.1", "price": "60000", "create_time_ms": str(MS), "fee": "6", "fee_currency": "USDT"}

    async def work(exchange: StandIn) -> None:
        async def script(path: str, body: str) -> Response:
            return 200, [row | {"gt_fee": "0.5", "point_fee": "0"}]

        exchange.script = script
        exchange.connector._markets.fees.prices["GT"] = Decimal(10)
        (found,) = await exchange.connector.trades_after(0, 0)
        assert found.trade.fee_quanta == SCALE.quantum.count("11")
        assert found.trade.settlement.quanta == SCALE.quantum.count("5994")

    connected("gate", work)


def test_the_cause_of_an_expiry_at_binance_is_reported() -> None:
    async def work(exchange: StandIn) -> Answer:
        async def script(path: str, body: str) -> Response:
            expired = {"status": "EXPIRED", "expiryReason": "EXECUTION_RULE_PRICE_RANGE_EXCEEDED"}
            return 200, await exchange.usual.fetch(path, "POST", None, body) | expired

        exchange.script = script
        return await exchange.place(ORDER)

    assert connected("binance", work).reason == "would have traded outside the exchange's price range"
