"""KuCoin Spot. The stream's `orderTime` is in nanoseconds, as in ccxt's sample."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Kucoin(Form):
    market = "{}-USDT"
    order_id_form = "65ab{:020x}"
    places = ("/api/v1/orders", "/api/v1/hf/orders")
    client_id_field = "clientOid"
    quantity_field = "size"
    progress = ("open", "match", "filled")
    ends = ("canceled",)
    waits = ("update",)
    fee_assets = ("USDT", "KCS")
    ends_by_status = False

    def _terms(self, order: Order) -> Row:
        return {
            "clientOid": order.client_id,
            "symbol": self.market_id(order.base),
            "side": order.side,
            "price": order.price,
            "size": order.quantity,
        }

    def order(self, order: Order) -> Row:
        return self._terms(order) | {
            "id": self.order_id(order),
            "type": "limit",
            "isActive": order.is_open,
            "cancelExist": not order.is_open and order.left > 0,
            "dealSize": order.filled,
            "dealFunds": order.value,
            "stop": "",
            "tradeType": "TRADE",
            "createdAt": MS,
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "tradeId": str(fill.number),
            "orderId": self.order_id(fill.order),
            "symbol": self.market_id(fill.order.base),
            "side": fill.order.side,
            "liquidity": "taker",
            "price": fill.price,
            "size": fill.quantity,
            "funds": fill.value,
            "fee": fill.fee,
            "feeCurrency": fill.fee_asset,
            "createdAt": fill.ms,
        }

    def placed(self, order: Order) -> Any:
        return {"orderId": self.order_id(order)}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v1/order/client-order/{id}":
                return {"cancelledOrderId": found.order["id"]}
            case "/api/v1/orders":
                return {"items": found.open if found.fields["status"] == "active" else found.ended}
            case "/api/v1/fills":
                return {"items": found.trades}
            case "/api/v1/hf/orders/client-order/{id}":
                return {"clientOid": found.order["clientOid"]}
            case "/api/v1/hf/orders/active":
                return list(map(_high_frequency, found.open))
            case "/api/v1/hf/orders/done":
                return {"items": list(map(_high_frequency, found.ended))}
            case "/api/v1/hf/fills":
                return {"items": [trade | {"id": 10 * int(trade["tradeId"])} for trade in found.trades]}
            case "/api/v1/accounts":
                return [
                    {
                        "currency": held.asset,
                        "type": found.fields["type"],
                        "balance": held.total,
                        "available": held.free,
                        "holds": held.locked,
                    }
                    for held in found.holdings
                ]
        return None

    def envelope(self, result: Any) -> Any:
        return {"code": "200000", "data": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        row = self._terms(order) | {
            "orderId": self.order_id(order),
            "orderType": "limit",
            "type": self.status(order),
            "status": "open" if order.is_open else "done",
            "filledSize": order.filled,
            "remainSize": order.left if order.is_open else "0",
            "orderTime": MS * 1_000_000,
            "ts": MS * 1_000_000,
        }
        rows = []
        if fill:
            trade = {"tradeId": str(fill.number), "matchPrice": fill.price, "matchSize": fill.quantity}
            rows.append(row | trade | {"type": "match", "status": "match"})
        if not fill or not order.is_open:
            rows.append(row)
        header = {"type": "message", "topic": "/spotMarket/tradeOrders", "subject": "orderChange"}
        return [header | {"data": each} for each in rows]


def _high_frequency(order: Row) -> Row:
    return {key: value for key, value in order.items() if key not in ("isActive", "stop")} | {
        "active": order["isActive"]
    }
