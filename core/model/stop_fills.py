"""The price at which a stop or a target trades on a bar. Backtests, nodes and the embedded venue share this rule.

The order then trades as a market order against quotes that are modelled around that price, even where the data has an
order book, because a recorded book shows only the close. It pays the spread and the taker fee, and what the quotes
cannot absorb expires. The orders of the bar's close find a full book again.
"""

from __future__ import annotations


def stop_fill_ticks(
    side: int, trigger_ticks: int, open_ticks: int, high_ticks: int, low_ticks: int, close_ticks: int
) -> int | None:
    """Return the price at which a bar triggers a stop order, or None if the bar does not reach the trigger.

    `side` is the order's: -1 for the sale that protects a long position. A bar that opens beyond the trigger gives its
    open. A lone close is passed as all four prices, and so gives that close. A missing or halted bar triggers nothing,
    and must not be passed.
    """
    if side * (open_ticks - trigger_ticks) >= 0:
        return open_ticks
    worst_ticks = max(high_ticks, close_ticks) if side > 0 else min(low_ticks, close_ticks)
    return trigger_ticks if side * (worst_ticks - trigger_ticks) >= 0 else None


def target_fill_ticks(side: int, target_ticks: int, *bar_ticks: int) -> int | None:
    """Return the price at which a bar reaches a target, or None. The arguments are those of `stop_fill_ticks`."""
    return stop_fill_ticks(-side, target_ticks, *bar_ticks)


def is_target_first(side: int, trigger_ticks: int, target_ticks: int, *bar_ticks: int) -> bool:
    """Return whether a bar reaches a position's target before its stop. A `trigger_ticks` of 0 is no stop.

    The open comes first. A bar does not show whether its high or its low came next, so after the open the stop counts.
    """
    for prices in ((bar_ticks[0],) * 4, bar_ticks):
        if trigger_ticks and stop_fill_ticks(side, trigger_ticks, *prices) is not None:
            return False
        if target_fill_ticks(side, target_ticks, *prices) is not None:
            return True
    return False
