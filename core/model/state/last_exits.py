"""Each instrument's last exit, which a strategy reads as `Market.last_exits`.

A backtest, the log and a takeover all find it with `ends_position`, and date it at the first close after its fill.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from core.model.orders.rules import OrderGrid

BY_TRANSFER: Final = -1
"""The reason of a position that has left the account without an order of the swarm."""


class LastExit(NamedTuple):
    step: int
    """The first step at which the position was gone."""
    price_ticks: int
    """The price of the last fill."""
    reason: int
    """The order's `Reason`, or `BY_TRANSFER`."""


LastExits: TypeAlias = Mapping[int, LastExit]
"""The exits by instrument. A change replaces the whole mapping, so readers may keep it."""


def ends_position(*, before_lots: int, after_lots: int, price_ticks: int, grid: OrderGrid) -> bool:
    """Return whether a trade has reversed a position, or has left less of it than an order could close."""
    left_lots = after_lots if before_lots > 0 else -after_lots
    if abs(before_lots) < grid.order_lots or left_lots >= abs(before_lots):
        return False
    return not grid.reaches_minimums(left_lots - left_lots % grid.order_lots, price_ticks)


def exit_rows(exits: LastExits) -> tuple[tuple[int, ...], ...]:
    """Return plain values for the state hash, snapshots and takeovers."""
    return tuple((at, *each) for at, each in sorted(exits.items()))


def exits_from_rows(rows: Iterable[Any]) -> LastExits:
    """Undo `exit_rows`. Raises TypeError or ValueError for other values."""
    return {int(at): LastExit(*map(int, fields)) for at, *fields in rows}
