"""WhiteBIT v4.

The statuses that ccxt lacks, and that an immediate order ends as `PARTIALLY_FILLED`, are from other clients' source.
Descriptions of `dealOrderId` disagree, so it alternates here between the order's own id and the counterparty's.
"""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Whitebit(Form):
    market = "{}_USDT"
    places = ("/order/new",)
    client_id_field = "clientOrderId"
    quantity_field = "amount"
    progress = ("NEW", "PARTIALLY_FILLED", "FILLED")
    ends = ("CANCELED", "CANCELED_STP", "CANCELED_TAKER_BAND", "CANCELED_RPI", "DELISTING")
    partial_end = "PARTIALLY_FILLED"
    waits = ("OPEN",)
    fee_assets = ("USDT", "WBT")
    ends_by_status = False

    def _terms(self, order: Order) -> Row:
        return {
            "clientOrderId": order.client_id,
            "market": self.market_id(order.base),
            "side": order.side,
            "type": "limit",
            "price": order.price,
            "amount": order.quantity,
            "dealStock": order.filled,
            "dealMoney": order.value,
        }

    def order(self, order: Order) -> Row:
        if order.is_open:
            return self._terms(order) | {"orderId": order.number, "left": order.left, "timestamp": MS / 1e3}
        return self._terms(order) | {"id": order.number, "status": self.status(order), "ctime": MS / 1e3}

    def trade(self, fill: Fill) -> Row:
        return {
            "id": fill.number,
            "orderId": fill.order.number,
            "side": fill.order.side,
            "role": 2,
            "price": fill.price,
            "amount": fill.quantity,
            "deal": fill.value,
            "fee": fill.fee,
            "feeAsset": fill.fee_asset,
            "time": fill.ms / 1e3,
        }

    def placed(self, order: Order) -> Any:
        return self._terms(order) | {"orderId": order.number, "left": order.left, "status": self.status(order)}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v4/order/cancel":
                return found.order
            case "/api/v4/orders":
                return found.open
            case "/api/v4/trade-account/order/history":
                return {found.fields["market"]: found.ended}
            case "/api/v4/trade-account/order":
                return {"records": [_deal(row) for row in found.trades]}
            case "/api/v4/trade-account/executed-history":
                return found.trades
            case "/api/v4/trade-account/balance":
                return {held.asset: {"available": held.free, "freeze": held.locked} for held in found.holdings}
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        change = 2 if fill else 1
        row = {
            "id": order.number,
            "client_order_id": order.client_id,
            "market": self.market_id(order.base),
            "type": 1,
            "side": 2 if order.side == "buy" else 1,
            "price": order.price,
            "amount": order.quantity,
            "left": order.left,
            "deal_stock": order.filled,
            "deal_money": order.value,
            "ctime": MS / 1e3,
            "mtime": MS / 1e3,
        }
        return [{"id": None, "method": "ordersPending_update", "params": [change if order.is_open else 3, row]}]


def _deal(trade: Row) -> Row:
    row = {key: value for key, value in trade.items() if key not in ("orderId", "side")}
    return row | {"dealOrderId": trade["orderId"] if trade["id"] % 2 else 6400}
