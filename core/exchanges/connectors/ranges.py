"""Checks that what a venue reports fits the journal and the replicated state, before anything is booked.

Each function returns its argument or raises ValueError, which connectors treat as an unreadable response.
"""

from __future__ import annotations

from core.exchanges.connectors.connector import AccountTrade, Balances, VenueTrade, VenueUpdate
from core.market.live.responses import INTEGER_BOUND, integer_of


def _check_integers(least: int, *values: int) -> None:
    for value in values:
        if type(value) is not int or not least <= value < INTEGER_BOUND:
            integer_of(value, least)  # raises


def checked_update(update: VenueUpdate) -> VenueUpdate:
    if type(update.client_order_id) is not str:
        raise ValueError(f"invalid report from the venue: {update.client_order_id!r:.40} is not an order id")
    _check_integers(-1, update.venue_order_id)  # Binance reports -1 for a rejected order
    _check_integers(0, update.cumulative_quantity, update.ts_ns)
    return update


def checked_trade(trade: VenueTrade) -> VenueTrade:
    _check_integers(0, trade.trade_id, trade.quantity_lots, trade.ts_ns)
    _check_integers(-INTEGER_BOUND, trade.price_ticks, trade.fee_quanta)
    _check_integers(-INTEGER_BOUND, trade.price_ticks * trade.quantity_lots)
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
