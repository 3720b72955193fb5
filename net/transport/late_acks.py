"""Lets the peer of a lossless link hold its acknowledgements until its next message or heartbeat.

A prompt acknowledgement lets a sender notice a loss early, but costs a packet and wakes both processes. A sender that
expects no loss therefore permits a longer delay, and extends its own probe timeout to match. Each direction of a link
is separate. The permission travels in a repeated WELCOME frame.
"""

from __future__ import annotations

from typing import Final, Protocol, runtime_checkable

LATE_ACK_S: Final = 0.2
"""The permitted delay. It exceeds the usual time between heartbeats, so that an acknowledgement needs no timer."""
LOSSLESS_S: Final = 60.0
"""After a loss, a sender requires prompt acknowledgements for this long."""
LOSSLESS_PACKETS: Final = 16
"""A new connection sends this many packets before it counts as lossless."""


@runtime_checkable
class LateAcks(Protocol):
    """A connection that supports late acknowledgements. Others neither give the permission nor use it."""

    def is_lossless(self, now: float) -> bool:
        """Return whether nothing was lost recently, and late acknowledgements cannot fill the congestion window."""

    def expect_late_acks(self, is_expected: bool) -> None:
        """Add `LATE_ACK_S` to the probe timeout, or restore the usual timeout."""

    def hold_acks(self, delay_s: float, now: float) -> None:
        """Apply the peer's permission to delay acknowledgements by `delay_s`; 0 restores the usual delay."""

    def release_ack(self, now: float) -> bool:
        """Make a held acknowledgement due now, and return whether there is one."""
