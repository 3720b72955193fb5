"""Exchanges that ccxt speaks to, each in a few lines, in place of its connection: nothing is dialled.

An exchange here holds one order, which it knows by the id that it was sent in a field that it reads, and answers in the
exchange's own words.
`python -m tests.support.gateway.ccxt_offline` writes the table of requests in `docs/venues.md`.
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

from core.gateway.adapters.ccxt import connector as connector_module
from core.gateway.adapters.ccxt.connector import CcxtConnector
from core.gateway.adapters.ccxt.exchange import CcxtVenue, new_exchange
from core.gateway.adapters.ccxt.order_ids import WAYS, id_there
from core.gateway.connector import Answer, VenueUpdate
from core.gateway.settings import GatewaySettings
from core.model.orders import OrderRequest, TimeInForce
from core.model.scale import MarketScale
from core.protocols.credentials import Credentials
from tests.support.paths import REPOSITORY

SCALE = MarketScale.of(["BTCUSDT"], "0.01", "0.00001", "USDT")
PAGE = REPOSITORY / "docs" / "venues.md"
KEYS = Credentials("key", "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0", "passphrase")
ORDER_ID = "7001"
MS = 1_700_000_000_000
Row = dict[str, Any]


def request(name: str = "tt-" + "Ab3-_Z9q" * 4, in_force: TimeInForce = TimeInForce.GTC) -> OrderRequest:
    return OrderRequest(name, 0, 1, 1_000, 10_000, in_force, step=0, epoch=1, index=1, position=0)


def _binance(name: str, live: bool) -> Row:
    status = "NEW" if live else "CANCELED"
    more = {"price": "100.00", "origQty": "0.01", "executedQty": "0", "cummulativeQuoteQty": "0", "updateTime": MS}
    ours = {"symbol": "BTCUSDT", "orderId": ORDER_ID, "clientOrderId": name, "status": status}
    return ours | more | {"type": "LIMIT", "side": "BUY", "time": MS, "timeInForce": "GTC"}


def _okx(name: str, live: bool) -> Row:
    state = "live" if live else "canceled"
    more = {"px": "100", "sz": "0.01", "accFillSz": "0", "side": "buy", "ordType": "limit", "cTime": MS, "uTime": MS}
    return {"instId": "BTC-USDT", "instType": "SPOT", "ordId": ORDER_ID, "clOrdId": name, "state": state} | more


def _bybit(name: str, live: bool) -> Row:
    more = {"price": "100", "qty": "0.01", "cumExecQty": "0", "leavesQty": "0.01", "side": "Buy", "orderType": "Limit"}
    status = "New" if live else "Cancelled"
    ours = {"symbol": "BTCUSDT", "orderId": ORDER_ID, "orderLinkId": name, "orderStatus": status}
    return ours | more | {"createdTime": str(MS), "updatedTime": str(MS)}


def _bitget(name: str, live: bool) -> Row:
    more = {"price": "100", "size": "0.01", "baseVolume": "0", "side": "buy", "orderType": "limit", "cTime": str(MS)}
    return {
        "symbol": "BTCUSDT",
        "orderId": ORDER_ID,
        "clientOid": name,
        "status": "live" if live else "cancelled",
    } | more


def _bitstamp(name: str, live: bool) -> Row:
    more = {"price": "100", "amount": "0.01", "type": "0", "datetime": "2023-11-14 22:13:20", "transactions": []}
    status = "Open" if live else "Canceled"
    return {"id": ORDER_ID, "client_order_id": name, "status": status, "currency_pair": "BTC/USDT"} | more


def _bitvavo(name: str, live: bool) -> Row:
    more = {"price": "100", "amount": "0.01", "amountRemaining": "0.01", "filledAmount": "0", "filledAmountQuote": "0"}
    ours = {"orderId": ORDER_ID, "clientOrderId": name, "market": "BTC-USDT", "status": "new" if live else "canceled"}
    return ours | more | {"side": "buy", "orderType": "limit", "created": MS, "fills": []}


def _coinbase(name: str, live: bool) -> Row:
    terms = {"limit_limit_gtc": {"base_size": "0.01", "limit_price": "100", "post_only": False}}
    ours = {"order_id": ORDER_ID, "client_order_id": name, "status": "OPEN" if live else "CANCELLED"}
    more = {"product_id": "BTC-USDT", "side": "BUY", "filled_size": "0", "created_time": "2023-11-14T22:13:20Z"}
    return ours | more | {"order_configuration": terms, "order_type": "LIMIT"}


def _cryptocom(name: str, live: bool) -> Row:
    ours = {"order_id": ORDER_ID, "client_oid": name, "status": "ACTIVE" if live else "CANCELED"}
    more = {"instrument_name": "BTC_USDT", "side": "BUY", "order_type": "LIMIT", "limit_price": "100"}
    return ours | more | {"quantity": "0.01", "cumulative_quantity": "0", "create_time": MS, "update_time": MS}


def _gate(name: str, live: bool) -> Row:
    ours = {"id": ORDER_ID, "text": name, "status": "open" if live else "cancelled", "currency_pair": "BTC_USDT"}
    more = {"type": "limit", "side": "buy", "amount": "0.01", "price": "100", "left": "0.01", "filled_total": "0"}
    return ours | more | {"create_time_ms": MS, "update_time_ms": MS, "time_in_force": "gtc"}


def _htx(name: str, live: bool) -> Row:
    ours = {"id": ORDER_ID, "client-order-id": name, "state": "submitted" if live else "canceled"}
    more = {"symbol": "btcusdt", "type": "buy-limit", "amount": "0.01", "price": "100", "field-amount": "0"}
    return ours | more | {"field-cash-amount": "0", "field-fees": "0", "created-at": MS, "account-id": 5}


def _kraken(name: str, live: bool) -> Row:
    terms = {"pair": "XBTUSDT", "type": "buy", "ordertype": "limit", "price": "100", "order": ""}
    ours = {"cl_ord_id": name, "status": "open" if live else "canceled", "descr": terms}
    return ours | {"opentm": MS / 1e3, "vol": "0.01", "vol_exec": "0", "cost": "0", "price": "0"}


def _kucoin(name: str, live: bool) -> Row:
    ours = {"id": ORDER_ID, "clientOid": name, "isActive": live, "cancelExist": not live, "symbol": "BTC-USDT"}
    return ours | {"side": "buy", "type": "limit", "size": "0.01", "price": "100", "dealSize": "0", "createdAt": MS}


def _whitebit(name: str, live: bool) -> Row:
    ours = {"orderId": ORDER_ID, "clientOrderId": name, "status": "OPEN" if live else "CANCELED", "market": "BTC_USDT"}
    return ours | {"side": "buy", "type": "limit", "amount": "0.01", "left": "0.01", "dealStock": "0", "price": "100"}


Words = Callable[[str, Row, bool], Any]
"""An answer of an exchange to a request (method and path), with its order as a row, which is open or not."""


def _data(extra: Row) -> Words:
    """Answers where the order stands in `data`; lists of orders are told by their paths."""
    return lambda path, row, live: extra | {"data": [row] if "open" in path or "unfilled" in path else row}


def _coinbase_says(path: str, row: Row, live: bool) -> Any:
    if path.endswith("batch_cancel"):
        return {"results": [{"success": True, "order_id": ORDER_ID}]}
    if path.endswith("/orders"):
        return {"success": True, "success_response": {"order_id": ORDER_ID, "client_order_id": row["client_order_id"]}}
    return {"orders": [row]}


def _bitstamp_says(path: str, row: Row, live: bool) -> Any:
    return [] if "transactions" in path else [row] if "open_orders" in path else row


def _gate_says(path: str, row: Row, live: bool) -> Any:
    if path.endswith("open_orders"):
        return [{"orders": [row] if live else []}]
    return [row] if path.startswith("GET") else row


def _kucoin_says(path: str, row: Row, live: bool) -> Any:
    return {"code": "200000", "data": {"items": [row]} if path == "GET /api/v1/orders" else row}


def _kraken_says(path: str, row: Row, live: bool) -> Any:
    orders = {ORDER_ID: row}
    lists = {"OpenOrders": {"open": orders if live else {}}, "ClosedOrders": {"closed": {} if live else orders}}
    placed = {"txid": [ORDER_ID], "descr": {"order": "buy 0.01 XBTUSDT @ limit 100"}}
    return {"error": [], "result": lists.get(path.rpartition("/")[2], placed)}


def _whitebit_says(path: str, row: Row, live: bool) -> Any:
    if path.endswith("order/history"):
        return {} if live else {"BTC_USDT": [row]}
    return ([row] if live else []) if path.endswith("/orders") else row


@dataclass(frozen=True)
class Native:
    """One exchange: its own name of our market, an order as it tells it, and its answers."""

    market: str
    row: Callable[[str, bool], Row]
    says: Words


EXCHANGES = {
    "binance": Native("BTCUSDT", _binance, lambda path, row, live: [row] if path.endswith("openOrders") else row),
    "bitget": Native("BTCUSDT", _bitget, _data({"code": "00000"})),
    "bitstamp": Native("btcusdt", _bitstamp, _bitstamp_says),
    "bitvavo": Native("BTC-USDT", _bitvavo, lambda path, row, live: [row] if path.endswith("ordersOpen") else row),
    "bybit": Native("BTCUSDT", _bybit, lambda path, row, live: {"retCode": 0, "result": row | {"list": [row]}}),
    "coinbase": Native("BTC-USDT", _coinbase, _coinbase_says),
    "cryptocom": Native("BTC_USDT", _cryptocom, lambda path, row, live: {"code": 0, "result": row | {"data": [row]}}),
    "gate": Native("BTC_USDT", _gate, _gate_says),
    "htx": Native("btcusdt", _htx, lambda path, row, live: {"status": "ok", "data": [row] if "open" in path else row}),
    "kraken": Native("XBTUSDT", _kraken, _kraken_says),
    "kucoin": Native("BTC-USDT", _kucoin, _kucoin_says),
    "mexc": Native("BTCUSDT", _binance, lambda path, row, live: [row] if path.endswith("openOrders") else row),
    "okx": Native("BTC-USDT", _okx, lambda path, row, live: {"code": "0", "data": [row]}),
    "whitebit": Native("BTC_USDT", _whitebit, _whitebit_says),
}


@dataclass
class Offline:
    """What stands in place of one exchange's connection, and all that ccxt sent there."""

    name: str
    there: str
    """The exchange's name of the order, as it must arrive."""
    live: bool = True
    is_named: bool = False
    """Whether the order came with our id."""
    sent: list[tuple[str, str, str]] = field(default_factory=list)
    """Method, URL and body of each request."""
    streams: list[str] = field(default_factory=list)

    async def fetch(self, url: str, method: str = "GET", headers: object = None, body: str | None = None) -> Any:
        """In place of ccxt's own."""
        if url.rstrip("/").endswith(("websockets_token", "websocket_token")):  # bitstamp's and whitebit's
            return {"token": "token", "user_id": "5", "valid_sec": 60, "websocket_token": "token"}
        self.sent.append((method, url, body or ""))
        path, fields = f"{method} {urlsplit(url).path}", _fields(url, body or "")
        native = EXCHANGES[self.name]
        (its_word,) = (name for name, value in native.row(self.there, True).items() if value == self.there)
        # Such as newClientOrderId for clientOrderId.
        is_ours = any(n.lower().endswith(its_word.lower()) for n, value in fields.items() if value == self.there)
        self.is_named = self.is_named or is_ours
        if "cancel" in path.lower() or method == "DELETE":
            names_it = is_ours or ORDER_ID in fields.values() or path.endswith((self.there, ORDER_ID))
            self.live = self.live and not names_it
        if path.endswith("accounts"):
            return {"status": "ok", "data": [{"id": 5, "type": "spot", "state": "working"}]}
        return native.says(path, native.row(self.there if self.is_named else "", self.live), self.live)

    def carrying(self, value: str) -> str:
        """The first request that holds a value, and the name of the field that does, unless it is part of the path."""
        method, url, body = next(each for each in self.sent if value in "".join(each))
        names = [name for name, held in _fields(url, body).items() if held == value]
        path = urlsplit(url).path.replace(value, "{id}")
        return f"`{method} {path}`" + (f" `{names[0]}`" if names else "")


def _fields(url: str, body: str) -> dict[str, str]:
    return dict(parse_qsl(urlsplit(url).query)) | _flat(body)


def _flat(body: str) -> dict[str, str]:
    if not body.startswith(("{", "[")):
        return dict(parse_qsl(body))
    found: dict[str, str] = {}

    def walk(value: Any, name: str) -> None:
        if isinstance(value, dict):
            for key, each in value.items():
                walk(each, key)
        elif isinstance(value, list):
            for each in value:
                walk(each, name)
        else:
            found[name] = str(value)

    walk(json.loads(body), "")
    return found


def _market(exchange: Any, native: str) -> Row:
    ids = {"id": native, "lowercaseId": native.lower(), "baseId": "BTC", "quoteId": "USDT"}
    unified = {"symbol": "BTC/USDT", "base": "BTC", "quote": "USDT", "type": "spot", "spot": True, "active": True}
    kinds = dict.fromkeys(("margin", "swap", "future", "option", "contract", "stock"), False)
    steps = {"precision": {"price": "0.01", "amount": "0.00001"}, "limits": {"amount": {}, "price": {}, "cost": {}}}
    info = {"info": {"orderTypes": ["LIMIT", "MARKET", "LIMIT_MAKER"]}}
    market: Row = exchange.safe_market_structure(ids | unified | kinds | steps | info)
    return market


@contextmanager
def offline(name: str, order: OrderRequest) -> Iterator[tuple[Offline, Callable[[], CcxtConnector]]]:
    """An exchange without a connection, and what makes connectors to it."""
    import ccxt.pro
    from ccxt.async_support.base.ws.client import Client

    venue, there = CcxtVenue(name, sandbox=False), id_there(WAYS[name], order.client_order_id)
    stand_in = Offline(name, there)

    def markets(*args: object) -> tuple[list[Row], Row]:
        exchange = new_exchange(venue, lambda: KEYS, settings)
        native = EXCHANGES[name].market
        market = _market(exchange, native)
        known = {"uta": False, "unifiedAccount": False, "enableUnifiedAccount": True, "enableUnifiedMargin": False}
        return [market], exchange.options | known | {"marketsByAltname": {native: market}}

    def connect(client: Any, *args: object) -> Any:
        if not client.connected.done():
            stand_in.streams.append(client.url)
            client.connected.resolve(client.url)
        return client.connected

    async def say(client: Any, message: object) -> None:
        """A stream that takes whatever is said as a login."""
        number = message.get("id") if isinstance(message, dict) else None
        for waits in [each for each in client.futures if each in ("auth", "authenticated", number)]:
            client.resolve(True, waits)

    async def token(*args: object) -> str:
        return "token"

    async def at_once(*args: object) -> None: ...

    async def now_ms(*args: object) -> int:
        return time.time_ns() // 1_000_000

    kind = getattr(ccxt.pro, name)
    replaced = [
        mock.patch.object(connector_module, "read_markets", markets),
        mock.patch.object(kind, "fetch", stand_in.fetch),
        mock.patch.object(kind, "fetch_time", now_ms),
        mock.patch.object(kind, "throttle", at_once),
        mock.patch.object(kind, "timeout_on_exit", 0),
        mock.patch.object(Client, "connect", connect),
        mock.patch.object(Client, "send", say),
    ]
    if name in ("kraken", "kucoin", "mexc"):  # a token comes by a request of its own
        replaced.append(mock.patch.object(kind, "negotiate" if name == "kucoin" else "authenticate", token))
    with tempfile.TemporaryDirectory() as folder:
        settings = GatewaySettings(Path(folder), answer_timeout_ms=2_000)
        for patch in replaced:
            patch.start()
        try:
            yield stand_in, lambda: CcxtConnector(venue, lambda: KEYS, SCALE, settings)
        finally:
            for patch in replaced:
                patch.stop()


class Heard:
    """Takes what the link tells."""

    def updated(self, update: VenueUpdate) -> None: ...

    def drained(self) -> None: ...

    def lost(self, reason: str) -> None: ...


async def answer(ask: Callable[[Callable[[Answer], None]], None]) -> Answer:
    """What a request is answered by."""
    answered: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
    ask(answered.set_result)
    return await answered


async def requests_of(name: str) -> dict[str, str]:
    """How an order, its cancel and a question after it name it at an exchange."""
    order = request()
    with offline(name, order) as (exchange, make):
        connector = make()
        await connector.connect(Heard())
        await answer(lambda told: connector.place(connector.encode(order), told))
        placed = exchange.carrying(exchange.there)
        exchange.sent.clear()
        await connector.query(order)
        asked = exchange.sent[-1]
        by_name = exchange.there in "".join(asked)
        found = exchange.carrying(exchange.there) if by_name else f"among `{asked[0]} {urlsplit(asked[1]).path}`"
        exchange.sent.clear()
        await answer(lambda told: connector.cancel(order, told))
        value = exchange.there if WAYS[name].cancel else ORDER_ID
        cancelled = exchange.carrying(value)
        await connector.close()
    return {"order": placed, "query": found, "cancel": cancelled}


async def table() -> str:
    """The table of `docs/venues.md`."""
    rows = ["| exchange | client order id in an order | in a query | in a cancel |", "|---|---|---|---|"]
    for name in EXCHANGES:
        found = await requests_of(name)
        cancel = found["cancel"] if WAYS[name].cancel else f"{found['cancel']}, the exchange's id"
        rows.append(f"| `{name}` | {found['order']} | {found['query']} | {cancel} |")
    return "\n".join(rows)


def main() -> None:
    """Write the table anew, between its first row and the next empty line."""
    before, rest = PAGE.read_text(encoding="utf-8").split("| exchange |", 1)
    after = rest.split("\n\n", 1)[1]
    PAGE.write_text(f"{before}{asyncio.run(table())}\n\n{after}", encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
