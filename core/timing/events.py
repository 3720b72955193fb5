"""The timed events that a node, gateway or venue records. Times are nanoseconds on the process's monotonic clock."""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final

import msgspec

Bounded = Annotated[int, msgspec.Meta(ge=-1, le=1 << 62)]


class EventKind(IntEnum):
    SENT = 0
    """A message was transmitted."""
    RECEIVED = 1
    """A peer's first message in one read from the socket, which began at the start."""
    SUSPENDED = 2
    """The leader's task was waiting for a future."""
    QUORUM = 3
    """The peer's opinion or vote has completed a quorum on the leader."""
    JUDGING = 4
    """A node judged a step's proposals, or prepared to."""
    CONSENSUS = 5
    """A node's replica handled messages or a timer."""
    PREPARE = 6
    """The gateway built the orders of a log entry that was still being voted on."""
    EXECUTE = 7
    """The gateway checked a committed entry, journalled its orders and queued them for sending."""
    PLACE = 8
    """The gateway sent an order at the start, and received the venue's response at the end."""
    MATCH = 9
    """The venue received an order at the start, and had journalled it at the end."""


WORK_NAMES: Final = {
    EventKind.JUDGING: "judges proposals",
    EventKind.CONSENSUS: "handles messages",
    EventKind.PREPARE: "gateway prepares orders",
    EventKind.EXECUTE: "gateway releases orders",
    EventKind.PLACE: "gateway awaits venue",
    EventKind.MATCH: "venue handles orders",
}
"""The kinds of *work*, which a trace shows, with their names there."""
PATH_KINDS: Final = frozenset(EventKind) - WORK_NAMES.keys() | {EventKind.PLACE, EventKind.MATCH}
"""The kinds that say who waited for whom, and that a critical path therefore follows."""


class Event(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True, gc=False):
    kind: EventKind
    start_ns: Bounded
    end_ns: Bounded
    key: int = 0
    """A message's checksum, which sender and receiver both compute."""
    peer: int = 0
    """The member whose message was received, or completed a quorum."""
    step: int = -1
    """The market step that the work was for. It is -1 for consensus, and at the venue, which knows only order ids."""
    orders: tuple[str, ...] = ()
    """Client order ids. Empty for refused orders, and for PREPARE, because ids depend on the final log index."""
    error_type: str = ""
    """The kind of failure, as named by the venue or by our code; empty on success."""
    problem: str = ""
    node: int | None = None
    """The node that did the work. It is set only when the events of several processes are joined."""
