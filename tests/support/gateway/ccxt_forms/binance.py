"""Binance Spot. The status `PENDING_NEW` is assumed."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Binance(Form):
    places = ("/api/v3/order",)
    client_id_field = "clientOrderId"
    quantity_field = "quantity"
    progress = ("NEW", "PARTIALLY_FILLED", "FILLED")
    ends = ("CANCELED", "EXPIRED", "EXPIRED_IN_MATCH", "REJECTED")
    partial_end = "EXPIRED"
    waits = ("PENDING_NEW", "PENDING_CANCEL")
    fee_assets = ("BTC", "USDT", "BNB")

    def order(self, order: Order) -> Row:
        return {
            "symbol": self.market_id(order.base),
            "orderId": order.number,
            "clientOrderId": order.client_id,
            "status": self.status(order),
            "type": "LIMIT",
            "side": order.side.upper(),
            "price": order.price,
            "origQty": order.quantity,
            "executedQty": order.filled,
            "cummulativeQuoteQty": order.value,
            "time": MS,
            "updateTime": MS,
        }

    def trade(self, fill: Fill) -> Row:
        return _terms(fill) | {
            "symbol": self.market_id(fill.order.base),
            "id": fill.number,
            "orderId": fill.order.number,
            "time": fill.ms,
            "isBuyer": fill.order.side == "buy",
            "isMaker": False,
        }

    def placed(self, order: Order) -> Any:
        return self.order(order) | {"fills": [_terms(fill) | {"tradeId": fill.number} for fill in order.fills]}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v3/order":
                return found.order
            case "/api/v3/openOrders":
                return found.open
            case "/api/v3/myTrades":
                return found.trades
            case "/api/v3/account":
                return {
                    "balances": [
                        {"asset": held.asset, "free": held.free, "locked": held.locked} for held in found.holdings
                    ]
                }
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        event = {
            "e": "executionReport",
            "s": self.market_id(order.base),
            "i": order.number,
            "c": order.client_id,
            "C": "",
            "S": order.side.upper(),
            "o": "LIMIT",
            "q": order.quantity,
            "p": order.price,
            "x": order.status or "NEW",
            "X": self.status(order),
            "z": order.filled,
            "Z": order.value,
            "O": MS,
            "T": MS,
        }
        if fill:
            event |= {"x": "TRADE", "t": fill.number, "l": fill.quantity, "L": fill.price, "T": fill.ms}
            event |= {"n": fill.fee, "N": fill.fee_asset, "m": False}
        if order.status == "CANCELED":
            event |= {"c": "id-of-the-cancel", "C": order.client_id}
        return [{"subscriptionId": 0, "event": event}]


def _terms(fill: Fill) -> Row:
    return {"price": fill.price, "qty": fill.quantity, "commission": fill.fee, "commissionAsset": fill.fee_asset}
