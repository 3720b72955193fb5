"""Decides whose coins have left an account that holds both the owner's and the swarm's."""

from __future__ import annotations

from decimal import Decimal
from typing import TypeVar

_Amount = TypeVar("_Amount", int, Decimal)


def position_left(position: _Amount, *, account: _Amount, kept: _Amount, locked: _Amount) -> _Amount:
    """Return how much of a long position is still the swarm's, if the account now holds `account`.

    The position goes before any of the owner's `kept` coins, except for the part that a resting stop order has `locked`
    all along. No amount may be negative.
    """
    return min(position, account, max(account - kept, locked))
