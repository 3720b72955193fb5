"""Socket options that only improve speed. A system may refuse them; `tradetui doctor` reports that."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

_BUFFER_BYTES_MIN: Final = 1 << 18
"""Smaller buffers are not worth requesting, because the defaults are about this size."""


def set_no_delay(sock: socket.socket) -> bool:
    """Turn off Nagle's algorithm, and return whether that worked. macOS refuses once the peer has disconnected."""
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    except OSError:
        return False
    return True


def set_buffers(sock: socket.socket, size_bytes: int) -> bool:
    """Request buffers of `size_bytes` in both directions, or smaller ones. Return whether any size was accepted.

    Linux reduces a size above its limit, but the BSDs refuse it.
    """
    while True:
        with suppress(OSError):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size_bytes)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size_bytes)
            return True
        size_bytes //= 2
        if size_bytes < _BUFFER_BYTES_MIN:
            return False
