"""A refused socket option raises no error."""

from __future__ import annotations

import errno
import socket
from unittest.mock import Mock

from net.transport.socket_tuning import set_buffers, set_no_delay


def test_buffers_shrink_until_the_system_accepts_them() -> None:
    sizes = {}

    def set_option(level: int, option: int, size_bytes: int) -> None:
        if size_bytes > 1_500_000:
            raise OSError(errno.ENOBUFS, "No buffer space available")
        sizes[option] = size_bytes

    assert set_buffers(Mock(setsockopt=set_option), 4 << 20)
    assert sizes == {socket.SO_RCVBUF: 1 << 20, socket.SO_SNDBUF: 1 << 20}


def test_no_delay_is_set_where_possible() -> None:
    with socket.socket() as sock:
        assert set_no_delay(sock)
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    assert not set_no_delay(sock)
