"""The trades of a session's stop orders, which `tradetui pnl` lists because they may happen while nobody watches."""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from typing import Final

from core.accounting.orders.sources import order_sources
from core.accounting.performance import StopTrade
from core.market.events import MarketData
from core.model.market_time import market_time, step_time_ns
from core.model.proposals import EXIT_NAMES
from core.runtime.session import Session

LISTED_MAX: Final = 10


def stop_trade_lines(session: Session, data: MarketData, trades: Sequence[StopTrade]) -> list[str]:
    """Return a heading and a line for each of the latest `trades`; nothing if there are none."""
    if not trades:
        return []
    listed = trades[-LISTED_MAX:]
    heading = f"stop orders that traded: {len(trades):,}; their slippage is measured from the trigger"
    if len(listed) < len(trades):
        heading += f". The last {len(listed)} follow, and `tradetui export` writes all"
    names = {each.order for each in listed}
    try:
        with order_sources(session) as sources:
            reasons = {name: EXIT_NAMES.get(reason) for name, reason in sources.stop_reasons() if name in names}
    except (OSError, ValueError, RuntimeError, sqlite3.Error):  # The venue's records are enough for all else.
        reasons = {}
    return [heading, *(_line(data, each, reasons.get(each.order) or "stop (kind unknown)") for each in listed)]


def _line(data: MarketData, trade: StopTrade, reason: str) -> str:
    spec = data.spec
    at = trade.instrument
    tick = spec.tick_sizes[at]
    if not spec.is_live:
        when = market_time(step_time_ns(data, trade.step))
    elif trade.time_ms:
        when = market_time(trade.time_ms * 1_000_000, daily=False, with_zone=True)
    else:
        when = "time unknown"
    return (
        f"  {when}: {reason} at {trade.trigger_ticks * tick:,.10g} {'bought' if trade.side > 0 else 'sold'} "
        f"{trade.lots * spec.lot_sizes[at]:,.10g} {spec.symbols[at]} at {trade.value / trade.lots * tick:,.8g}"
    )
