"""Builds the venue's FIX 4.4 ExecutionReports and rejects as tag-value pairs.

Source: FIX 4.4 specification, volume 4 (order handling) and appendix D (order state changes).
"""

from __future__ import annotations

import itertools
import time
from decimal import Decimal
from typing import Final

from core.exchanges.local import rejects
from core.exchanges.local.account import Account, VenueOrder
from core.exchanges.local.events import OrderAccepted, OrderEnded, OrderReplaced, OrderStatus, Traded
from core.exchanges.local.exchange import Happened
from core.exchanges.local.order_book import BUY
from core.exchanges.local.rejects import VenueReject
from core.exchanges.protocols.fix.message import LOT_STEP, PRICE_STEP, Pairs, timestamp
from core.model.orders import TimeInForce
from core.model.scale import MarketScale

EXECUTION_REPORT, CANCEL_REJECT, BUSINESS_REJECT = "8", "9", "j"

TRADE_REPORT, POSITION_REPORT = "AE", "AP"

SECURITY_LIST: Final = "y"

_STATUS: Final = {
    OrderStatus.NEW: "0",
    OrderStatus.PARTIALLY_FILLED: "1",
    OrderStatus.FILLED: "2",
    OrderStatus.CANCELED: "4",
    OrderStatus.EXPIRED: "C",
    OrderStatus.EXPIRED_IN_MATCH: "C",
}

_EXECUTION_TYPES: Final[dict[type, str]] = {Traded: "F", OrderAccepted: "0", OrderReplaced: "5"}
"""ExecType (150) by event. For `OrderEnded`, the ExecType equals the order's OrdStatus."""
_TIME_IN_FORCE: Final = {"GTC": "1", "IOC": "3", "FOK": "4", "POST_ONLY": "1"}

_REJECT_REASONS: Final = {
    rejects.invalid_symbol().message: 1,
    rejects.market_closed().message: 2,
    rejects.insufficient_balance().message: 3,
    rejects.duplicate_order().message: 6,
}
"""OrdRejReason (103) by error message. The error code cannot be the key: Binance uses -2010 for three of these."""


class FixReports:
    def __init__(self, scale: MarketScale) -> None:
        self._scale = scale
        self._refusals = itertools.count(time.time_ns())

    def happened(self, item: Happened) -> Pairs | None:
        """Return the ExecutionReport for an event, or None if the event concerns no order."""
        event, order = item.event, item.order
        if order is None:
            return None
        kind = _EXECUTION_TYPES.get(type(event)) or _STATUS[order.status]
        pairs: Pairs = [(17, str(event.number)), (150, kind), *self._order(order)]
        if isinstance(event, Traded):
            pairs += self._fill(order.instrument, event)
        if isinstance(event, OrderEnded) and event.cancel_client_order_id:
            pairs = _renamed(pairs, event.cancel_client_order_id, order.client_order_id)
        return [*pairs, (60, timestamp(event.time_ms / 1e3))]

    def status(self, order: VenueOrder, extra: Pairs) -> Pairs:
        """Return an order status report (ExecType I). `extra` holds the fields to echo from the request."""
        return [(17, "0"), (150, "I"), *self._order(order), (60, timestamp(order.update_ms / 1e3)), *extra]

    def securities(self, request_id: str) -> Pairs:
        scale = self._scale
        pairs: Pairs = [(320, request_id), (322, request_id), (560, 0), (146, len(scale.instruments))]
        for instrument, name in enumerate(scale.instruments):
            pairs += [(55, name), (15, scale.quote_asset)]
            tick, least = scale.ticks[instrument].text(1), scale.lots[instrument].text(scale.order_lots[instrument])
            pairs += [(PRICE_STEP, tick), (LOT_STEP, least)]
        return pairs

    def no_orders(self, request_id: str, now_ms: int) -> Pairs:
        """Return the response to an OrderMassStatusRequest when there are no open orders."""
        return [
            (37, "NONE"), (17, "0"), (150, "I"), (39, "8"), (54, "1"), (55, "NONE"), (151, "0"), (14, "0"), (6, "0"),
            (584, request_id), (911, 0), (912, "Y"), (60, timestamp(now_ms / 1e3)),
        ]  # fmt: skip

    def rejected(self, client_order_id: str, symbol: str, side: str, reject: VenueReject, now_ms: int) -> Pairs:
        reason = _REJECT_REASONS.get(reject.message, 99)
        return [
            (37, "NONE"), (11, client_order_id), (17, f"R{next(self._refusals)}"), (150, "8"), (39, "8"),
            (55, symbol), (54, side),
            (151, "0"), (14, "0"), (6, "0"), (103, reason), (58, f"{reject.code} {reject.message}"),
            (60, timestamp(now_ms / 1e3)),
        ]  # fmt: skip

    def cancel_rejected(
        self, client_order_id: str, original_id: str, order: VenueOrder | None, is_replace: bool, reject: VenueReject
    ) -> Pairs:
        return [
            (37, "NONE" if order is None else str(order.order_id)), (11, client_order_id), (41, original_id),
            (39, "8" if order is None else _STATUS[order.status]), (434, "2" if is_replace else "1"),
            (102, 1 if order is None else 0 if reject.code == rejects.CANCEL else 99),
            (58, f"{reject.code} {reject.message}"),
        ]  # fmt: skip

    def trade(self, order: VenueOrder, trade: Traded, request_id: str, total: int, last: bool) -> Pairs:
        scale = self._scale
        tick, lot = scale.ticks[order.instrument], scale.lots[order.instrument]
        value = scale.quantum.text(trade.fee_quanta)
        return [
            (571, str(trade.trade_id)), (568, request_id), (748, total), (912, "Y" if last else "N"), (570, "N"),
            (527, str(trade.trade_id)), (55, scale.instruments[order.instrument]),
            (32, lot.text(trade.quantity_lots)), (31, tick.text(trade.price_ticks)),
            (75, timestamp(trade.time_ms / 1e3)[:8]), (60, timestamp(trade.time_ms / 1e3)), (552, 1),
            (54, "1" if order.side == BUY else "2"), (37, str(order.order_id)), (11, order.client_order_id),
            (12, value), (13, "3"),
        ]  # fmt: skip

    def position(self, account: Account, instrument: int | None, request_id: str, total: int, now_ms: int) -> Pairs:
        """Return a PositionReport for one instrument, or for the cash if `instrument` is None."""
        scale = self._scale
        symbol = scale.quote_asset if instrument is None else scale.instruments[instrument]
        pairs: Pairs = [(721, f"{request_id}-{symbol}"), (710, request_id), (727, total), (728, 0), (1, "1"), (581, 1)]
        pairs += [(715, timestamp(now_ms / 1e3)[:8]), (55, symbol), (730, "0"), (731, 1), (734, "0"), (702, 1)]
        if instrument is None:
            return [*pairs, (703, "TOT"), (704, "0"), (753, 1), (707, "CASH"), (708, scale.quantum.text(account.cash))]
        lots, lot = account.base[instrument], scale.lots[instrument]
        return [*pairs, (703, "TQ"), (704, lot.text(max(lots, 0))), (705, lot.text(max(-lots, 0)))]

    def _order(self, order: VenueOrder) -> Pairs:
        scale = self._scale
        lot = scale.lots[order.instrument]
        pairs: Pairs = [
            (37, str(order.order_id)),
            (11, order.client_order_id),
            (39, _STATUS[order.status]),
            (55, scale.instruments[order.instrument]),
            (54, "1" if order.side == BUY else "2"),
            (38, lot.text(order.quantity_lots)),
            (40, _order_type(order)),
            (59, _TIME_IN_FORCE[order.time_in_force]),
            (151, lot.text(order.leaves if order.is_open else 0)),
            (14, lot.text(order.executed_lots)),
            (6, self._average(order)),
        ]
        if order.price_ticks:
            pairs.append((44, scale.ticks[order.instrument].text(order.price_ticks)))
        if order.trigger_ticks:
            pairs.append((99, scale.ticks[order.instrument].text(order.trigger_ticks)))
        if order.time_in_force == TimeInForce.POST_ONLY:
            pairs.append((18, "6"))
        return pairs

    def _average(self, order: VenueOrder) -> str:
        if not order.executed_lots:
            return "0"
        return f"{Decimal(order.value_quanta) / order.executed_lots * self._scale.ticks[order.instrument].step:.10f}"

    def _fill(self, instrument: int, trade: Traded) -> Pairs:
        scale = self._scale
        return [
            (32, scale.lots[instrument].text(trade.quantity_lots)),
            (31, scale.ticks[instrument].text(trade.price_ticks)),
            (527, str(trade.trade_id)),
            (12, scale.quantum.text(trade.fee_quanta)),
            (13, "3"),
        ]


def _order_type(order: VenueOrder) -> str:
    """Return the OrdType (40). FIX cannot place a stop order here, but reports those of the account's other clients."""
    if order.trigger_ticks:
        return "3"
    return "2" if order.price_ticks else "1"


def _renamed(pairs: Pairs, client_order_id: str, original_id: str) -> Pairs:
    """Put the cancel's own id in ClOrdID (11), and the order's id in OrigClOrdID (41)."""
    return [(tag, client_order_id if tag == 11 else value) for tag, value in pairs] + [(41, original_id)]
