"""MEXC Spot v3, whose REST API resembles that of Binance. The stream sends protobuf messages."""

from __future__ import annotations

from functools import cache
from typing import Any

from tests.support.gateway.ccxt_forms.binance import Binance
from tests.support.gateway.ccxt_forms.form import MS, Fill, Order, Row

_STATUS_CODES = {"NEW": 1, "FILLED": 2, "PARTIALLY_FILLED": 3, "CANCELED": 4, "PARTIALLY_CANCELED": 5}
# The names, numbers and types of the fields of MEXC's `PrivateOrdersV3Api` that the tests send.
_ORDER_FIELDS = (
    ("id", 1, "TYPE_STRING"),
    ("clientId", 2, "TYPE_STRING"),
    ("price", 3, "TYPE_STRING"),
    ("quantity", 4, "TYPE_STRING"),
    ("orderType", 7, "TYPE_INT32"),
    ("tradeType", 8, "TYPE_INT32"),
    ("remainQuantity", 11, "TYPE_STRING"),
    ("cumulativeQuantity", 13, "TYPE_STRING"),
    ("status", 15, "TYPE_INT32"),
    ("createTime", 16, "TYPE_INT64"),
)


@cache
def _stream_message_class() -> Any:
    """Return the part of MEXC's `PushDataV3ApiWrapper` that carries an order. From 4.6 on, ccxt has no such class."""
    from google.protobuf import descriptor_pb2, message_factory

    schema = descriptor_pb2.FileDescriptorProto(name="mexc.proto", syntax="proto3")
    order = schema.message_type.add(name="Order")
    for name, number, kind in _ORDER_FIELDS:
        order.field.add(name=name, number=number, type=kind)
    wrapper = schema.message_type.add(name="Wrapper")
    wrapper.field.add(name="channel", number=1, type="TYPE_STRING")
    wrapper.field.add(name="symbol", number=3, type="TYPE_STRING")
    wrapper.field.add(name="privateOrders", number=304, type="TYPE_MESSAGE", type_name=".Order")
    return message_factory.GetMessages([schema])["Wrapper"]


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
        message = _stream_message_class()(
            channel="spot@private.orders.v3.api.pb", symbol=self.market_id(order.base), privateOrders=row
        )
        return [message.SerializeToString()]
