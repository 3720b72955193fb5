"""A stand-in for each exchange that is supported through ccxt. It replaces ccxt's connections, so nothing is dialled.

The stand-in holds one account, and responds in the exchange's own form (`ccxt_forms`). A test decides what trades.
`python -m tests.support.gateway.ccxt_offline` writes the two tables of exchanges in `ccxt_forms/README.md`.
"""

from __future__ import annotations

import asyncio
import copy
import json
import ssl
import sys
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import aiohttp

from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.connector import CcxtConnector
from core.exchanges.connectors.ccxt.exchange import CcxtVenue, new_exchange
from core.exchanges.connectors.ccxt.order_ids import SAME_API, WAYS, id_there
from core.exchanges.connectors.connector import Answer, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.budget import address_budget
from core.model.orders import OrderRequest, TimeInForce
from core.model.scale import MarketScale
from core.session.credentials import Credentials
from tests.support.gateway.ccxt_forms import EXCHANGES
from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Holding, Order, Row, Selection
from tests.support.gateway.ccxt_pages import page_of
from tests.support.paths import REPOSITORY

SCALE = MarketScale.of(["BTCUSDT"], "0.01", "0.00001", "USDT")
PAGE = REPOSITORY / "tests/support/gateway/ccxt_forms/README.md"
KEYS = Credentials("key", "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0", "passphrase")
ORDER_ID = "7001"
ACCOUNT_OPTIONS = {"uta": False, "unifiedAccount": False, "enableUnifiedAccount": True, "enableUnifiedMargin": False}
_MARKETS: dict[str, tuple[list[Row], Row]] = {}
"""The result of `read_markets` by exchange, kept because a ccxt object is slow to create."""


def request(name: str = "tt-" + "Ab3-_Z9q" * 4, in_force: TimeInForce = TimeInForce.GTC) -> OrderRequest:
    return OrderRequest(name, 0, 1, 1_000, 10_000, in_force, step=0, epoch=1, index=1, position=0)


def form_of(name: str) -> Form:
    return EXCHANGES[SAME_API.get(name, name)]


class Offline:
    """One account at an exchange, and all that ccxt sent there."""

    def __init__(self, name: str, there: str) -> None:
        """`there` is the client order id, in the exchange's form, of the test's first order."""
        self.form = form_of(name)
        self._api = SAME_API.get(name, name)
        self.there = there
        self.trades_page: int | None = None
        """The most trades in one response; None for all."""
        self.fee_rate = Decimal("0.01")
        self.orders: list[Order] = []
        self.fills: list[Fill] = []
        self.totals = {"USDT": Decimal(1_000), "BTC": Decimal(1), "ETH": Decimal(5)}
        self.on_order: Callable[[Order], None] = lambda order: None
        """Called with each order that ccxt places, before the response."""
        self.outdated: list[Order] | None = None
        """If set, queries show these orders and their fills, instead of the current ones."""
        self.unsent: list[Any] = []
        """The stream's messages that wait for `push`."""
        self.sent: list[tuple[str, str, str]] = []
        """Method, URL and body of each request, except those for a stream's token."""
        self.tokens = 0
        self.now_ms: Callable[[], int] = lambda: MS + 901 + len(self.fills)
        """Returns the time of the next fill."""
        self._counter_empty_s = 0.0
        """The Unix time at which the API key's counter will have fallen to 0."""
        self.streams: list[Any] = []
        """ccxt's WebSocket clients."""

    def add(self, client_id: str, **terms: Any) -> Order:
        order = Order(int(ORDER_ID) + len(self.orders), client_id, **terms)
        self.orders.append(order)
        self.unsent += self.form.events(order, None)
        return order

    def fill(self, order: Order, quantity: str, fee_asset: str = "USDT", *, price: Decimal | None = None) -> Fill:
        """Trade for `fee_rate`, or for 0.003 of a third asset. The usual price is better than the limit."""
        sign = 1 if order.side == "buy" else -1
        amount = Decimal(quantity)
        price = price or order.price - sign * (1 + len(order.fills))
        fees = {order.base: amount * self.fee_rate, "USDT": amount * price * self.fee_rate}
        fee = fees.get(fee_asset, Decimal("0.003"))
        fill = Fill(order, 901 + len(self.fills), amount, price, fee, fee_asset, self.now_ms())
        self.fills.append(fill)
        order.fills.append(fill)
        order.is_open = order.left > 0
        self.totals[order.base] += sign * amount
        self.totals["USDT"] -= sign * fill.value
        self.totals[fee_asset] = self.totals.get(fee_asset, Decimal(1)) - fee
        self.unsent += self.form.events(order, fill)
        return fill

    def set_status(self, order: Order, status: str, *, is_open: bool = False) -> None:
        order.status = status
        order.is_open = is_open
        self.unsent += self.form.events(order, None)

    def push(self) -> None:
        """Pass the waiting stream messages to ccxt, as if they had come in one read from the socket."""
        while self.unsent:
            message = self.unsent.pop(0)
            if isinstance(message, bytes):
                frame = aiohttp.WSMessage(aiohttp.WSMsgType.BINARY, message, None)
            else:
                frame = aiohttp.WSMessage(aiohttp.WSMsgType.TEXT, _json(message), None)
            self.streams[-1].handle_message(frame)

    async def fetch(self, url: str, method: str = "GET", headers: object = None, body: str | None = None) -> Any:
        """Replace ccxt's `fetch`."""
        path = urlsplit(url).path
        if path.endswith(("websocket_token", "userDataStream")):  # whitebit and mexc
            self.tokens += 1
            return dict.fromkeys(("websocket_token", "listenKey"), "token")
        self.sent.append((method, url, body or ""))
        self._count(path)
        fields = _fields(url, body or "")
        if method == "POST" and path.endswith(self.form.places):
            result = self._place(path, fields)
        else:
            result = self._respond(method, path, fields)
        assert result is not None, f"the stand-in does not serve {method} {path}"
        response = json.loads(_json(self.form.envelope(result)))
        await asyncio.sleep(0)
        return response

    def _count(self, path: str) -> None:
        """Fail the test if a request exceeds the counter of Kraken's lowest tier: 15, falling by 0.33 per second."""
        now_s = time.time()
        self._counter_empty_s = max(self._counter_empty_s, now_s) + self.form.counted(path) / 0.33
        if (self._counter_empty_s - now_s) * 0.33 > 15:
            raise SystemExit(f"{path} exceeds the rate limit")  # the connector would catch an Exception

    def _bases(self, values: Collection[str]) -> list[str]:
        """Return the base assets whose markets a request names."""
        return [base for base in self.totals if self.form.market_id(base) in values]

    def _client_id(self, fields: dict[str, str]) -> str:
        ending = self.form.client_id_field.lower()
        return next((value for key, value in fields.items() if key.replace("-", "").lower().endswith(ending)), "")

    def _place(self, path: str, fields: dict[str, str]) -> Any:
        side = fields.get("side") or fields.get("type") or path
        order = self.add(
            self._client_id(fields),
            side="sell" if "sell" in side.lower() else "buy",
            quantity=Decimal(fields[self.form.quantity_field]),
            price=Decimal(next(filter(None, map(fields.get, ("price", "px", "limit_price", "triggerAmount"))))),
            base=self._bases(fields.values())[0],
            is_stop=self.form.stop_type in fields.items(),
        )
        self.on_order(order)
        return self.form.placed(order)

    def _respond(self, method: str, path: str, fields: dict[str, str]) -> Any:
        form = self.form
        parts = path.split("/")
        values = {*parts, *fields.values()}
        orders = list(reversed(self.outdated or self.orders))
        if bases := self._bases(values):
            orders = [order for order in orders if order.base in bases]
        client_id = self._client_id(fields)
        client_ids = {client_id, *parts} - {""}
        named = [order for order in orders if order.client_id in client_ids or form.order_id(order) in values]
        if named or client_id:
            orders = named
        for order in named:
            path = path.replace(order.client_id, "{id}").replace(form.order_id(order), "{id}")
            if order.is_open and ("cancel" in path.lower() or method == "DELETE"):
                self.set_status(order, form.ends[0])
            elif path.endswith("CancelOrder"):
                from ccxt import OrderNotFound

                raise OrderNotFound('kraken {"error":["EOrder:Unknown order"]}')
        fills = [fill for order in orders for fill in reversed(order.fills)]
        page = page_of(fills, fields, exchange=self._api, size=self.trades_page) if self.trades_page else fills
        has_more = bool(page) and page[-1] is not fills[-1]
        found = Selection(
            fields=fields,
            open=[form.order(order) for order in orders if order.is_open],
            ended=[form.order(order) for order in orders if not order.is_open],
            trades=[form.trade(fill) for fill in page],
            cursor=str(fills.index(page[-1]) + 1) if has_more else "",
            holdings=[Holding(asset, total, self._locked(asset)) for asset, total in self.totals.items()],
        )
        return form.respond(path, found)

    def free(self, asset: str) -> Decimal:
        return self.totals[asset] - self._locked(asset)

    def _locked(self, asset: str) -> Decimal:
        resting = [order for order in self.orders if order.is_open]
        if asset == "USDT":
            return sum((order.left * order.price for order in resting if order.side == "buy"), Decimal())
        return sum((order.left for order in resting if order.side == "sell" and order.base == asset), Decimal())

    def carrying(self, value: str) -> str:
        """The first request that holds a value, and the name of the field that does, unless it is part of the path."""
        method, url, body = next(each for each in self.sent if value in "".join(each))
        names = [name for name, held in _fields(url, body).items() if held == value]
        path = urlsplit(url).path.replace(value, "{id}")
        return f"`{method} {path}`" + (f" `{names[0]}`" if names else "")


def _json(message: Any) -> str:
    return json.dumps(message, default=lambda amount: f"{amount:f}")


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


def _market(exchange: Any, native: str, base: str = "BTC") -> Row:
    ids = {"id": native, "lowercaseId": native.lower(), "baseId": base, "quoteId": "USDT"}
    unified = {"symbol": f"{base}/USDT", "base": base, "quote": "USDT", "type": "spot", "spot": True, "active": True}
    kinds = dict.fromkeys(("margin", "swap", "future", "option", "contract", "stock"), False)
    steps = {"precision": {"price": "0.01", "amount": "0.00001"}, "limits": {"amount": {}, "price": {}, "cost": {}}}
    order_types = {"binance": ["LIMIT", "MARKET", "LIMIT_MAKER"], "bitvavo": ["market", "limit", "stopLoss"]}
    info = {"info": {"orderTypes": order_types[exchange.id]} if exchange.id in order_types else {}}
    market: Row = exchange.safe_market_structure(ids | unified | kinds | steps | info)
    return market


@contextmanager
def offline(name: str, order: OrderRequest, **options: Any) -> Iterator[tuple[Offline, Callable[[], CcxtConnector]]]:
    """An exchange without a connection, and what makes connectors to it. ccxt learns `options` with the markets."""
    import ccxt.pro
    from ccxt.async_support.base.ws.client import Client

    venue, there = CcxtVenue(name, sandbox=False), id_there(WAYS[name], order.client_order_id)
    stand_in = Offline(name, there)

    def markets(*args: object) -> tuple[list[Row], Row]:
        if name not in _MARKETS:
            _MARKETS[name] = read_markets()
        listed, usual = _MARKETS[name]
        return listed, copy.deepcopy(usual) | options

    def read_markets() -> tuple[list[Row], Row]:
        exchange = new_exchange(venue, lambda: KEYS, settings)
        native = stand_in.form.market_id()
        market = _market(exchange, native)
        return [market], exchange.options | ACCOUNT_OPTIONS | {"marketsByAltname": {native: market}}

    def connect(client: Any, *args: object) -> Any:
        if not client.connected.done():
            stand_in.streams.append(client)
            client.connected.resolve(client.url)
        return client.connected

    async def say(client: Any, message: object) -> None:
        """A stream that takes whatever is said as a login."""
        number = message.get("id") if isinstance(message, dict) else None
        for waits in [each for each in client.futures if each in ("auth", "authenticated", number)]:
            if name == "whitebit":  # Its client keeps the result for the logins of further symbols.
                client.futures[waits].resolve(True)
            else:
                client.resolve(True, waits)

    async def token(*args: object) -> str:
        return "token"

    async def now_ms(*args: object) -> int:
        return time.time_ns() // 1_000_000

    kind = getattr(ccxt.pro, name)
    replaced = [
        mock.patch.object(connector_module, "read_markets", markets),
        mock.patch.object(kind, "fetch", stand_in.fetch),
        mock.patch.object(kind, "fetch_time", now_ms),
        mock.patch.object(kind, "timeout_on_exit", 0),
        # Loading the certificates would take longer than most tests.
        mock.patch.object(ssl.SSLContext, "load_verify_locations"),
        mock.patch.object(Client, "connect", connect),
        mock.patch.object(Client, "send", say),
    ]
    if name in ("kraken", "kucoin", "kucoineu"):  # a token comes by a request of its own
        replaced.append(mock.patch.object(kind, "authenticate" if name == "kraken" else "negotiate", token))
    with tempfile.TemporaryDirectory() as folder:
        settings = GatewaySettings(Path(folder), answer_timeout_ms=2_000)
        # An earlier test's requests must not count against the rate limits.
        replaced.append(mock.patch.object(address_budget, "budget_file", Path(folder).joinpath))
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
        value = exchange.there if WAYS[name].cancel else exchange.form.order_id(exchange.orders[0])
        cancelled = exchange.carrying(value)
        await connector.close()
    return {"order": placed, "query": found, "cancel": cancelled}


async def table() -> str:
    """The table of `ccxt_forms/README.md`."""
    rows = ["| exchange | client order id in an order | in a query | in a cancel |", "|---|---|---|---|"]
    for name in EXCHANGES:
        found = await requests_of(name)
        cancel = found["cancel"] if WAYS[name].cancel else f"{found['cancel']}, the exchange's id"
        rows.append(f"| `{name}` | {found['order']} | {found['query']} | {cancel} |")
    return "\n".join(rows)


def conformance_table() -> str:
    """Return the table of what the conformance suite covers at each exchange."""
    rows = ["| passes | a purchase of BTC pays its commission in | final statuses besides filled |", "|---|---|---|"]
    for name, form in EXCHANGES.items():
        names = ", ".join(f"`{each}`" for each in WAYS if form_of(each) is form_of(name))
        ends = ", ".join(f"`{end}`" for end in form.ends)
        rows.append(f"| {names} | {', '.join(form.fee_assets)} | {ends} |")
    return "\n".join(rows)


def main() -> None:
    """Replace each table, from its first row to the next empty line."""
    for start, text in (("| exchange |", asyncio.run(table())), ("| passes |", conformance_table())):
        before, rest = PAGE.read_text(encoding="utf-8").split(start, 1)
        after = rest.split("\n\n", 1)[1]
        PAGE.write_text(f"{before}{text}\n\n{after}", encoding="utf-8")


if __name__ == "__main__":
    sys.exit(main())
