"""Adds STOP_LOSS sales, cancels, locked coins and quotes to the simulated exchange.

As at Binance, a stop locks its coins, is triggered by a trade, may then expire with a remainder, and gets another
client order id when it is cancelled. Under `trouble`, its events on the user stream come late or never.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.lab.simulation.exchange import (
    LOOKUP_LAG_S_MAX,
    PRICE,
    PROCESSING_S_MAX,
    SYMBOLS,
    Exchange,
    Json,
    Order,
    Respond,
    drop_response,
    error_response,
    result_response,
)
from core.lab.simulation.scheduler import Scheduler

CLOSE_MIN: Final = 95
"""The lowest close. Every level lies below it, so only a dip reaches a stop."""
DIP_PRICE: Final = 80
BOOK_LOTS: Final = 100
_OPEN: Final = ("PENDING_NEW", "NEW", "PARTIALLY_FILLED")


@dataclass(eq=False, slots=True)
class Stop(Order):
    trigger: int = 0
    lookup_lag_s: float = 0.0
    stream_lag_s: float | None = 0.0
    """The delay of the order's events; None if they are lost."""
    cancel_id: str = ""


class StopExchange(Exchange):
    """A simulated exchange with one spot account."""

    order_types = ("LIMIT", "STOP_LOSS")

    def __init__(self, scheduler: Scheduler, chance: random.Random, counts: Counter[str]) -> None:
        super().__init__(scheduler, chance, counts)
        self.kept_lots = chance.choice((0, 500, 500))
        """The owner's own coins of each symbol. If there are any, the exchange does not refuse a double sale."""
        self.on_order: Callable[[Json], None] = lambda params: None
        """Called for each order that arrives in time, before the exchange checks it."""
        self.on_trigger: Callable[[Stop], None] = lambda stop: None

    def position(self, symbol: str) -> int:
        """Return the lots that the swarm has bought and not sold."""
        return int(self.changes(self.trades)[symbol[:3]])

    def offered_lots(self, symbol: str) -> int:
        """Return the lots that the open sales, including stops, may still sell."""
        sales = [each for each in self.orders if each.symbol == symbol and each.side < 0 and each.status in _OPEN]
        return sum(each.quantity - sum(trade.quantity for trade in each.trades) for each in sales)

    def open_stops(self, symbol: str) -> list[Stop]:
        """Return the stops that rest, or that the exchange is still processing."""
        return [each for each in self._stops(symbol) if each.status in _OPEN]

    def resting_stops(self, symbol: str) -> list[Stop]:
        return [each for each in self._stops(symbol) if each.status == "NEW"]

    def move_prices(self, chance: random.Random) -> None:
        for symbol in SYMBOLS:
            self._quote(symbol, chance.randint(CLOSE_MIN, PRICE))

    def dip(self, symbol: str, duration_s: float) -> None:
        """Let the price fall to `DIP_PRICE` and recover. A dip without a duration is one trade that no quote shows."""
        self.prices[symbol] = DIP_PRICE
        for stop in self.resting_stops(symbol):
            if stop.trigger >= DIP_PRICE:
                self._trigger(stop)
        if duration_s:
            self._quote(symbol, DIP_PRICE)
        self._after(duration_s, self._quote, symbol, CLOSE_MIN)

    def cancel_by_hand(self, stop: Stop) -> None:
        self._end_by_cancel(stop, f"web_{stop.id}")

    def _stops(self, symbol: str) -> list[Stop]:
        return [each for each in self.orders if isinstance(each, Stop) and each.symbol == symbol]

    def _after(self, delay_s: float, callback: Callable[..., object], *arguments: object) -> None:
        self.busy_until_s = max(self.busy_until_s, self._scheduler.now_s + delay_s)
        self._scheduler.world.after(delay_s, callback, *arguments)

    def _quote(self, symbol: str, price: int) -> None:
        self.prices[symbol] = price
        for stream in self.quote_streams:
            stream(symbol, price)

    def _place(self, params: Json, respond: Respond) -> None:
        self.on_order(params)
        symbol = params["symbol"]
        free_lots = self.kept_lots + self.position(symbol) - self.offered_lots(symbol)
        if params["side"] == "SELL" and int(params["quantity"]) > free_lots:
            respond(error_response(400, -2010, "Account has insufficient balance for requested action."))
        elif params["type"] == "LIMIT":
            super()._place(params, respond)
        elif self._is_troubled("refused stops", 0.15):
            respond(error_response(400, -1013, "Filter failure: MAX_NUM_ALGO_ORDERS"))
        elif (response := self._disturb_response("stops", respond)) is not None:
            self._after(self._processing_s("stops"), self._rest, self._add_stop(params), response)

    def _add_stop(self, params: Json) -> Stop:
        stop = Stop(
            id=len(self.orders) + 1,
            client_id=params["newClientOrderId"],
            symbol=params["symbol"],
            side=-1,
            quantity=int(params["quantity"]),
            limit=0,
            status="PENDING_NEW",
            trigger=int(params.get("stopPrice", 0)),
        )
        if self._is_troubled("stale lookups of stops", 0.6):
            stop.lookup_lag_s = self._extreme(LOOKUP_LAG_S_MAX)
        if self._is_troubled("stops with late or lost events", 0.6):
            stop.stream_lag_s = self._chance.choice((0.5, 4.0, None))
        self.orders.append(stop)
        return stop

    def _disturb_response(self, requests: str, respond: Respond) -> Respond | None:
        """Return where the result of a request goes, or None if the request fails without any effect."""
        if self._is_troubled(f"lost responses to {requests}", 0.2):
            return drop_response
        if not self._is_troubled(f"{requests} with unknown outcome", 0.25):
            return respond
        respond(error_response(503, -1007, "Execution status unknown."))
        return self._chance.choice((drop_response, None))

    def _processing_s(self, requests: str) -> float:
        return self._extreme(PROCESSING_S_MAX) if self._is_troubled(f"slow {requests}", 0.4) else 0.002

    def _rest(self, stop: Stop, respond: Respond) -> None:
        if stop.trigger >= self.prices[stop.symbol]:
            stop.status = "REJECTED"
            self._counts["stops that would trigger at once"] += 1
            respond(error_response(400, -2010, "Order would trigger immediately."))
            return
        self._counts["stops"] += 1
        self._change(stop, "NEW", {})
        respond(result_response(self._order_row(stop, stop.status, 0)))

    def _trigger(self, stop: Stop) -> None:
        self.on_trigger(stop)
        lots = self._chance.choice((stop.quantity, stop.quantity, stop.quantity // 2))
        self._counts["stops that expire with a remainder"] += lots < stop.quantity
        if lots > 1 and self._chance.random() < 0.4:
            self._match(stop, 1, stop.lookup_lag_s, None)
            lots -= 1
        self._match(stop, lots, stop.lookup_lag_s, drop_response)
        self.busy_until_s = max(self.busy_until_s, self._scheduler.now_s + stop.lookup_lag_s)

    def _cancel(self, params: Json, respond: Respond) -> None:
        if (response := self._disturb_response("cancels", respond)) is not None:
            self._after(self._processing_s("cancels"), self._process_cancel, params, response)

    def _process_cancel(self, params: Json, respond: Respond) -> None:
        for stop in self.resting_stops(params["symbol"]):
            if stop.client_id == params["origClientOrderId"]:
                self._counts["cancelled stops"] += 1
                self._end_by_cancel(stop, params.get("newClientOrderId", f"cancel_{stop.id}"))
                respond(result_response(self._order_row(stop, stop.status, 0)))
                return
        super()._cancel(params, respond)

    def _end_by_cancel(self, stop: Stop, cancel_id: str) -> None:
        stop.cancel_id = cancel_id
        self._change(stop, "CANCELED", {"c": cancel_id, "C": stop.client_id})

    def _change(self, stop: Stop, status: str, details: Json) -> None:
        stop.status = status
        self._publish(stop, {"x": status} | details)
        self._after(stop.lookup_lag_s, setattr, stop, "visible", (status, 0))

    def _send_event(self, order: Order, stream: Respond, event: Json) -> None:
        if not isinstance(order, Stop) or order.stream_lag_s == 0.0:
            stream(event)
        elif order.stream_lag_s is not None:
            self._after(order.stream_lag_s, stream, event)

    def _order_row(self, order: Order, status: str, trades: int) -> Json:
        row = super()._order_row(order, status, trades)
        if isinstance(order, Stop) and status == "CANCELED":
            row["clientOrderId"] = order.cancel_id
        return row

    def _answer(self, method: str, params: Json) -> Json:
        if method == "order.test":
            is_refused = self._is_troubled("refused trials of stops", 0.15)
            return error_response(400, -1013, "Filter failure: NOTIONAL") if is_refused else result_response({})
        if method != "depth":
            return super()._answer(method, params)
        price = self.prices[params["symbol"]]
        return result_response({"bids": [[str(price), str(BOOK_LOTS)]], "asks": [[str(price + 1), str(BOOK_LOTS)]]})

    def _balances(self) -> list[Json]:
        rows = {row["asset"]: row for row in super()._balances()}
        for symbol in SYMBOLS:
            row = rows[symbol[:3]]
            held = float(row["free"]) + self.kept_lots
            locked = sum(each.quantity for each in self._stops(symbol) if each.visible == ("NEW", 0))
            locked = max(0, min(locked, int(held)))  # Each order lags by itself, so two locks may overlap.
            row.update(free=str(held - locked), locked=str(locked))
        return list(rows.values())
