"""Corrections for the exchanges whose messages ccxt translates incompletely.

ccxt keeps the exchange's own message under `info`, so most corrections read a field from there. The cases of
`tests/integration/gateway/test_ccxt_conformance.py` show why each is needed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

from core.exchanges.connectors.ccxt.order_ids import SAME_API
from core.market.live.responses import decimal_of

Row = Mapping[str, Any]
"""One of ccxt's unified structures: an order or a trade."""

_UNIX_MS_MAX: Final = 10**14
_EPOCH: Final = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True)
class Dialect:
    """The corrections for one exchange. An order's status of None means that the order must be looked up."""

    open_statuses: tuple[str, ...] = ()
    """Statuses of an open order that ccxt passes on untranslated, in lower case."""
    final_statuses: Mapping[str, str] = field(default_factory=dict)
    """ccxt's word for each final status that it passes on untranslated, keyed in lower case."""
    streamed_market: tuple[str, str] | None = None
    """The key of a stream message's orders, and the key of each order's market id. Set if ccxt fails on an order in a
    market that is not loaded."""
    order_params: Mapping[str, str] = field(default_factory=dict)
    """Parameters that are sent with every order."""
    streams_fills: bool = False
    """Whether `streamed` gives an order the key `fill`, so that the stream can replace the queries for its trades."""

    def prepare(self, exchange: Any) -> None:
        """Adapt a new ccxt exchange object."""
        if self.streamed_market is not None:
            orders_key, market_key = self.streamed_market
            _drop_streamed(
                exchange, orders_key, lambda row: market_key in row and row[market_key] not in exchange.markets_by_id
            )

    def order(self, order: Row) -> Row:
        """Correct an order from a response or from the stream."""
        status = str(order.get("status")).lower()
        if status == "canceling" or status in self.open_statuses:
            return {**order, "status": "open"}
        return {**order, "status": self.final_statuses.get(status, order.get("status"))}

    def streamed(self, order: Row) -> Row:
        """Correct an order from the stream, before `order` is applied."""
        return order

    def trade(self, trade: Row) -> Row:
        return trade

    def trades_of(self, order: Row, trades: Sequence[Row]) -> list[Row]:
        """Select the trades to book from the response to a request for an order's trades."""
        return [trade for trade in trades if str(trade["order"]) == str(order["id"])]


def _drop_streamed(exchange: Any, orders_key: str, is_foreign: Callable[[Row], bool]) -> None:
    """Remove the orders of other markets from each stream message, before ccxt parses the message."""
    handle_message = exchange.handle_message

    def is_other(row: object) -> bool:
        return isinstance(row, dict) and is_foreign(row)

    def handle_loaded(client: Any, message: Any) -> None:
        rows = message.get(orders_key) if isinstance(message, dict) else None
        if isinstance(rows, list):
            handle_message(client, {**message, orders_key: [row for row in rows if not is_other(row)]})
        elif not is_other(rows):
            handle_message(client, message)

    exchange.handle_message = handle_loaded


class _Bitget(Dialect):
    def streamed(self, order: Row) -> Row:
        """Use the total filled quantity. ccxt takes that of the latest fill."""
        info = order["info"]
        return {**order, "filled": info.get("accBaseVolume") or info.get("cumExecQty")}

    def trade(self, trade: Row) -> Row:
        """Count a commission that was deducted in BGB as a cost, whichever sign ccxt gives it."""
        detail = trade["info"].get("feeDetail")
        if not isinstance(detail, dict) or detail.get("deduction") != "yes":
            return trade
        cost = abs(decimal_of(trade["fee"]["cost"]))
        return {**trade, "fee": {**trade["fee"], "cost": f"{cost:f}"}}


class _Bitvavo(Dialect):
    def trades_of(self, order: Row, trades: Sequence[Row]) -> list[Row]:
        """Select nothing until every trade has settled, because only a settled trade has its commission."""
        selected = super().trades_of(order, trades)
        if any(trade["info"].get("settled") is False for trade in selected):
            return []
        return selected


class _Bybit(Dialect):
    def prepare(self, exchange: Any) -> None:
        """Ignore derivatives. They share the order stream with spot orders, and a perpetual has its pair's id."""
        _drop_streamed(exchange, "data", lambda row: row.get("category", "spot") != "spot")

    def trade(self, trade: Row) -> Row:
        """Recognise a commission in MNT. ccxt infers the asset from the side, and would charge the purchased coin."""
        if trade["info"].get("feeCurrency") != "MNT":
            return trade
        return {**trade, "fee": {**trade["fee"], "currency": "MNT"}}


class _Gate(Dialect):
    def order(self, order: Row) -> Row:
        """Take the state from `status` or `event`. ccxt reads `finish_as`, a growing list of causes."""
        info = order["info"]
        if info.get("status") == "open":
            return {**order, "status": "open"}
        has_ended = info.get("status") in ("closed", "cancelled") or info.get("event") == "finish"
        if has_ended and order["status"] != "closed":
            return {**order, "status": "canceled"}
        return order


class _Kraken(Dialect):
    def prepare(self, exchange: Any) -> None:
        handle_message = exchange.handle_message
        parse_balance = exchange.parse_balance

        def handle_executions(client: Any, message: Any) -> None:
            if not isinstance(message, dict) or message.get("channel") != "executions":
                handle_message(client, message)
            elif message.get("type") != "snapshot":  # It comes before reconciliation has said which ids are ours.
                # ccxt would pass a message that begins with a trade only to its stream of trades.
                exchange.handle_orders(client, message)

        exchange.handle_message = handle_executions
        exchange.parse_balance = lambda response: exchange.safe_balance(_with_rewards(parse_balance(response)))

    def streamed(self, order: Row) -> Row:
        """Read our id and the quantities. ccxt takes `order_userref` for the id, and `cum_qty` for the amount."""
        info = order["info"]
        corrected = {**order, "clientOrderId": info.get("cl_ord_id"), "filled": None, "fill": _kraken_fill(info)}
        if order["status"] != "closed" and "order_qty" not in info:
            corrected["amount"] = None
        if info.get("cum_qty") is not None:
            corrected["filled"] = _text(info["cum_qty"])
        elif info.get("exec_type") == "trade":
            corrected["status"] = None
        return corrected


def _kraken_fill(event: Row) -> Row | None:
    """Return an event of Kraken's stream as a ccxt trade without a symbol, or None unless it is a complete fill."""
    if event.get("exec_type") != "trade" or not all(map(event.get, ("exec_id", "fees", "side", "timestamp"))):
        return None
    # The history may round its times to 0.1 ms. A later time there would make it list this fill as a newer trade.
    time = datetime.fromisoformat(event["timestamp"]) + timedelta(microseconds=50)
    return {
        "id": event["exec_id"],
        "timestamp": (time - _EPOCH) // timedelta(milliseconds=1),
        "side": event["side"],
        "amount": _text(event["last_qty"]),
        "price": _text(event["last_price"]),
        "fees": [{"currency": fee["asset"], "cost": _text(fee["qty"])} for fee in event["fees"]],
        "takerOrMaker": "maker" if event.get("liquidity_ind") == "m" else "taker",
    }


def _text(number: object) -> str:
    """Return a JSON number without an exponent."""
    return f"{Decimal(str(number)):f}"


def _with_rewards(balance: Row) -> dict[str, Any]:
    """Add Kraken's balances that earn rewards automatically, such as `USDT.F`, to the asset as which they trade.

    Staked and other allocated balances (`.S`, `.M` and `.B`) stay separate.
    """
    merged: dict[str, Any] = {"info": balance["info"]}
    for name in balance["total"]:
        amounts = merged.setdefault(name.removesuffix(".F"), {"total": "0", "used": "0"})
        for part in ("total", "used"):
            amount = decimal_of(amounts[part]) + decimal_of(balance[part][name] or 0)
            amounts[part] = f"{amount:f}"
    return merged


class _Kucoin(Dialect):
    def prepare(self, exchange: Any) -> None:
        parse_ws_order = exchange.parse_ws_order

        def parse_in_ms(order: Row, market: object = None) -> Any:
            # KuCoin has sent `orderTime` in nanoseconds, which ccxt takes for milliseconds.
            order_time = int(order.get("orderTime") or 0)
            if order_time > _UNIX_MS_MAX:
                order = {**order, "orderTime": order_time // 1_000_000}
            return parse_ws_order(order, market)

        exchange.parse_ws_order = parse_in_ms


class _Whitebit(Dialect):
    def trades_of(self, order: Row, trades: Sequence[Row]) -> list[Row]:
        """Select every trade: the response covers one order, and its `dealOrderId` may be the counterparty's."""
        return list(trades)


_DIALECTS: Final = {
    "binance": Dialect(open_statuses=("pending_new",)),
    "bitget": _Bitget(),
    "bitvavo": _Bitvavo(),
    "bybit": _Bybit(),
    "cryptocom": Dialect(open_statuses=("new", "pending")),
    "gate": _Gate(streamed_market=("result", "currency_pair")),
    "htx": Dialect(streamed_market=("data", "symbol")),
    # By default a sale pays its commission in the asset sold, although its trades state it in the quote currency.
    "kraken": _Kraken(order_params={"oflags": "fciq"}, streams_fills=True),
    "kucoin": _Kucoin(),
    "okx": Dialect(final_statuses={"mmp_canceled": "canceled"}, streamed_market=("data", "instId")),
    "whitebit": _Whitebit(open_statuses=("new",)),
}


def dialect_of(exchange: str) -> Dialect:
    """Return the corrections for an exchange, given its id in ccxt."""
    return _DIALECTS.get(SAME_API.get(exchange, exchange), Dialect())
