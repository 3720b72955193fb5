"""The gateway at an exchange that behaves as Binance Spot documents it, and not as our own venue does."""

from __future__ import annotations

import asyncio
import base64
import select
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from decimal import Decimal
from http import HTTPStatus
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from core.exchanges.connectors.binance import connector as binance
from core.exchanges.connectors.connector import ConnectorError, VenueUpdate
from core.market.live.request_budget import QUESTIONS_SHARE
from core.model.orders import initialise
from core.model.orders.ends import NEVER_REACHED
from core.model.records import OrderState as S
from core.model.records import VenueState
from core.orders.gateway.gateway import OrderGateway
from core.session.credentials import Credentials, CredentialsError, signature
from tests.support.gateway.fake_connector import INSTRUMENTS, FakeTrader, authority, request
from tests.support.gateway.scripted_exchange import Refused, ScriptedExchange
from tests.support.gateway.sending import send
from tests.support.waiting import until

Work = Callable[[ScriptedExchange, FakeTrader], Awaitable[None]]


def trade(folder: Path, exchange: ScriptedExchange, work: Work, **settings: Any) -> FakeTrader:
    """Run `work` with a gateway at `exchange`; it is not started yet."""

    async def bounded() -> FakeTrader:
        async with asyncio.timeout(20), exchange.running():
            trader = FakeTrader(folder / "gateway", connector=exchange.connector(folder, **settings))
            try:
                await work(exchange, trader)
            finally:
                await trader.gateway.stop()
            return trader

    return asyncio.run(bounded())


class Silent:
    """Takes what a connector tells (`LinkHandler`)."""

    def updated(self, update: VenueUpdate) -> None: ...

    def drained(self) -> None: ...

    def lost(self, reason: str) -> None: ...


async def order(gateway: OrderGateway[Any], name: str = "tt-a", **terms: int) -> S:
    (outcome,) = await send(gateway, [request(name, **terms)], authority()).answered()
    return outcome.state


def test_no_buffered_order_is_written_after_a_halt(tmp_path):
    async def work(exchange, trader):
        await trader.gateway.start()
        await until(lambda: exchange.count("account.commission") == INSTRUMENTS)
        sockets = [link.transport.get_extra_info("socket") for link in exchange.links]
        submitted = send(trader.gateway, [request("tt-a")], authority())
        trader.gateway.halt("a test")
        # This blocks the event loop, so only what was written before the halt returned can arrive.
        assert select.select(sockets, [], [], 5)[0]
        await submitted.answered()
        assert exchange.count("order.place") == trader.gateway.orders_sent == 1

    trade(tmp_path, ScriptedExchange(), work)


def test_three_thousand_symbols_do_not_keep_it_from_connecting(tmp_path: Path) -> None:
    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert exchange.handshakes == 1
        assert ("exchangeInfo", {"symbols": [f"S{i}" for i in range(INSTRUMENTS)], "showPermissionSets": False}) in (
            exchange.asked
        )

    trade(tmp_path, ScriptedExchange(), work)


def test_a_symbol_that_is_not_traded_is_named(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    del exchange.balances["S3"]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        starting = asyncio.create_task(trader.gateway.start())
        await until(lambda: trader.states)
        starting.cancel()
        assert "venue does not trade S3;" in trader.states[0][1]

    trade(tmp_path, exchange, work)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["answer", "ban", "handshake"])
def test_nothing_is_asked_before_the_exchange_wants_it(tmp_path: Path, way: str) -> None:
    """429 with `retryAfter`, a ban (418), and a handshake refused with `Retry-After`."""
    exchange = ScriptedExchange()
    asked_at_ms: list[int] = []
    until_ms = 0

    def refuse(params: object) -> object:
        nonlocal until_ms
        asked_at_ms.append(time.time_ns() // 1_000_000)
        until_ms = until_ms or asked_at_ms[0] + 1_000
        if asked_at_ms[-1] >= until_ms:
            return exchange.exchange_info(params)  # type: ignore[arg-type]
        raise Refused(418 if way == "ban" else 429, -1003, "Too much request weight used", until_ms)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        if way == "handshake":
            exchange.refuse_handshake = (HTTPStatus.TOO_MANY_REQUESTS, {"Retry-After": "1"})
        else:
            exchange.methods["exchangeInfo"] = refuse
        starting = asyncio.create_task(trader.gateway.start())
        await until(lambda: trader.states)
        assert trader.states[0][0] is VenueState.DOWN
        await starting
        assert exchange.handshakes == 2, "one that was refused, and one when it was time"
        assert all(at_ms >= until_ms for at_ms in asked_at_ms[1:])
        assert way != "handshake" or exchange.shaken_ms[1] - exchange.shaken_ms[0] >= 1_000

    trade(tmp_path, exchange, work)


@pytest.mark.slow
def test_questions_wait_for_the_next_interval_of_the_weight(tmp_path: Path) -> None:
    """The limit leaves room for one reconciliation a second; the gateway would do hundreds."""
    exchange = ScriptedExchange()
    exchange.limits = [{"rateLimitType": "REQUEST_WEIGHT", "interval": "SECOND", "intervalNum": 1, "limit": 300}]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        for term in range(2, 12):
            await order(trader.gateway, f"tt-{term}")
            trader.gateway._link.reconcile_soon()
            await asyncio.sleep(0.01)
        assert exchange.count("openOrders.status") <= 3

    trade(tmp_path, exchange, work)


def test_the_balances_for_a_sale_are_read_although_other_questions_must_wait(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    exchange.limits = [{"rateLimitType": "REQUEST_WEIGHT", "interval": "DAY", "intervalNum": 1, "limit": 1_000}]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        connector = trader.gateway.reconciler._connector
        while not connector._client._spend(1, QUESTIONS_SHARE):
            pass
        before = exchange.count("account.status")
        await asyncio.wait_for(connector.balances(), 10)
        assert exchange.count("account.status") == before + 1

    trade(tmp_path, exchange, work)


def test_no_order_leaves_beyond_the_order_limit(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    day = {"rateLimitType": "ORDERS", "interval": "DAY", "intervalNum": 1, "limit": 2}
    exchange.limits = [*exchange.limits, day]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert [await order(trader.gateway, f"tt-{n}") for n in range(3)] == [S.FILLED, S.FILLED, S.REJECTED]
        assert exchange.count("order.place") == 2
        last = trader.gateway.order("tt-2")
        assert last is not None
        assert last.reason.startswith("-1015 not sent")

    trade(tmp_path, exchange, work)


def test_prices_keep_to_the_ticks_of_their_symbol(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    exchange.own_filters["S1"] = [{"filterType": "PRICE_FILTER", "tickSize": "0.30000000"}]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        for instrument, side in ((0, 1), (1, 1), (1, -1)):
            await order(trader.gateway, f"tt-{instrument}{side}", instrument=instrument, side=side)
        prices = [Decimal(params["price"]) for method, params in exchange.asked if method == "order.place"]
        assert prices == [Decimal(price) for price in ("1.00", "0.90", "1.20")]

    trade(tmp_path, exchange, work)


@pytest.mark.parametrize(
    ("filter_", "sent"),
    [
        ({"filterType": "LOT_SIZE", "maxQty": "700", "stepSize": "1"}, "700"),
        ({"filterType": "LOT_SIZE", "maxQty": "9000", "stepSize": "1"}, "1000"),
        ({"filterType": "NOTIONAL", "maxNotional": "500.5"}, "500"),
    ],
)
def test_an_order_is_sent_as_large_as_the_exchange_takes(tmp_path: Path, filter_: dict[str, str], sent: str) -> None:
    """1,000 lots at 1.00 are decided. What is left out is over, so that the swarm may order again."""
    exchange = ScriptedExchange()
    exchange.filters.append(filter_)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway, lots=1_000) is (S.FILLED if sent == "1000" else S.EXPIRED)
        found = trader.gateway.order("tt-a")
        assert found is not None
        assert found.cumulative_quantity == int(sent)
        assert [params["quantity"] for method, params in exchange.asked if method == "order.place"] == [sent]

    trade(tmp_path, exchange, work)


def test_an_order_that_a_filter_forbids_is_not_sent(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    exchange.filters.append({"filterType": "NOTIONAL", "minNotional": "20"})
    exchange.statuses["S1"] = "BREAK"

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        for instrument, why in ((0, "NOTIONAL: a value of 10 is not at least 20"), (1, "S1 is not traded now")):
            assert await order(trader.gateway, f"tt-{instrument}", instrument=instrument) is S.REJECTED
            found = trader.gateway.order(f"tt-{instrument}")
            assert found is not None
            assert found.reason.startswith(f"-1013 not sent: {why}")
        assert exchange.count("order.place") == 0

    trade(tmp_path, exchange, work)


@pytest.mark.slow
def test_a_stored_order_without_a_deadline_is_unknown_until_the_exchange_has_settled_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is taken long after the receive window is over, as processing may take 10 s, and is found then."""
    exchange = ScriptedExchange()
    monkeypatch.setattr(binance, "PROCESSING_MS_MAX", 600)
    monkeypatch.setattr(binance, "HISTORY_LAG_MS_MAX", 100)
    late = {"symbol": "S0", "side": "BUY", "quantity": "10", "price": "1.00", "newClientOrderId": "tt-a"}

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        trader.gateway.inherit([initialise(replace(request("tt-a"), deadline_ms=0))])
        await trader.gateway.start(wait=False)
        await until(lambda: exchange.count("order.status"))
        found = trader.gateway.order("tt-a")
        assert found is not None
        assert found.state is S.UNKNOWN
        # The window of 100 ms and twice the skew are over by then.
        asyncio.get_running_loop().call_later(0.5, exchange.place, late)
        await trader.gateway.connected()
        assert [each.state for each in trader.gateway.orders(["tt-a"]) if each] == [S.FILLED]
        assert exchange.count("order.place") == 0

    trader = trade(tmp_path, exchange, work, answer_timeout_ms=300.0, recv_window_ms=1)
    assert not any(NEVER_REACHED in difference.resolution for difference in trader.differences)


def test_what_the_account_traded_before_is_not_asked_for(tmp_path: Path) -> None:
    """10,500 trades, one of them in lots that the exchange has no more."""
    exchange = ScriptedExchange()
    old = {"orderId": 7, "symbol": "S0", "price": "1.005", "qty": "0.5", "commission": "0", "commissionAsset": "USD"}
    exchange.trades = [old | {"id": number, "time": 5, "isBuyer": True} for number in range(1, 10_501)]

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway) is S.FILLED
        exchange.balances |= {"S0": "10", "USD": "999990"}
        asked = exchange.count("openOrders.status")
        trader.gateway._link.reconcile_soon()
        await until(lambda: exchange.count("openOrders.status") > asked)
        assert exchange.count("myTrades") <= 2 * INSTRUMENTS

    assert trade(tmp_path, exchange, work).differences == []


def test_a_stranger_s_trade_is_shown_once_and_in_any_lots(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.orders.gateway.reconciliation.reconciler.HISTORY_LAG_MS_MAX", 0)
    exchange = ScriptedExchange()
    theirs = {"orderId": 7, "symbol": "S0", "price": "1.005", "qty": "0.5", "commission": "0", "commissionAsset": "USD"}

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        exchange.trades.append(theirs | {"id": 9, "time": 5, "isBuyer": True})
        exchange.balances["USD"] = "999999.5"
        for _ in range(3):
            asked = exchange.count("account.status")
            trader.gateway._link.reconcile_soon()
            await until(lambda asked=asked: exchange.count("account.status") > asked)
            await asyncio.sleep(0.05)
        await until(lambda: len(trader.differences) >= 2)

    trader = trade(tmp_path, exchange, work)
    assert [each.kind for each in trader.differences] == ["foreign trade", "balance"]
    assert {state for state, _ in trader.states} == {VenueState.RECONCILING, VenueState.CONNECTED}


@pytest.mark.slow
def test_trades_that_come_late_drop_no_link_and_over_500_are_read(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    empty = iter(range(2))

    def lagging(params: dict[str, Any]) -> Any:
        return [] if "orderId" in params and next(empty, None) is not None else exchange.my_trades(params)

    exchange.methods |= {"order.place": lambda params: exchange.fill(params, "0", "USD", 1_200) and None}
    exchange.methods["myTrades"] = lagging

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway, lots=1_200) is S.FILLED
        found = trader.gateway.order("tt-a")
        assert found is not None
        assert len(found.trade_ids) == 1_200

    trader = trade(tmp_path, exchange, work, answer_timeout_ms=300.0)
    assert [state for state, _ in trader.states] == [VenueState.RECONCILING, VenueState.CONNECTED]


@pytest.mark.slow
def test_a_question_that_is_lost_is_asked_again(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    lost = iter(range(1))
    exchange.methods["order.place"] = lambda params: exchange.place(params) and None
    exchange.methods["order.status"] = lambda params: None if next(lost, None) == 0 else exchange.status(params)

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway) is S.FILLED
        assert exchange.handshakes == 1

    trade(tmp_path, exchange, work, answer_timeout_ms=300.0)


def test_a_commission_in_an_asset_without_a_price_counts_by_the_account_s_rate(tmp_path: Path) -> None:
    """0.1 %, less a quarter, of 1,000 lots at 1.00: 75 quanta of 0.01."""
    exchange = ScriptedExchange()
    exchange.methods["order.place"] = lambda params: exchange.fill(params, "0.00125", "BNB")

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        await until(lambda: len(trader.connector._messages.rates) == INSTRUMENTS)
        assert await order(trader.gateway, lots=1_000) is S.FILLED
        fills = [(each.last_quantity, each.fee_quanta) for each in trader.reports if each.trade_id]
        assert fills == [(1_000, 75)]

    trade(tmp_path, exchange, work)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["answer", "events", "questions"])
def test_fills_may_be_of_parts_of_a_lot(tmp_path: Path, way: str) -> None:
    """The exchange counts in thousandths of our lots. 2.75 lots of ten are filled, then ten of ten."""
    exchange = ScriptedExchange()
    exchange.filters[1] = {"filterType": "LOT_SIZE", "stepSize": "0.00100000"}

    def place(params: dict[str, Any]) -> Any:
        quantities = ("2.5", "0.249", "0.001") if exchange.orders == {} else ("0.4", "0.4", "0.4", "8.8")
        placed = exchange.rest(params)
        filled = Decimal()
        for quantity in quantities:
            filled += Decimal(quantity)
            name, at = len(exchange.trades) + 1, placed["transactTime"]
            row = {"price": "1.00", "qty": quantity, "commission": "0", "commissionAsset": "USD"}
            mine = {"id": name, "orderId": placed["orderId"], "symbol": "S0", "time": at, "isBuyer": True}
            exchange.trades.append(row | mine)
        status = "FILLED" if filled == 10 else "EXPIRED"
        order = exchange.orders[params["newClientOrderId"]] = placed | {"status": status, "executedQty": f"{filled}"}
        rows = [row for row in exchange.trades if row["orderId"] == placed["orderId"]]
        if way == "events":
            told, filled = [], Decimal()
            for row in rows:
                filled += Decimal(row["qty"])
                event = {"e": "executionReport", "s": "S0", "S": "BUY", "c": params["newClientOrderId"], "C": ""}
                event |= {"i": row["orderId"], "x": "TRADE", "X": status if row is rows[-1] else "PARTIALLY_FILLED"}
                event |= {"l": row["qty"], "z": f"{filled}", "L": "1.00", "n": "0", "N": "USD", "t": row["id"]}
                told.append(exchange.tell(event | {"T": row["time"]}))
            asyncio.get_running_loop().create_task(_one_by_one(told))
        return order | {"fills": [row | {"tradeId": row["id"]} for row in rows]} if way == "answer" else None

    exchange.methods["order.place"] = place

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway, "tt-a") is S.EXPIRED
        assert sum(report.last_quantity for report in trader.reports) == 2
        assert await order(trader.gateway, "tt-b") is S.FILLED
        assert sum(report.last_quantity for report in trader.reports) == 12, "0.75 of a lot waits for more"
        exchange.balances |= {"S0": "12.75", "USD": "999987.25"}
        asked = exchange.count("account.status")
        trader.gateway._link.reconcile_soon()
        await until(lambda: exchange.count("account.status") > asked)
        await asyncio.sleep(0.05)

    trader = trade(tmp_path, exchange, work, answer_timeout_ms=300.0)
    assert [each for each in trader.differences if each.kind != "order"] == []
    assert len(trader.states) == 2


async def _one_by_one(told: list[Awaitable[None]]) -> None:
    for each in told:
        await each


@pytest.mark.slow
def test_an_archived_order_has_ended(tmp_path: Path) -> None:
    exchange = ScriptedExchange()

    def archived(params: object) -> object:
        raise Refused(400, -2026, "Order was canceled or expired with no executed qty over 90 days ago")

    exchange.methods |= {"order.place": lambda params: None, "order.status": archived}

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway) is S.EXPIRED
        assert exchange.handshakes == 1

    trade(tmp_path, exchange, work, answer_timeout_ms=300.0)


@pytest.mark.slow
def test_a_cancelled_order_is_found_though_it_has_another_name(tmp_path: Path) -> None:
    """The answer to the cancel is lost."""
    exchange = ScriptedExchange()
    exchange.methods["order.place"] = exchange.rest
    exchange.methods["order.cancel"] = lambda params: exchange.cancel(params) and None

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        assert await order(trader.gateway) is S.ACCEPTED
        trader.gateway.halt("a test")
        await until(lambda: not trader.gateway.open_orders())
        found = trader.gateway.order("tt-a")
        assert found is not None
        assert found.state is S.CANCELLED

    trade(tmp_path, exchange, work, answer_timeout_ms=300.0)


@pytest.mark.slow
@pytest.mark.parametrize("why", ["serverShutdown", "its age"])
def test_a_connection_is_replaced_before_it_is_cut(tmp_path: Path, why: str) -> None:
    """The order on the old one is answered there, and nobody hears of a lost link."""
    exchange = ScriptedExchange()

    async def work(exchange: ScriptedExchange, trader: FakeTrader) -> None:
        await trader.gateway.start()
        old = exchange.links[0]
        if why == "serverShutdown":
            await exchange.tell({"e": "serverShutdown", "E": 1_770_123_456_789})
        await until(lambda: exchange.handshakes == 2 and exchange.links and exchange.links[0] is not old)
        assert await order(trader.gateway) is S.FILLED

    trader = trade(tmp_path, exchange, work, connection_lifetime_s=0.3 if why == "its age" else 1_000.0)
    assert [state for state, _ in trader.states] == [VenueState.RECONCILING, VenueState.CONNECTED]


def test_an_ed25519_key_signs(tmp_path: Path) -> None:
    key = Ed25519PrivateKey.generate()
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    exchange = ScriptedExchange()

    async def work() -> None:
        async with exchange.running():
            connector = exchange.connector(tmp_path, Credentials("key", secret))
            await connector.connect(Silent())
            await connector.close()

    asyncio.run(work())
    params = next(params for method, params in exchange.asked if method == "userDataStream.subscribe.signature")
    signed = "&".join(f"{name}={params[name]}" for name in sorted(params) if name != "signature")
    key.public_key().verify(base64.b64decode(params["signature"]), signed.encode())


def test_a_secret_that_is_no_key_is_refused_without_showing_it() -> None:
    with pytest.raises(CredentialsError) as refused:
        signature("-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----", {})
    assert "c2VjcmV0" not in str(refused.value)


def test_the_documented_signature() -> None:
    """The example of the exchange's documentation, "SIGNED request example (HMAC)"."""
    params = {
        "symbol": "BTCUSDT",
        "side": "SELL",
        "type": "LIMIT",
        "timeInForce": "GTC",
        "quantity": "0.01000000",
        "price": "52000.00",
        "recvWindow": 100,
        "timestamp": 1645423376532,
        "apiKey": "vmPUZE6mv9SD5VNHk4HlWFsOr6aKE2zvsw0MuIgwCIPy6utIco14y7Ju91duEh8A",
    }
    secret = "NhqPtmdSJYdKjVHjA7PZj4Mge3R5YNiP1e3UZjInClVN65XAbvqqM6A7H5fATj0j"
    assert signature(secret, params) == "aa1b5712c094bc4e57c05a1a5c1fd8d88dcd628338ea863fec7b88e59fe2db24"


def test_connections_are_counted(tmp_path: Path) -> None:
    exchange = ScriptedExchange()
    row = {"rateLimitType": "CONNECTIONS", "interval": "DAY", "intervalNum": 1, "limit": 2}
    exchange.limits = [*exchange.limits, row]

    async def work() -> None:
        async with exchange.running():
            connector = exchange.connector(tmp_path)
            await connector.connect(Silent())
            await connector.close()
            with pytest.raises(ConnectorError, match="rate limit allows no connection") as refused:
                await connector.connect(Silent())
            assert refused.value.wait_s > 0
            assert exchange.handshakes == 1

    asyncio.run(work())
