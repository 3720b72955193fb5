"""Checks that what a venue reports fits the journal and the replicated state, before anything is booked.

Each function returns its argument or raises ValueError, which connectors treat as an unreadable response.
"""

from __future__ import annotations

from core.gateway.connector import AccountTrade, Balances, VenueTrade, VenueUpdate
from core.market.live.responses import INTEGER_BOUND, integer_of


def checked_update(update: VenueUpdate) -> VenueUpdate:
    if type(update.client_order_id) is not str:
        raise ValueError(f"invalid report from the venue: {update.client_order_id!r:.40} is not an order id")
    integer_of(update.venue_order_id, -1)  # Binance reports -1 for a rejected order
    integer_of(update.cumulative_quantity)
    integer_of(update.ts_ns)
    return update


def checked_trade(trade: VenueTrade) -> VenueTrade:
    integer_of(trade.trade_id)
    integer_of(trade.quantity_lots)
    integer_of(trade.price_ticks, -INTEGER_BOUND)
    integer_of(trade.price_ticks * trade.quantity_lots, -INTEGER_BOUND)
    integer_of(trade.fee_quanta, -INTEGER_BOUND)
    integer_of(trade.ts_ns)
    if trade.settlement is not None:
        integer_of(trade.settlement.aside_quanta, -INTEGER_BOUND)
        if type(trade.settlement.fee_asset) is not str:
            raise ValueError(f"invalid report from the venue: {trade.settlement.fee_asset!r:.40} is not an asset")
    return trade


def checked_account_trade(trade: AccountTrade) -> AccountTrade:
    integer_of(trade.venue_order_id)
    return trade


def checked_balances(balances: Balances) -> Balances:
    if any(abs(count) >= INTEGER_BOUND for count in (balances.cash_quanta, *balances.base_lots)):
        raise ValueError(
            "an account balance does not fit 64 bits when counted in this session's ticks and lots; choose larger "
            "lot_sizes"
        )
    return balances
