"""Bitvavo v2. Assumed: a fill has no commission until it is `settled`."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Bitvavo(Form):
    market = "{}-USDT"
    order_id_form = "00000000-0000-4000-8000-{:012}"
    places = ("/v2/order",)
    client_id_field = "clientOrderId"
    quantity_field = "amount"
    progress = ("new", "partiallyFilled", "filled")
    ends = (
        "canceled",
        "canceledAuction",
        "canceledSelfTradePrevention",
        "canceledIOC",
        "canceledFOK",
        "canceledMarketProtection",
        "canceledPostOnly",
        "expired",
        "rejected",
    )
    stop_type = ("orderType", "stopLoss")

    def _terms(self, order: Order) -> Row:
        kind = {"orderType": "limit", "price": order.price}
        status = self.status(order)
        if order.is_stop:
            kind = {"orderType": "stopLoss", "triggerAmount": order.price, "triggerPrice": order.price}
            status = "awaitingTrigger" if status == "new" else status
        return kind | {
            "orderId": self.order_id(order),
            "clientOrderId": order.client_id,
            "market": self.market_id(order.base),
            "status": status,
            "side": order.side,
            "amount": order.quantity,
            "amountRemaining": order.left,
            "created": MS,
        }

    def _fill(self, fill: Fill) -> Row:
        row = {
            "id": self.order_id_form.format(fill.number),
            "timestamp": fill.ms,
            "amount": fill.quantity,
            "price": fill.price,
            "taker": True,
            "settled": fill.is_settled,
        }
        if fill.is_settled:
            row |= {"fee": fill.fee, "feeCurrency": fill.fee_asset}
        return row

    def order(self, order: Order) -> Row:
        fills = [self._fill(fill) for fill in order.fills]
        return self._terms(order) | {"filledAmount": order.filled, "filledAmountQuote": order.value, "fills": fills}

    def trade(self, fill: Fill) -> Row:
        return self._fill(fill) | {
            "orderId": self.order_id(fill.order),
            "market": self.market_id(fill.order.base),
            "side": fill.order.side,
        }

    def placed(self, order: Order) -> Any:
        return self.order(order)

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/v2/order" if not (found.open or found.ended):
                from ccxt import OrderNotFound

                raise OrderNotFound('bitvavo {"errorCode":240,"error":"No order found."}')
            case "/v2/order":
                return found.order
            case "/v2/ordersOpen":
                return found.open
            case "/v2/orders":
                return found.open + found.ended
            case "/v2/trades":
                return found.trades
            case "/v2/balance":
                return [
                    {"symbol": held.asset, "available": held.free, "inOrder": held.locked} for held in found.holdings
                ]
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        return [self._terms(order) | {"event": "order"}]
