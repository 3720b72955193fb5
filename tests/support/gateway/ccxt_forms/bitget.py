"""Bitget v2, classic account. No sample shows the sign of a commission in BGB, so the signs alternate here."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Bitget(Form):
    places = ("/place-order",)
    client_id_field = "clientOid"
    quantity_field = "size"
    progress = ("live", "partially_filled", "filled")
    ends = ("cancelled",)
    waits = ("init", "new")
    fee_assets = ("BTC", "USDT", "BGB")

    def _terms(self, order: Order) -> Row:
        return self.placed(order) | {
            "status": self.status(order),
            "side": order.side,
            "orderType": "limit",
            "price": order.price,
            "cTime": str(MS),
            "uTime": str(MS),
        }

    def order(self, order: Order) -> Row:
        return self._terms(order) | {
            "symbol": self.market_id(order.base),
            "size": order.quantity,
            "baseVolume": order.filled,
            "quoteVolume": order.value,
        }

    def trade(self, fill: Fill) -> Row:
        fee = {"deduction": "no", "feeCoin": fill.fee_asset, "totalFee": -fill.fee}
        if fill.fee_asset == "BGB":
            fee |= {"deduction": "yes", "totalFee": fill.fee if fill.number % 2 else -fill.fee}
        return {
            "symbol": self.market_id(fill.order.base),
            "orderId": self.order_id(fill.order),
            "tradeId": str(10**18 + fill.number),
            "side": fill.order.side,
            "priceAvg": fill.price,
            "size": fill.quantity,
            "amount": fill.value,
            "feeDetail": fee,
            "tradeScope": "taker",
            "cTime": str(fill.ms),
        }

    def placed(self, order: Order) -> Any:
        return {"orderId": self.order_id(order), "clientOid": order.client_id}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v2/spot/trade/orderInfo":
                return [found.order]
            case "/api/v2/spot/trade/cancel-order":
                return {"orderId": found.order["orderId"]}
            case "/api/v2/spot/trade/unfilled-orders":
                return found.open
            case "/api/v2/spot/trade/fills":
                return found.trades
            case "/api/v2/spot/account/assets":
                return [
                    {"coin": held.asset, "available": held.free, "frozen": held.locked, "locked": "0"}
                    for held in found.holdings
                ]
        return None

    def envelope(self, result: Any) -> Any:
        return {"code": "00000", "msg": "success", "data": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        row = self._terms(order) | {
            "instId": self.market_id(order.base),
            "newSize": order.quantity,
            "accBaseVolume": order.filled,
        }
        if fill:
            row |= {"baseVolume": fill.quantity, "fillPrice": fill.price, "tradeId": str(10**18 + fill.number)}
        channel = {"instType": "SPOT", "channel": "orders", "instId": "default"}
        return [{"action": "snapshot", "arg": channel, "data": [row]}]
