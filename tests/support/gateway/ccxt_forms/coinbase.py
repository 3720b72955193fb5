"""Coinbase Advanced Trade. The open statuses are from other projects' notes on Coinbase's API reference."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection, iso


class Coinbase(Form):
    market = "{}-USDT"
    order_id_form = "00000000-0000-4000-8000-{:012}"
    places = ("/brokerage/orders",)
    client_id_field = "client_order_id"
    quantity_field = "base_size"
    progress = ("OPEN", "OPEN", "FILLED")
    ends = ("CANCELLED", "EXPIRED", "FAILED")
    waits = ("PENDING", "QUEUED", "CANCEL_QUEUED", "EDIT_QUEUED")

    def _ids(self, order: Order) -> Row:
        return {
            "order_id": self.order_id(order),
            "client_order_id": order.client_id,
            "product_id": self.market_id(order.base),
        }

    def order(self, order: Order) -> Row:
        return self._ids(order) | {
            "status": self.status(order),
            "side": order.side.upper(),
            "order_type": "LIMIT",
            "order_configuration": {"limit_limit_gtc": {"base_size": order.quantity, "limit_price": order.price}},
            "filled_size": order.filled,
            "created_time": iso(MS),
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "trade_id": self.order_id_form.format(fill.number),
            "order_id": self.order_id(fill.order),
            "product_id": self.market_id(fill.order.base),
            "side": fill.order.side.upper(),
            "price": fill.price,
            "size": fill.quantity,
            "size_in_quote": False,
            "commission": fill.fee,
            "trade_time": iso(fill.ms),
        }

    def placed(self, order: Order) -> Any:
        return {"success": True, "success_response": self._ids(order)}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v3/brokerage/orders/batch_cancel":
                return {"results": [{"success": True, "order_id": found.order["order_id"]}]}
            case "/api/v3/brokerage/orders/historical/batch" if "OPEN" in found.fields.values():
                return {"orders": found.open}
            case "/api/v3/brokerage/orders/historical/batch":
                return {"orders": found.open + found.ended}
            case "/api/v3/brokerage/orders/historical/fills":
                return {"fills": found.trades, "cursor": found.cursor}
            case "/api/v3/brokerage/accounts":
                accounts = [
                    {
                        "type": "ACCOUNT_TYPE_CRYPTO",
                        "available_balance": {"value": held.free, "currency": held.asset},
                        "hold": {"value": held.locked, "currency": held.asset},
                    }
                    for held in found.holdings
                ]
                return {"accounts": accounts, "has_next": False}
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        row = self._ids(order) | {
            "status": self.status(order),
            "order_side": order.side.upper(),
            "order_type": "Limit",
            "cumulative_quantity": order.filled,
            "leaves_quantity": order.left if order.is_open else "0",
            "creation_time": iso(MS),
        }
        return [{"channel": "user", "events": [{"type": "update", "orders": [row]}]}]
