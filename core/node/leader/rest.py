"""Describes a pause in the leader's trading."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple


class Awaited(Enum):
    """What must come before the next cycle."""

    PERMISSION = auto()
    """The end of a halt, a higher limit of cycles, or the gateway's confirmation of a condition."""
    GATEWAY = auto()
    """A gateway and a venue that can take orders. The open orders are then resent."""
    LOG = auto()
    """The entries that are already under way. A plan that ignored them could decide a step twice."""
    PACE = auto()
    MONITOR = auto()
    """A monitor, or the end of an unattended demonstration's pause."""
    BAR = auto()
    FIT = auto()
    """The model that serves a recording's next step."""


class Rest(NamedTuple):
    """The reason why the leader starts no cycle."""

    awaited: Awaited
    activity: str
    """The reason as monitors show it."""
