"""Tests whether loopback delivers large UDP datagrams.

It usually does, but WSL's mirrored networking silently drops those that exceed one 1,500-byte frame. QUIC pads its
handshake to the full datagram size, so no link would come up.
"""

from __future__ import annotations

import logging
import socket
from functools import cache
from typing import Final

from net.transport.loopback import family_of
from net.transport.settings import LOOPBACK_DATAGRAM_BYTES_MAX

_WAITS_S: Final = (0.005, 0.01, 0.035)
"""The timeout of each attempt. Loopback delivers at once, so only a machine that loses the datagram waits."""


def delivers(host: str, size_bytes: int) -> bool:
    """Return whether a datagram of `size_bytes`, sent between two sockets on `host`, arrives whole."""
    try:
        with (
            socket.socket(family_of(host), socket.SOCK_DGRAM) as sender,
            socket.socket(family_of(host), socket.SOCK_DGRAM) as receiver,
        ):
            sender.bind((host, 0))
            receiver.bind((host, 0))
            for wait_s in _WAITS_S:
                sender.sendto(bytes(size_bytes), receiver.getsockname())
                if _received_bytes(receiver, wait_s) == size_bytes:
                    return True
    except OSError:
        # A firewall or a size limit can also refuse the datagram with an error.
        return False
    return False


def _received_bytes(receiver: socket.socket, wait_s: float) -> int:
    receiver.settimeout(wait_s)
    try:
        return len(receiver.recv(65_535))
    except TimeoutError:
        return 0


def fallback_warning(host: str) -> str:
    """Return the message for a loopback address that loses large datagrams."""
    return (
        f"UDP datagrams of {LOOPBACK_DATAGRAM_BYTES_MAX:,} bytes to {host} are lost, so links use smaller ones and "
        "more CPU time; check the firewall or, under WSL, set networkingMode=nat"
    )


@cache
def delivers_large_datagrams(host: str) -> bool:
    """Return whether `host` delivers the datagrams that nodes prefer. Each process tests once, and warns on failure."""
    if delivers(host, LOOPBACK_DATAGRAM_BYTES_MAX):
        return True
    logging.getLogger("tradetui").warning(fallback_warning(host))
    return False
