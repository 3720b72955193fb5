"""A small exchange on loopback that answers as Binance Spot documents it, with balances and orders that a test sets."""

from __future__ import annotations

import contextlib
import json
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any

from websockets.asyncio.server import Server, ServerConnection, serve
from websockets.datastructures import Headers
from websockets.http11 import Request, Response

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.settings import GatewaySettings
from core.session.credentials import Credentials
from tests.support.gateway.fake_connector import INSTRUMENTS, SCALE

HOST = "127.0.0.1"
KEYS = Credentials("key", "secret")
ALL_SYMBOLS = 3_000
LIMITS = [{"rateLimitType": "REQUEST_WEIGHT", "interval": "MINUTE", "intervalNum": 1, "limit": 6_000}]


class Refused(Exception):
    """What a method raises for an error of the exchange."""

    def __init__(self, status: int, code: int, message: str, retry_after_ms: int = 0) -> None:
        super().__init__(message)
        self.status, self.code, self.message, self.retry_after_ms = status, code, message, retry_after_ms


class ScriptedExchange:
    """Set its fields before or while a gateway talks to it; `methods` holds an answer for each request's method."""

    def __init__(self) -> None:
        self.port = 0
        self.limits = list(LIMITS)
        self.asked: list[tuple[str, dict[str, Any]]] = []
        self.shaken_ms: list[int] = []
        self.refuse_handshake: tuple[HTTPStatus, dict[str, str]] | None = None
        """What the next one is answered by."""
        self.balances: dict[str, str] = {"USD": "1000000", **{f"S{i}": "0" for i in range(INSTRUMENTS)}}
        self.orders: dict[str, dict[str, Any]] = {}
        self.trades: list[dict[str, Any]] = []
        self.filters: list[dict[str, Any]] = [
            {"filterType": "PRICE_FILTER", "minPrice": "0.01", "maxPrice": "1000000", "tickSize": "0.01000000"},
            {"filterType": "LOT_SIZE", "minQty": "1", "maxQty": "90000000", "stepSize": "1.00000000"},
        ]
        self.own_filters: dict[str, list[dict[str, Any]]] = {}
        """Filters by symbol, for symbols that do not use `filters`."""
        self.statuses: dict[str, str] = {}
        self.prices: dict[str, str] = {f"S{i}": "1.00" for i in range(INSTRUMENTS)}
        self.links: list[ServerConnection] = []
        self.methods: dict[str, Callable[[dict[str, Any]], Any]] = {
            "time": lambda params: {"serverTime": time.time_ns() // 1_000_000},
            "exchangeInfo": self.exchange_info,
            "userDataStream.subscribe.signature": lambda params: {"subscriptionId": 0},
            "openOrders.status": lambda params: [o for o in self.orders.values() if o["status"] == "NEW"],
            "order.place": self.place,
            "order.cancel": self.cancel,
            "order.status": self.status,
            "myTrades": self.my_trades,
            "account.status": self.account,
            "avgPrice": lambda params: self.average(params["symbol"]),
            "order.test": lambda params: {},
            "account.commission": lambda params: {
                "standardCommission": {"maker": "0.00080000", "taker": "0.00100000"},
                "discount": {"enabledForAccount": True, "discountAsset": "BNB", "discount": "0.75"},
            },
        }

    @property
    def handshakes(self) -> int:
        return len(self.shaken_ms)

    def count(self, method: str) -> int:
        return Counter(asked for asked, _ in self.asked)[method]

    # As documented

    def exchange_info(self, params: Mapping[str, Any]) -> Any:
        asked = [params["symbol"]] if "symbol" in params else params.get("symbols", [])
        if any(name not in self.balances for name in asked):
            raise Refused(400, -1121, "Invalid symbol.")
        names = asked or [f"S{i}" for i in range(ALL_SYMBOLS)]
        permissions = [["X" * 5_500]] if params.get("showPermissionSets", True) else []
        rows = [
            {
                "symbol": name,
                "status": self.statuses.get(name, "TRADING"),
                "baseAsset": name,
                "quoteAsset": "USD",
                "isSpotTradingAllowed": True,
                "filters": self.own_filters.get(name, self.filters),
                "permissionSets": permissions,
            }
            for name in names
        ]
        return {"serverTime": 0, "rateLimits": self.limits, "symbols": rows}

    def average(self, symbol: str) -> Any:
        if symbol not in self.prices:
            raise Refused(400, -1121, "Invalid symbol.")
        return {"mins": 5, "price": self.prices[symbol], "closeTime": 0}

    def place(self, params: Mapping[str, Any]) -> Any:
        """Filled whole at its limit, without a fee."""
        return self.fill(params, "0", "USD")

    def fill(self, params: Mapping[str, Any], commission: str, asset: str, parts: int = 1) -> dict[str, Any]:
        quantity, order_id, now_ms = int(params["quantity"]), 1_000 + len(self.orders), time.time_ns() // 1_000_000
        order = {
            "symbol": params["symbol"],
            "orderId": order_id,
            "clientOrderId": params["newClientOrderId"],
            "executedQty": str(quantity),
            "status": "FILLED",
            "transactTime": now_ms,
            "updateTime": now_ms,
        }
        self.orders[order["clientOrderId"]] = order
        fills = []
        for _ in range(parts):
            part = {"price": params["price"], "qty": str(quantity // parts), "commission": commission}
            trade = part | {"commissionAsset": asset, "tradeId": 100_000 + len(self.trades)}
            fills.append(trade)
            row = {"id": trade["tradeId"], "orderId": order_id, "symbol": params["symbol"], "time": now_ms}
            self.trades.append(row | part | {"commissionAsset": asset, "isBuyer": params["side"] == "BUY"})
        return order | {"fills": fills}

    def rest(self, params: Mapping[str, Any]) -> Any:
        """It stands in the book, without a fill."""
        order = self.fill(params, "0", "USD", parts=0) | {"status": "NEW", "executedQty": "0"}
        self.orders[order["clientOrderId"]] = order
        return order

    def cancel(self, params: Mapping[str, Any]) -> Any:
        """From now on it has the name of its cancel."""
        order = self.orders.pop(params["origClientOrderId"])
        self.orders["cancel-1"] = order | {"clientOrderId": "cancel-1", "status": "CANCELED"}
        return self.orders["cancel-1"]

    def status(self, params: Mapping[str, Any]) -> Any:
        by_id = (order for order in self.orders.values() if order["orderId"] == params.get("orderId"))
        found = self.orders.get(params.get("origClientOrderId", "")) or next(by_id, None)
        if found is None:
            raise Refused(400, -2013, "Order does not exist.")
        return found

    def my_trades(self, params: Mapping[str, Any]) -> Any:
        limit, mine = params.get("limit", 500), [t for t in self.trades if t["symbol"] == params["symbol"]]
        if "orderId" in params:
            mine = [trade for trade in mine if trade["orderId"] == params["orderId"]]
        if "fromId" in params:
            return [trade for trade in mine if trade["id"] >= params["fromId"]][:limit]
        return mine[:limit] if "orderId" in params else mine[-limit:]

    def account(self, params: Mapping[str, Any]) -> Any:
        return {"balances": [{"asset": a, "free": free, "locked": "0"} for a, free in self.balances.items()]}

    # The server

    async def tell(self, event: dict[str, Any]) -> None:
        """An event on every connection."""
        for link in list(self.links):
            await link.send(json.dumps({"event": event}))

    def _shake(self, link: ServerConnection, request: Request) -> Response | None:
        self.shaken_ms.append(time.time_ns() // 1_000_000)
        refusal, self.refuse_handshake = self.refuse_handshake, None
        if refusal is None:
            return None
        status, headers = refusal
        return Response(status.value, status.phrase, Headers({"Content-Length": "0", **headers}), b"")

    async def _serve(self, link: ServerConnection) -> None:
        self.links.append(link)
        try:
            async for text in link:
                if answer := self._answer(json.loads(text)):
                    await link.send(json.dumps(answer))
        finally:
            self.links.remove(link)

    def _answer(self, request: dict[str, Any]) -> dict[str, Any] | None:
        method, params = request["method"], request.get("params", {})
        self.asked.append((method, params))
        try:
            result = self.methods[method](params)
        except Refused as error:
            data = {"data": {"retryAfter": error.retry_after_ms}} if error.retry_after_ms else {}
            body = {"code": error.code, "msg": error.message} | data
            return {"id": request["id"], "status": error.status, "error": body}
        return None if result is None else {"id": request["id"], "status": 200, "result": result}

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[Server]:
        async with serve(self._serve, HOST, 0, process_request=self._shake, max_size=None, compression=None) as server:
            self.port = next(iter(server.sockets)).getsockname()[1]
            yield server

    def connector(self, folder: Path, keys: Credentials = KEYS, **settings: Any) -> BinanceConnector:
        """A connector that takes it for an exchange."""
        chosen = GatewaySettings(folder, **({"recv_window_ms": 100} | settings))
        return BinanceConnector(lambda: (HOST, self.port), lambda: keys, SCALE, chosen, replays=False)
