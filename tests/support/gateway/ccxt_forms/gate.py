"""Gate v4. The values of `finish_as` are from a copy of Gate's API reference."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Gate(Form):
    market = "{}_USDT"
    places = ("/spot/orders",)
    client_id_field = "text"
    quantity_field = "amount"
    progress = ("open", "open", "filled")
    ends = (
        "cancelled",
        "liquidate_cancelled",
        "depth_not_enough",
        "trader_not_enough",
        "small",
        "ioc",
        "poc",
        "fok",
        "stp",
        "price_protect_cancelled",
        "unknown",
    )
    partial_end = "ioc"
    waits = ("unknown",)
    fee_assets = ("BTC", "USDT", "GT")
    ends_by_status = False

    def _terms(self, order: Order) -> Row:
        return {
            "id": self.order_id(order),
            "text": order.client_id,
            "currency_pair": self.market_id(order.base),
            "finish_as": self.status(order),
            "account": "spot",
            "type": "limit",
            "side": order.side,
            "price": order.price,
            "amount": order.quantity,
            "left": order.left,
            "filled_total": order.value,
            "create_time_ms": MS,
            "update_time_ms": MS,
        }

    def order(self, order: Order) -> Row:
        end = "cancelled" if order.left else "closed"
        return self._terms(order) | {"status": "open" if order.is_open else end}

    def trade(self, fill: Fill) -> Row:
        fee = {"fee": fill.fee, "fee_currency": fill.fee_asset, "gt_fee": "0", "point_fee": "0"}
        if fill.fee_asset == "GT":
            fee |= {"fee": "0", "fee_currency": fill.order.base, "gt_fee": fill.fee}
        return fee | {
            "id": str(fill.number),
            "order_id": self.order_id(fill.order),
            "currency_pair": self.market_id(fill.order.base),
            "side": fill.order.side,
            "role": "taker",
            "price": fill.price,
            "amount": fill.quantity,
            "create_time_ms": f"{fill.ms}.123",
        }

    def placed(self, order: Order) -> Any:
        return self.order(order)

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v4/spot/open_orders":
                return [{"currency_pair": row["currency_pair"], "orders": [row]} for row in found.open]
            case "/api/v4/spot/orders":
                return found.open if found.fields["status"] == "open" else found.ended
            case "/api/v4/spot/orders/{id}":
                return found.order
            case "/api/v4/spot/my_trades":
                return found.trades
            case "/api/v4/spot/accounts":
                return [
                    {"currency": held.asset, "available": held.free, "locked": held.locked} for held in found.holdings
                ]
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        change = "update" if fill else "put"
        row = self._terms(order) | {"event": change if order.is_open else "finish"}
        return [{"channel": "spot.orders", "event": "update", "result": [row]}]
