"""MEXC Spot v3, whose REST API resembles that of Binance. The stream uses the protobuf schema that ccxt ships."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.binance import Binance
from tests.support.gateway.ccxt_forms.form import MS, Fill, Order, Row

_STATUS_CODES = {"NEW": 1, "FILLED": 2, "PARTIALLY_FILLED": 3, "CANCELED": 4, "PARTIALLY_CANCELED": 5}


class Mexc(Binance):
    order_id_form = "C02__{}"
    ends = ("CANCELED", "PARTIALLY_CANCELED")
    partial_end = "PARTIALLY_CANCELED"
    waits = ()
    fee_assets = ("BTC", "USDT", "MX")

    def order(self, order: Order) -> Row:
        return super().order(order) | {"orderId": self.order_id(order)}

    def trade(self, fill: Fill) -> Row:
        return super().trade(fill) | {"id": f"{fill.number}X1", "orderId": self.order_id(fill.order)}

    def placed(self, order: Order) -> Any:
        return {"symbol": self.market_id(order.base), "orderId": self.order_id(order), "orderListId": -1}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        from ccxt.protobuf.mexc.PushDataV3ApiWrapper_pb2 import PushDataV3ApiWrapper

        row = {
            "id": self.order_id(order),
            "clientId": order.client_id,
            "price": str(order.price),
            "quantity": str(order.quantity),
            "orderType": 1,
            "tradeType": 1 if order.side == "buy" else 2,
            "remainQuantity": str(order.left),
            "cumulativeQuantity": str(order.filled),
            "status": _STATUS_CODES.get(self.status(order), 99),
            "createTime": MS,
        }
        message = PushDataV3ApiWrapper(
            channel="spot@private.orders.v3.api.pb", symbol=self.market_id(order.base), privateOrders=row
        )
        return [message.SerializeToString()]
