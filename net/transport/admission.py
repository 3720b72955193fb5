"""Admission of new connections to the TLS handshake: members at once, unknown clients after a Retry and rate-limited.

A handshake costs this process milliseconds; a Retry (RFC 9000 §8.1.2) costs microseconds and no memory. A member's
listed or last authenticated address is admitted directly. Any other source must first prove that it owns its address,
and is limited to a few handshakes per second. Source addresses can be forged, so members must answer a Retry too while
many connections are unauthenticated.
"""

from __future__ import annotations

import os
from collections import OrderedDict
from dataclasses import dataclass
from typing import Final

from aioquic.quic.packet import QuicHeader, encode_quic_retry
from aioquic.quic.retry import QuicRetryTokenHandler

from net.transport.udp import Address, source_network

RETRY_ABOVE_UNPROVEN: Final = 16
"""Once this many connections are unauthenticated, even members must answer a QUIC Retry."""
STRANGERS_BURST: Final = 8.0
STRANGERS_PER_S: Final = 2.0
"""Sustained handshake rate allowed per unknown source network, after a burst of `STRANGERS_BURST`."""
NETWORKS_MAX: Final = 1_024
_CONNECTION_ID_BYTES: Final = 8


@dataclass(frozen=True, slots=True)
class Admitted:
    """An admitted connection, with the connection ids that its transport parameters must contain."""

    original_destination_id: bytes
    retry_source_id: bytes | None


class Admission:
    """Decides which new connections may start a handshake, and counts the others. Times are monotonic seconds."""

    __slots__ = ("_buckets", "_tokens", "retries_sent", "strangers_shed", "unproven_max")

    def __init__(self, unproven_max: int) -> None:
        self.unproven_max = unproven_max
        self.retries_sent = 0
        self.strangers_shed = 0
        """Number of Initial packets dropped because of a limit or an invalid Retry token."""
        self._tokens = QuicRetryTokenHandler()
        self._buckets: OrderedDict[bytes, tuple[float, float]] = OrderedDict()

    def decide(
        self, header: QuicHeader, address: Address, *, is_member: bool, unproven: int, now: float
    ) -> Admitted | bytes | None:
        """Handle the Initial packet of a new connection: return `Admitted`, a Retry to send, or None to drop it.

        `is_member` is whether the address belongs to a member, `unproven` the number of unauthenticated connections.
        """
        if is_member and unproven < RETRY_ABOVE_UNPROVEN:
            return Admitted(header.destination_cid, None)
        if not header.token:
            self.retries_sent += 1
            return self._retry(header, address, now)
        try:
            original = self._tokens.validate_token(
                address=address, destination_cid=header.destination_cid, token=header.token, now=now
            )
        except ValueError:
            self.strangers_shed += 1
            return None
        # Unknown sources may use half of the capacity; the rest is reserved for members.
        room = self.unproven_max if is_member else self.unproven_max // 2
        if unproven >= room or not (is_member or self._take(source_network(address), now)):
            self.strangers_shed += 1
            return None
        return Admitted(original, header.destination_cid)

    def _retry(self, header: QuicHeader, address: Address, now: float) -> bytes:
        assert header.version is not None
        source = os.urandom(_CONNECTION_ID_BYTES)
        token = self._tokens.create_token(
            address=address,
            original_destination_connection_id=header.destination_cid,
            retry_source_connection_id=source,
            now=now,
        )
        return encode_quic_retry(
            version=header.version,
            source_cid=source,
            destination_cid=header.source_cid,
            original_destination_cid=header.destination_cid,
            retry_token=token,
        )

    def _take(self, network: bytes, now: float) -> bool:
        """Take a token from `network`'s bucket and return whether it had one. Least recently used buckets expire."""
        level, filled_at = self._buckets.pop(network, (STRANGERS_BURST, now))
        level = min(STRANGERS_BURST, level + (now - filled_at) * STRANGERS_PER_S)
        taken = level >= 1.0
        self._buckets[network] = (level - 1.0 if taken else level, now)
        while len(self._buckets) > NETWORKS_MAX:
            self._buckets.popitem(last=False)
        return taken
