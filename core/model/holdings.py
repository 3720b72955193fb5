"""Decides whose coins have left an account that holds both the owner's and the swarm's."""

from __future__ import annotations

from decimal import Decimal
from typing import TypeVar

_Amount = TypeVar("_Amount", int, Decimal)


def position_left(position: _Amount, *, account: _Amount, kept: _Amount, sold: _Amount, locked: _Amount) -> _Amount:
    """Return how much of a long position is still the swarm's, if the account now holds `account`.

    The position goes before any of the owner's `kept` coins, except for the part that a resting stop order has `locked`
    all along. What the owner is known to have `sold` counts even if a deposit hides it. No amount may be negative.
    """
    unsold = min(account - kept, position - sold)
    return min(position, account, max(unsold, locked))
