"""HTX Spot. A trade in the order stream has no commission. The status `canceling` is assumed."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Htx(Form):
    market = "{}usdt"
    places = ("/orders/place",)
    client_id_field = "clientOrderId"
    quantity_field = "amount"
    progress = ("submitted", "partial-filled", "filled")
    ends = ("canceled", "partial-canceled")
    partial_end = "partial-canceled"
    waits = ("created", "canceling")
    fee_assets = ("BTC", "USDT", "HTX")

    def order(self, order: Order) -> Row:
        return {
            "id": order.number,
            "client-order-id": order.client_id,
            "symbol": self.market_id(order.base),
            "state": self.status(order),
            "type": f"{order.side}-limit",
            "price": order.price,
            "amount": order.quantity,
            "field-amount": order.filled,
            "field-cash-amount": order.value,
            "created-at": MS,
        }

    def trade(self, fill: Fill) -> Row:
        fee = {"filled-fees": fill.fee, "fee-currency": fill.fee_asset.lower(), "filled-points": "0"}
        if fill.fee_asset == "HTX":
            fee = {"filled-fees": "0", "fee-currency": "btc", "filled-points": fill.fee, "fee-deduct-currency": "htx"}
        return fee | {
            "id": 500_000 + fill.number,
            "trade-id": fill.number,
            "order-id": fill.order.number,
            "symbol": self.market_id(fill.order.base),
            "type": f"{fill.order.side}-limit",
            "price": fill.price,
            "filled-amount": fill.quantity,
            "role": "taker",
            "created-at": fill.ms,
        }

    def placed(self, order: Order) -> Any:
        return self.order_id(order)

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/v1/account/accounts":
                return [{"id": 5, "type": "spot", "state": "working"}]
            case "/v1/order/orders/getClientOrder":
                return found.order
            case "/v1/order/orders/submitCancelClientOrder":
                return 7
            case "/v1/order/openOrders":
                return found.open
            case "/v1/order/matchresults" | "/v1/order/orders/{id}/matchresults":
                return found.trades
            case "/v1/account/accounts/5/balance":
                rows = [
                    {"currency": held.asset.lower(), "type": kind, "balance": amount}
                    for held in found.holdings
                    for kind, amount in (("trade", held.free), ("frozen", held.locked))
                ]
                return {"id": 5, "type": "spot", "list": rows}
        return None

    def envelope(self, result: Any) -> Any:
        return {"status": "ok", "data": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        row = {
            "eventType": "creation",
            "symbol": self.market_id(order.base),
            "orderId": order.number,
            "clientOrderId": order.client_id,
            "orderStatus": self.status(order),
            "type": f"{order.side}-limit",
            "orderPrice": order.price,
            "orderSize": order.quantity,
        }
        if fill or not order.is_open:
            row |= {"eventType": "cancellation", "execAmt": order.filled, "remainAmt": order.left}
        if fill:
            row |= {"eventType": "trade", "tradeId": fill.number, "tradeTime": fill.ms, "aggressor": True}
            row |= {"tradePrice": fill.price, "tradeVolume": fill.quantity}
        return [{"action": "push", "ch": "orders#*", "data": row}]
