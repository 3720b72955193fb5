"""What an order can cost a spot account. The planner, the gateway and the backtest must agree on this arithmetic."""

from __future__ import annotations

from typing import Final

from core.model.orders.rules import OrderGrid
from core.model.state.entries import OpenDecision
from core.model.state.limits import Limits

USUAL_FEE_PPM: Final = 1_000
"""The taker fee of the embedded venue on a recording, in millionths of the traded value."""
_MILLION: Final = 1_000_000


def fee_quanta(value_quanta: int, fee_ppm: int) -> int:
    """Return the fee on a traded value, rounded up."""
    return -(-value_quanta * fee_ppm // _MILLION)


def cost_quanta(value_quanta: int, fee_ppm: int) -> int:
    """Return a purchase's value plus its fee."""
    return value_quanta + fee_quanta(value_quanta, fee_ppm)


def affordable_lots(cash_quanta: int, price_ticks: int, *, fee_ppm: int, grid: OrderGrid) -> int:
    """Return the largest purchase that the cash pays for and the venue accepts; 0 if there is none."""
    lots = cash_quanta * _MILLION // (price_ticks * (_MILLION + fee_ppm))
    lots -= lots % grid.order_lots
    return lots if grid.reaches_minimums(lots, price_ticks) else 0


def sales_first(decisions: list[OpenDecision], limits: Limits) -> list[OpenDecision]:
    """On a spot account, put each step's sales before the purchases that they pay for."""
    if limits.short_max_bps:
        return decisions
    return sorted(decisions, key=lambda each: (each.step, each.side, each.instrument))
