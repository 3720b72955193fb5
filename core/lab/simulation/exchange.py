"""An exchange that speaks the part of Binance Spot's WebSocket API that the gateway uses.

Like Binance, it accepts a client order id again once the first order is closed, checks a request's receive window
against its own clock, may take 10 s to process an order, and answers lookups from data that may be 5 s old. It shares
no code with the gateway. Prices and quantities are whole numbers; fees are multiples of 0.25, which
floats hold exactly.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, Final

from core.lab.simulation.scheduler import START_S, Scheduler

SYMBOLS: Final = ("AAAUSD", "BBBUSD")
PRICE: Final = 100
PRICE_MIN: Final = 91
"""Prices move between this and `PRICE`, so that a position limit always allows the same number of lots."""
QUOTE, THIRD = "USD", "BNB"
THIRD_PRICE: Final = 4
FUNDS: Final = 1_000_000
"""The account's starting cash and `THIRD` asset. Like the log, it starts without positions, and may go short."""
PROCESSING_S_MAX: Final = 9.9
LOOKUP_LAG_S_MAX: Final = 4.9


class Fees(Enum):
    """The asset in which a trade's fee is paid."""

    QUOTE = auto()
    RECEIVED = auto()
    THIRD = auto()


Json = dict[str, Any]
Respond = Callable[[Json], None]


@dataclass(frozen=True, slots=True)
class Trade:
    id: int
    order: Order
    quantity: int
    time_ms: int
    price: int
    fee: float
    fee_asset: str


@dataclass(eq=False, slots=True)
class Order:
    id: int
    client_id: str
    symbol: str
    side: int
    quantity: int
    limit: int
    """The limit price; 0 for a market order."""
    status: str = "NEW"
    trades: list[Trade] = field(default_factory=list)
    visible: tuple[str, int] | None = None
    """The status and the number of trades that lookups return; None while lookups do not find the order yet."""

    @property
    def is_by_hand(self) -> bool:
        return self.client_id.startswith("web_")


class Exchange:
    """A simulated exchange with one account.

    `trouble` scales the probability of errors and delays, which stay within Binance's documented bounds.
    """

    order_types: tuple[str, ...] = ("LIMIT",)

    def __init__(self, scheduler: Scheduler, chance: random.Random, counts: Counter[str]) -> None:
        self.trouble = 0.0
        self.is_liquid = False
        """Whether every order is filled in one trade."""
        self.fees = Fees.QUOTE
        self.prices = dict.fromkeys(SYMBOLS, PRICE)
        self.deposits: Counter[str] = Counter()
        """Deposits minus withdrawals, by asset."""
        self.orders: list[Order] = []
        self.trades: list[Trade] = []
        self.streams: list[Respond] = []
        self.quote_streams: list[Callable[[str, int], None]] = []
        """On a live market, the receivers of each symbol's new price."""
        self.busy_until_s = 0.0
        """The simulated time by which every accepted order has been processed and is visible to lookups."""
        self.on_request: Callable[[str, int], None] = lambda client_id, valid_until_ms: None
        """Called for each request to place an order, even a rejected one, with its id and the end of its validity."""
        self.on_cancel: Callable[[str], None] = lambda client_id: None
        self.on_trade: Callable[[Trade], None] = lambda trade: None
        self._scheduler, self._chance, self._counts = scheduler, chance, counts

    def handle(self, request: Json, respond: Respond) -> None:
        method, params = request["method"], request.get("params", {})
        if method == "order.place":
            self.on_request(params["newClientOrderId"], params["timestamp"] + params["recvWindow"])
        now_ms = self._now_ms()
        if "timestamp" in params and not now_ms - params["recvWindow"] <= params["timestamp"] < now_ms + 1_000:
            self._counts["requests outside their window"] += 1
            respond(error_response(400, -1021, "Timestamp for this request is outside of the recvWindow."))
        elif method == "order.place":
            self._place(params, respond)
        elif method == "order.cancel":
            self.on_cancel(params["origClientOrderId"])
            self._cancel(params, respond)
        else:
            respond(self._answer(method, params))

    def move_prices(self, chance: random.Random) -> None:
        self.prices = {symbol: chance.randint(PRICE_MIN, PRICE) for symbol in SYMBOLS}

    def trade_by_hand(self, symbol: str, lots: int) -> None:
        """Fill a market order of the account's owner; `lots` is negative for a sale."""
        number = len(self.orders) + 1
        self.orders.append(Order(number, f"web_{number}", symbol, 1 if lots > 0 else -1, abs(lots), 0))
        self._match(self.orders[-1], abs(lots), 0.0, drop_response)

    def changes(self, trades: list[Trade]) -> dict[str, float]:
        """Return, by asset, how the deposits and `trades` have changed the account."""
        held = {asset: float(self.deposits[asset]) for asset in (QUOTE, THIRD, *(symbol[:3] for symbol in SYMBOLS))}
        for trade in trades:
            held[trade.order.symbol[:3]] += trade.order.side * trade.quantity
            held[QUOTE] -= trade.order.side * trade.quantity * trade.price
            held[trade.fee_asset] -= trade.fee
        return held

    def _now_ms(self) -> int:
        return START_S * 1_000 + int(self._scheduler.now_s * 1e3)

    def _is_troubled(self, what: str, share: float) -> bool:
        is_troubled = self._chance.random() < self.trouble * share
        self._counts[what] += is_troubled
        return is_troubled

    def _place(self, params: Json, respond: Respond) -> None:
        chance, name = self._chance, params["newClientOrderId"]
        if any(each.client_id == name and each.status in ("NEW", "PARTIALLY_FILLED") for each in self.orders):
            respond(error_response(400, -2010, "Duplicate order sent."))
            return
        if self._is_troubled("refused orders", 0.1):
            respond(error_response(400, -2010, "Account has insufficient balance for requested action."))
            return
        if self._is_troubled("errors with unknown outcome", 0.3):
            status, code = chance.choice(((503, -1007), (400, -1006), (400, -1999)))
            respond(error_response(status, code, "Execution status unknown."))
            if chance.random() < 0.3:
                return
            respond = drop_response
        side = 1 if params["side"] == "BUY" else -1
        order = Order(len(self.orders) + 1, name, params["symbol"], side, int(params["quantity"]), int(params["price"]))
        self.orders.append(order)
        self._counts["orders"] += 1
        end_s = self._extreme(PROCESSING_S_MAX) if self._is_troubled("slow orders", 0.6) else 0.002
        lag_s = self._extreme(LOOKUP_LAG_S_MAX) if self._is_troubled("stale lookups", 0.6) else 0.0
        lots = order.quantity if self.is_liquid else chance.choice((order.quantity,) * 4 + (0, order.quantity // 2))
        after = self._scheduler.world.after
        if lots > 1 and chance.random() < 0.4:
            after(end_s * chance.choice((0.0, 0.5)), self._match, order, 1, lag_s, None)
            lots -= 1
        after(end_s, self._match, order, lots, lag_s, respond)
        self.busy_until_s = max(self.busy_until_s, self._scheduler.now_s + end_s + lag_s)

    def _cancel(self, params: Json, respond: Respond) -> None:
        """Refuse the cancel, because an immediate-or-cancel order never rests in the book."""
        self._counts["refused cancels"] += 1
        respond(error_response(400, -2011, "Unknown order sent."))

    def _extreme(self, most_s: float) -> float:
        return self._chance.choice((most_s, self._chance.uniform(0.0, most_s)))

    def _match(self, order: Order, lots: int, lag_s: float, respond: Respond | None) -> None:
        """Fill `lots` of an order. If `respond` is given, expire the rest of the order and send the response."""
        if lots:
            price = self.prices[order.symbol]
            price = (min if order.side > 0 else max)(price, order.limit or price)
            trade = Trade(len(self.trades) + 1, order, lots, self._now_ms(), price, *self._fee(order))
            self.trades.append(trade)
            order.trades.append(trade)
            order.status = "FILLED" if _filled(order.trades) == order.quantity else "PARTIALLY_FILLED"
            self._counts["fills"] += 1
            self.on_trade(trade)
            fee = {"n": str(trade.fee), "N": trade.fee_asset}
            self._publish(order, {"x": "TRADE", "t": trade.id, "l": str(lots), "L": str(price)} | fee)
        if respond is not None:
            if order.status != "FILLED":
                order.status = "EXPIRED"
                self._publish(order, {"x": "EXPIRED"})
            fills = [_trade_row(trade) | {"tradeId": trade.id} for trade in order.trades]
            respond(result_response(self._order_row(order, order.status, len(order.trades)) | {"fills": fills}))
        self._scheduler.world.after(lag_s, setattr, order, "visible", (order.status, len(order.trades)))

    def _fee(self, order: Order) -> tuple[float, str]:
        if self.fees is Fees.THIRD:
            self._counts["fees in a third asset"] += 1
            return 1 / THIRD_PRICE, THIRD
        if self.fees is Fees.RECEIVED and order.side > 0:
            self._counts["fees in the base asset"] += 1
            return 0.25, order.symbol[:3]
        return 1, QUOTE

    def _publish(self, order: Order, details: Json) -> None:
        event = {"e": "executionReport", "s": order.symbol, "c": order.client_id, "C": "", "i": order.id, "N": "USD"}
        event |= {"S": "BUY" if order.side > 0 else "SELL", "X": order.status, "z": str(_filled(order.trades))}
        for stream in self.streams:
            self._send_event(order, stream, {"event": event | details | {"T": self._now_ms()}})

    def _send_event(self, order: Order, stream: Respond, event: Json) -> None:
        stream(event)

    def _order_row(self, order: Order, status: str, trades: int) -> Json:
        return {
            "symbol": order.symbol,
            "orderId": order.id,
            "clientOrderId": order.client_id,
            "status": status,
            "executedQty": str(_filled(order.trades[:trades])),
            "transactTime": self._now_ms(),
            "updateTime": self._now_ms(),
        }

    def _answer(self, method: str, params: Json) -> Json:
        match method:
            case "time":
                return result_response({"serverTime": self._now_ms()})
            case "exchangeInfo":
                rows = [_symbol_row(symbol) | {"orderTypes": self.order_types} for symbol in SYMBOLS]
                return result_response({"symbols": rows})
            case "userDataStream.subscribe.signature":
                return result_response({})
            case "avgPrice":
                return result_response({"price": str(self.prices.get(params["symbol"], THIRD_PRICE))})
            case "order.status" | "openOrders.status":
                return self._look_up(params)
            case "myTrades":
                return result_response([_trade_row(trade) for trade in self._trades_of(params)])
            case "account.status":
                return result_response({"balances": self._balances()})
        raise NotImplementedError(f"the simulated exchange has no method {method}")

    def _look_up(self, params: Json) -> Json:
        rows = [self._order_row(order, *order.visible) for order in self.orders if order.visible is not None]
        if "symbol" not in params:
            return result_response([row for row in rows if row["status"] in ("NEW", "PARTIALLY_FILLED")])
        for row in reversed(rows):
            if row["orderId"] == params.get("orderId") or row["clientOrderId"] == params.get("origClientOrderId"):
                return result_response(row)
        return error_response(400, -2013, "Order does not exist.")

    def _visible_trades(self) -> list[Trade]:
        return [each for each in self.trades if each in each.order.trades[: (each.order.visible or ("", 0))[1]]]

    def _trades_of(self, params: Json) -> list[Trade]:
        found = [
            trade
            for trade in self._visible_trades()
            if trade.order.symbol == params["symbol"]
            and trade.order.id == params.get("orderId", trade.order.id)
            and trade.id >= params.get("fromId", 0)
        ]
        return found[: params["limit"]] if "fromId" in params else found[-params["limit"] :]

    def _balances(self) -> list[Json]:
        changes = self.changes(self._visible_trades())
        changes[QUOTE] += FUNDS
        changes[THIRD] += FUNDS
        return [{"asset": asset, "free": str(amount), "locked": "0"} for asset, amount in changes.items()]


def _filled(trades: list[Trade]) -> int:
    return sum(trade.quantity for trade in trades)


def _trade_row(trade: Trade) -> Json:
    order = trade.order
    row = {"symbol": order.symbol, "id": trade.id, "orderId": order.id, "isBuyer": order.side > 0}
    row |= {"price": str(trade.price), "qty": str(trade.quantity), "commission": str(trade.fee)}
    return row | {"commissionAsset": trade.fee_asset, "time": trade.time_ms}


def _symbol_row(symbol: str) -> Json:
    filters = [{"filterType": "PRICE_FILTER", "tickSize": "1"}, {"filterType": "LOT_SIZE", "stepSize": "1"}]
    return {"symbol": symbol, "status": "TRADING", "baseAsset": symbol[:3], "quoteAsset": "USD", "filters": filters}


def result_response(result: object) -> Json:
    return {"status": 200, "result": result}


def error_response(status: int, code: int, text: str) -> Json:
    return {"status": status, "error": {"code": code, "msg": text}}


def drop_response(response: Json) -> None:
    """Drop a response, because it is lost, or the client has already received an error instead."""
