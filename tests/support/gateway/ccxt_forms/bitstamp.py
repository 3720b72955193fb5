"""Bitstamp v2.

The stream's amounts follow a sample in ccxt 4.5.98. Assumed: the status `Expired`; and in the stream
`client_order_id`, and that `amount_traded` covers only the latest fill, which is the less favourable case.
"""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection, iso


class Bitstamp(Form):
    market = "{}usdt"
    places = ("/buy/btcusdt/", "/sell/btcusdt/")
    client_id_field = "client_order_id"
    quantity_field = "amount"
    progress = ("Open", "Open", "Finished")
    ends = ("Canceled", "Expired")
    waits = ("In Queue", "Cancel pending")

    def order(self, order: Order) -> Row:
        fills = [_terms(fill) | {"tid": fill.number, "price": fill.price} for fill in order.fills]
        return self.placed(order) | {"amount": order.left, "status": self.status(order), "transactions": fills}

    def trade(self, fill: Fill) -> Row:
        base = fill.order.base.lower()
        sign = 1 if fill.order.side == "buy" else -1
        return _terms(fill) | {
            "id": fill.number,
            "order_id": fill.order.number,
            base: sign * fill.quantity,
            "usdt": -sign * fill.value,
            f"{base}_usdt": float(fill.price),
        }

    def placed(self, order: Order) -> Any:
        return {
            "id": self.order_id(order),
            "client_order_id": order.client_id,
            "currency_pair": f"{order.base}/USDT",
            "type": "0" if order.side == "buy" else "1",
            "price": order.price,
            "amount": order.quantity,
            "datetime": _time(MS),
        }

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v2/order_status/":
                return {key: found.order[key] for key in ("id", "client_order_id", "status", "transactions")}
            case "/api/v2/cancel_order/":
                return _listed(found.order)
            case "/api/v2/open_orders/all/":
                return [_listed(row) for row in found.open]
            case "/api/v2/user_transactions/" | "/api/v2/user_transactions/btcusdt/":
                return found.trades
            case "/api/v2/account_balances/":
                return [
                    {
                        "currency": held.asset.lower(),
                        "total": held.total,
                        "available": held.free,
                        "reserved": held.locked,
                    }
                    for held in found.holdings
                ]
        return None

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        if order.base != "BTC":
            return []  # each market has its own channel
        event = "order_changed" if fill or order.status else "order_created"
        if not order.is_open:
            event = "order_deleted"
        row = {
            "id": order.number,
            "id_str": self.order_id(order),
            "client_order_id": order.client_id,
            "order_type": int(order.side == "sell"),
            "datetime": str(MS // 1000),
            "amount_str": order.left,
            "amount_traded": fill.quantity if fill else "0",
            "amount_at_create": order.quantity,
            "price_str": order.price,
        }
        return [{"channel": "private-my_orders_btcusdt-5", "event": event, "data": row}]


def _time(unix_ms: int) -> str:
    return iso(unix_ms).replace("T", " ").removesuffix("Z")


def _terms(fill: Fill) -> Row:
    return {
        "type": "2",
        fill.order.base.lower(): fill.quantity,
        "usdt": fill.value,
        "fee": fill.fee,
        "datetime": _time(fill.ms),
    }


def _listed(order: Row) -> Row:
    return {key: value for key, value in order.items() if key not in ("status", "transactions")}
