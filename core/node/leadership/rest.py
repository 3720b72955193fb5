"""Describes a pause in the leader's trading."""

from __future__ import annotations

from typing import NamedTuple


class Rest(NamedTuple):
    """The reason why the leader runs no cycles."""

    activity: str
    """The reason as monitors show it."""
    is_outage: bool = False
    """Whether the gateway or the venue cannot take orders. Orders are reconciled after an outage."""
