"""Crypto.com Exchange v1. The statuses `NEW` and `PENDING` are assumed."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Cryptocom(Form):
    market = "{}_USDT"
    order_id_form = "6{:018}"
    places = ("/create-order",)
    client_id_field = "client_oid"
    quantity_field = "quantity"
    progress = ("ACTIVE", "ACTIVE", "FILLED")
    ends = ("CANCELED", "EXPIRED", "REJECTED")
    waits = ("NEW", "PENDING")
    fee_assets = ("BTC", "USDT", "CRO")

    def order(self, order: Order) -> Row:
        return self.placed(order) | {
            "instrument_name": self.market_id(order.base),
            "status": self.status(order),
            "side": order.side.upper(),
            "order_type": "LIMIT",
            "limit_price": order.price,
            "quantity": order.quantity,
            "cumulative_quantity": order.filled,
            "cumulative_value": order.value,
            "create_time": MS,
            "update_time": MS,
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "trade_id": self.order_id_form.format(fill.number),
            "order_id": self.order_id(fill.order),
            "instrument_name": self.market_id(fill.order.base),
            "side": fill.order.side.upper(),
            "traded_price": fill.price,
            "traded_quantity": fill.quantity,
            "fees": -fill.fee,
            "fee_instrument_name": fill.fee_asset,
            "create_time": fill.ms,
        }

    def placed(self, order: Order) -> Any:
        return {"order_id": self.order_id(order), "client_oid": order.client_id}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/exchange/v1/private/cancel-order":
                return {"order_id": found.order["order_id"]}
            case "/exchange/v1/private/get-open-orders":
                return {"data": found.open}
            case "/exchange/v1/private/get-order-history":
                return {"data": found.ended}
            case "/exchange/v1/private/get-trades":
                return {"data": found.trades}
            case "/exchange/v1/private/user-balance":
                rows = [
                    {"instrument_name": held.asset, "quantity": held.total, "reserved_qty": held.locked}
                    for held in found.holdings
                ]
                return {"data": [{"position_balances": rows}]}
        return None

    def envelope(self, result: Any) -> Any:
        return {"code": 0, "result": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        result = {"channel": "user.order", "subscription": "user.order", "data": [self.order(order)]}
        return [{"method": "subscribe", "code": 0, "result": result}]
