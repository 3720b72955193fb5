"""Bybit v5, unified account. Assumed: `feeCurrency` names MNT if the commission was paid in MNT."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Bybit(Form):
    places = ("/v5/order/create",)
    client_id_field = "orderLinkId"
    quantity_field = "qty"
    progress = ("New", "PartiallyFilled", "Filled")
    ends = ("Cancelled", "PartiallyFilledCanceled", "Rejected", "Deactivated")
    partial_end = "PartiallyFilledCanceled"
    waits = ("Created",)
    fee_assets = ("BTC", "MNT")

    def order(self, order: Order) -> Row:
        return self.placed(order) | {
            "symbol": self.market_id(order.base),
            "orderStatus": self.status(order),
            "side": order.side.title(),
            "orderType": "Limit",
            "price": order.price,
            "qty": order.quantity,
            "cumExecQty": order.filled,
            "cumExecValue": order.value,
            "leavesQty": order.left if order.is_open else "0",
            "createdTime": str(MS),
            "updatedTime": str(MS),
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "symbol": self.market_id(fill.order.base),
            "orderId": self.order_id(fill.order),
            "execId": str(2 * 10**18 + fill.number),
            "side": fill.order.side.title(),
            "execPrice": fill.price,
            "execQty": fill.quantity,
            "execFee": fill.fee,
            "feeCurrency": fill.fee_asset,
            "execTime": str(fill.ms),
            "isMaker": False,
        }

    def placed(self, order: Order) -> Any:
        return {"orderId": self.order_id(order), "orderLinkId": order.client_id}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/v5/order/cancel":
                return {"orderId": found.order["orderId"]}
            case "/v5/order/realtime":
                return {"list": found.open}
            case "/v5/order/history":
                return {"list": found.ended}
            case "/v5/execution/list":
                return {"list": found.trades, "nextPageCursor": found.cursor}
            case "/v5/account/wallet-balance":
                coins = [
                    {"coin": held.asset, "walletBalance": held.total, "locked": held.locked, "availableToWithdraw": ""}
                    for held in found.holdings
                ]
                return {"list": [{"accountType": "UNIFIED", "coin": coins}]}
        return None

    def envelope(self, result: Any) -> Any:
        return {"retCode": 0, "retMsg": "OK", "result": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        return [{"topic": "order", "creationTime": MS, "data": [self.order(order) | {"category": "spot"}]}]
