"""Kraken Spot, with WebSocket v2.

The suffixes of balances are from copies of Kraken's API reference. Assumed: an order's first update has `cl_ord_id`,
and later updates do not, which is the less favourable case. The counter is that of "Spot REST rate limits".
"""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection, iso


class Kraken(Form):
    order_id_form = "OAAAAA-BBBBB-{:06}"
    places = ("/AddOrder",)
    client_id_field = "cl_ord_id"
    quantity_field = "volume"
    progress = ("open", "open", "closed")
    ends = ("canceled", "expired")
    waits = ("pending",)
    stop_type = ("ordertype", "stop-loss")

    def counted(self, path: str) -> int:
        return {"AddOrder": 0, "CancelOrder": 0, "TradesHistory": 2}.get(path.rpartition("/")[2], 1)

    def market_id(self, base: str = "BTC") -> str:
        return super().market_id(base).replace("BTC", "XBT")

    def order(self, order: Order) -> Row:
        return {
            "id": self.order_id(order),
            "cl_ord_id": order.client_id,
            "userref": 0,
            "status": self.status(order),
            "descr": {
                "pair": self.market_id(order.base),
                "type": order.side,
                "ordertype": "stop-loss" if order.is_stop else "limit",
                "price": order.price,
            },
            "vol": order.quantity,
            "vol_exec": order.filled,
            "cost": order.value,
            "opentm": MS / 1e3,
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "id": f"TAAAAA-BBBBB-{fill.number:06}",
            "ordertxid": self.order_id(fill.order),
            "trade_id": fill.number,
            "pair": self.market_id(fill.order.base),
            "type": fill.order.side,
            "ordertype": "limit",
            "price": fill.price,
            "vol": fill.quantity,
            "fee": fill.fee,
            "time": fill.ms / 1e3,
        }

    def placed(self, order: Order) -> Any:
        kind = "stop loss" if order.is_stop else "limit"
        text = f"{order.side} {order.quantity} {self.market_id(order.base)} @ {kind} {order.price}"
        return {"txid": [self.order_id(order)], "descr": {"order": text}}

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/0/private/CancelOrder":
                return {"count": 1}
            case "/0/private/OpenOrders":
                return {"open": _by_id(found.open)}
            case "/0/private/ClosedOrders":
                return {"closed": _by_id(found.ended)}
            case "/0/private/TradesHistory":
                return {"trades": _by_id(found.trades)}
            case "/0/private/BalanceEx":
                return {
                    "XXBT" if held.asset == "BTC" else held.asset: {"balance": held.total, "hold_trade": held.locked}
                    for held in found.holdings
                }
        return None

    def envelope(self, result: Any) -> Any:
        return {"error": [], "result": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        terms = {"symbol": f"{order.base}/USDT", "side": order.side, "order_type": "limit"}
        total = {"cum_qty": float(order.filled)}
        if fill:
            trade = {"trade_id": fill.number, "last_qty": float(fill.quantity), "last_price": float(fill.price)}
            trade |= {"exec_id": self.trade(fill)["id"], "timestamp": iso(fill.ms), "liquidity_ind": "t"}
            trade["fees"] = [{"asset": fill.fee_asset, "qty": float(fill.fee)}]
            status = "partially_filled" if order.left else "filled"
            rows = [terms | trade | {"exec_type": "trade", "order_status": status}]
            if not order.left:
                rows.append(_change("filled") | total)
        elif order.status:
            rows = [_change(order.status) | total]
        else:
            terms |= {"cl_ord_id": order.client_id, "order_qty": float(order.quantity)}
            rows = [_change("pending_new") | terms, _change("new")]
        common = {"order_id": self.order_id(order), "order_userref": 0, "timestamp": iso(MS)}
        return [{"channel": "executions", "type": "update", "data": [common | row]} for row in rows]


def _change(status: str) -> Row:
    return {"exec_type": status, "order_status": status}


def _by_id(rows: list[Row]) -> Row:
    return {row.pop("id"): row for row in rows}
