"""OKX v5. The status `mmp_canceled` is from other projects' notes on OKX's API reference."""

from __future__ import annotations

from typing import Any

from tests.support.gateway.ccxt_forms.form import MS, Fill, Form, Order, Row, Selection


class Okx(Form):
    market = "{}-USDT"
    places = ("/trade/batch-orders", "/trade/order")
    client_id_field = "clOrdId"
    quantity_field = "sz"
    progress = ("live", "partially_filled", "filled")
    ends = ("canceled", "mmp_canceled")
    fee_assets = ("BTC", "USDT")

    def order(self, order: Order) -> Row:
        return {
            "ordId": self.order_id(order),
            "clOrdId": order.client_id,
            "instId": self.market_id(order.base),
            "instType": "SPOT",
            "state": self.status(order),
            "side": order.side,
            "ordType": "limit",
            "px": order.price,
            "sz": order.quantity,
            "accFillSz": order.filled,
            "cTime": str(MS),
            "uTime": str(MS),
        }

    def trade(self, fill: Fill) -> Row:
        return {
            "tradeId": str(fill.number),
            "billId": str(10 * fill.number),
            "ordId": self.order_id(fill.order),
            "instId": self.market_id(fill.order.base),
            "side": fill.order.side,
            "fillPx": fill.price,
            "fillSz": fill.quantity,
            "fee": -fill.fee,
            "feeCcy": fill.fee_asset,
            "execType": "T",
            "ts": str(fill.ms),
        }

    def placed(self, order: Order) -> Any:
        return [{"ordId": self.order_id(order), "clOrdId": order.client_id, "sCode": "0"}]

    def respond(self, path: str, found: Selection) -> Any:
        match path:
            case "/api/v5/trade/order":
                return [found.order]
            case "/api/v5/trade/cancel-order":
                return [{"ordId": found.order["ordId"], "sCode": "0"}]
            case "/api/v5/trade/orders-pending":
                return found.open
            case "/api/v5/trade/fills-history":
                return found.trades
            case "/api/v5/account/balance":
                rows = [
                    {
                        "ccy": held.asset,
                        "eq": held.total,
                        "availEq": "",
                        "availBal": held.free,
                        "frozenBal": held.locked,
                    }
                    for held in found.holdings
                ]
                return [{"details": rows}]
        return None

    def envelope(self, result: Any) -> Any:
        return {"code": "0", "msg": "", "data": result}

    def events(self, order: Order, fill: Fill | None) -> list[Any]:
        row = self.order(order)
        if fill:
            row |= {"tradeId": str(fill.number), "fillPx": fill.price, "fillSz": fill.quantity}
            row |= {"fillFee": -fill.fee, "fillFeeCcy": fill.fee_asset, "fillTime": str(fill.ms)}
        return [{"arg": {"channel": "orders", "instType": "SPOT"}, "data": [row]}]
