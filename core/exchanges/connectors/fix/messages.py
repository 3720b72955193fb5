"""Translates between standard FIX 4.4 messages and the gateway's records, for one market."""

from __future__ import annotations

from decimal import Decimal
from typing import Final

from core.exchanges.connectors.connector import AccountTrade, VenueTrade, VenueUpdate
from core.exchanges.connectors.ranges import checked_account_trade, checked_trade, checked_update
from core.exchanges.connectors.trade_numbers import is_number, number_by_time, number_of
from core.exchanges.protocols.fix.message import LOT_STEP, PRICE_STEP, FixError, FixMessage, body_of, unix_of
from core.market.live.responses import INTEGER_BOUND, decimal_of, integer_of
from core.model.orders import OrderRequest, TimeInForce
from core.model.records import OrderState
from core.model.scale import DecimalScale, MarketScale

Pairs = list[tuple[int, str | int]]

_ENDS: Final = {
    "2": OrderState.FILLED,
    "4": OrderState.CANCELLED,
    "8": OrderState.REJECTED,
    "C": OrderState.EXPIRED,
}
_FOR_THE_DAY: Final = "3B"
"""OrdStatus values "done for day" and "calculated". Such an order is still open if it has a LeavesQty."""
_LIVES: Final = "01579ADE"
"""OrdStatus values of a live order: new, partially filled, replaced, stopped, suspended, pending new, accepted for
bidding, pending replace."""
PENDING: Final = frozenset("6AE")
"""ExecTypes (150) of undecided requests: pending cancel, pending new, pending replace."""
CORRECTION: Final = frozenset("GH")
"""ExecTypes of a trade correction and a trade cancel."""
_TRADE: Final = frozenset("F12")
"""ExecTypes of a fill; 1 and 2 are those of FIX 4.2, which some parties still write."""
_REASONS: Final = {"C": "not filled at once", "4": "cancelled", "3": "done for the day", "B": "done for the day"}
_TIME_IN_FORCE: Final = {
    TimeInForce.GTC: "1",
    TimeInForce.IOC: "3",
    TimeInForce.FOK: "4",
    TimeInForce.POST_ONLY: "1",
}


class FixMessages:
    """Builds FIX message bodies and parses reports. A malformed report raises FixError or ValueError."""

    def __init__(self, scale: MarketScale, numbers_trades: bool = True) -> None:
        """`numbers_trades` is True if the venue's trade ids are increasing numbers, by which trades can be queried."""
        self._scale = scale
        self._numbers_trades = numbers_trades

    def new_order(self, request: OrderRequest, sent: str) -> Pairs:
        """Return the body of a NewOrderSingle."""
        scale = self._scale
        pairs: Pairs = [
            (11, request.client_order_id),
            (55, scale.instruments[request.instrument]),
            (54, _side(request)),
            (60, sent),
            (38, scale.lots[request.instrument].text(request.quantity_lots)),
            (40, "2" if request.limit_ticks else "1"),
            (59, _TIME_IN_FORCE[request.time_in_force]),
        ]
        if request.limit_ticks:
            pairs.append((44, scale.ticks[request.instrument].text(request.limit_ticks)))
        if request.time_in_force is TimeInForce.POST_ONLY:
            pairs.append((18, "6"))
        return pairs

    def cancel(self, request: OrderRequest, cancel_id: str, sent: str) -> Pairs:
        """Return the body of an OrderCancelRequest."""
        quantity = self._scale.lots[request.instrument].text(request.quantity_lots)
        pairs = [*self.names(request), (41, request.client_order_id), (60, sent), (38, quantity)]
        return [(tag, cancel_id if tag == 11 else value) for tag, value in pairs]

    def names(self, request: OrderRequest) -> Pairs:
        """Return the fields that identify an order, as in an OrderStatusRequest."""
        return [
            (11, request.client_order_id),
            (55, self._scale.instruments[request.instrument]),
            (54, _side(request)),
        ]

    def client_order_id(self, message: FixMessage) -> str:
        """Return the client order id in an ExecutionReport. The report of a cancel carries it in OrigClOrdID (41)."""
        return message.get(41) or message.text(11)

    def is_ours(self, message: FixMessage) -> bool:
        """Return whether a report is for an instrument of this session; the account may also trade others."""
        return message.get(55) in self._scale.index

    def is_foreign(self, message: FixMessage) -> bool:
        """Return whether a position or a trade is in a symbol that this session does not trade. The cash is not."""
        return message.get(55) is not None and message.get(707) != "CASH" and not self.is_ours(message)

    def update(self, message: FixMessage, trades: tuple[VenueTrade, ...] = ()) -> VenueUpdate:
        """Parse an ExecutionReport. `trades` are the order's trades, if fetched separately."""
        status, instrument = message.text(39), self._instrument(message)
        filled = self._count(self._scale.lots[instrument], message.text(14))
        if message.get(150) in _TRADE and message.get(32):
            trades = (self._fill(message),)
        text = message.get(58) or _REASONS.get(status, "")
        return checked_update(
            VenueUpdate(
                self.client_order_id(message),
                _order_number(message.get(37)),
                instrument,
                self._state(message, status, filled),
                filled,
                trades,
                text,
                _ts_ns(message),
            )
        )

    def value_quanta(self, message: FixMessage) -> int:
        """Return the total value of an order's fills, from the report's AvgPx and CumQty."""
        instrument = self._instrument(message)
        filled = self._count(self._scale.lots[instrument], message.text(14))
        average_ticks = decimal_of(message.text(6)) / self._scale.ticks[instrument].step
        return integer_of(round(average_ticks * filled), -INTEGER_BOUND)

    def _state(self, message: FixMessage, status: str, filled: int) -> OrderState:
        if status in _ENDS:
            return _ENDS[status]
        lot = self._scale.lots[self._instrument(message)]
        if status in tuple(_FOR_THE_DAY) and not self._count(lot, message.get(151, "0")):
            is_whole = filled == self._count(lot, message.get(38, "0"))
            return OrderState.FILLED if is_whole else OrderState.EXPIRED
        if status == "6":
            return OrderState.PENDING_CANCEL
        if len(status) > 1 or status not in _LIVES + _FOR_THE_DAY:
            raise FixError(f"OrdStatus {status} is not defined in FIX 4.4")
        return OrderState.PARTIALLY_FILLED if filled else OrderState.ACCEPTED

    def account_trade(self, message: FixMessage) -> AccountTrade:
        """Parse a TradeCaptureReport."""
        side = 1 if message.text(54) == "1" else -1
        return checked_account_trade(
            AccountTrade(_order_number(message.get(37)), self._instrument(message), side, self._fill(message))
        )

    def position(self, message: FixMessage) -> tuple[int | None, int]:
        """Parse a PositionReport into (instrument, lots), or into (None, quanta) for the cash."""
        if message.get(707) == "CASH":
            return None, self._scale.quantum.count(message.text(708))
        instrument = self._instrument(message)
        lot = self._scale.lots[instrument]
        return instrument, self._count(lot, message.get(704, "0")) - self._count(lot, message.get(705, "0"))

    @staticmethod
    def steps(message: FixMessage) -> dict[str, tuple[Decimal, Decimal]]:
        """Return (tick size, lot size) for each symbol that has both in a SecurityList. Raises FixError if invalid."""
        found: dict[str, dict[int, Decimal]] = {}
        name = ""
        for tag, value in body_of(message):
            if tag == 55:
                name = value
            elif tag in (PRICE_STEP, LOT_STEP):
                try:
                    found.setdefault(name, {})[tag] = decimal_of(value).normalize()
                except ValueError:
                    raise FixError(f"FIX tag {tag} = {value!r} of {name} is not a valid tick or lot size") from None
        return {
            name: (steps[PRICE_STEP], steps[LOT_STEP])
            for name, steps in found.items()
            if PRICE_STEP in steps and LOT_STEP in steps
        }

    def _fill(self, message: FixMessage) -> VenueTrade:
        scale, instrument, ts_ns = self._scale, self._instrument(message), _ts_ns(message)
        return checked_trade(
            VenueTrade(
                self._trade_number(message, ts_ns),
                self._count(scale.lots[instrument], message.text(32)),
                scale.ticks[instrument].count_nearest(
                    decimal_of(message.text(31))
                ),  # some venues improve a price by less than a tick
                scale.quantum.count_nearest(_fee(message)),
                ts_ns,
            )
        )

    def _trade_number(self, message: FixMessage, ts_ns: int) -> int:
        """Return SecondaryExecID (527) or TradeReportID (571) if it is a usable number. Otherwise number the trade by
        its time and ExecID (17), which is unique within a day."""
        name = message.get(527) or message.get(571)
        if self._numbers_trades and name is not None and is_number(name):
            return int(name)
        return number_by_time(message.get(17) or name, ts_ns // 1_000_000)

    @staticmethod
    def _count(scale: DecimalScale, text: str | None) -> int:
        # QuickFIX may write numbers as 5.00 or 1E+2.
        return scale.count_decimal(decimal_of(text or "0"))

    def _instrument(self, message: FixMessage) -> int:
        instrument = self._scale.index.get(message.text(55))
        if instrument is None:
            raise FixError(f"the venue sent a message about symbol {message.get(55)}, which is not traded here")
        return instrument


def _side(request: OrderRequest) -> str:
    return "1" if request.side > 0 else "2"


def _order_number(text: str | None) -> int:
    """Return OrderID (37) as a number; 0 if it is missing or "NONE"."""
    return 0 if text in (None, "", "NONE") else number_of(text)


def _fee(message: FixMessage) -> Decimal:
    """Return a fill's total commission. Commission (12) is per unit if CommType (13) is 1, a percentage if it is 2."""
    fee, quantity = decimal_of(message.get(12) or "0"), decimal_of(message.text(32))
    factor = {"1": quantity, "2": quantity * decimal_of(message.text(31)) / 100}
    return fee * factor.get(message.get(13) or "3", Decimal(1))


def _ts_ns(message: FixMessage) -> int:
    return int(unix_of(message.get(60) or message.text(52)) * 1e9)
