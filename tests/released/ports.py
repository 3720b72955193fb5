"""Chooses TCP ports for the servers that tests start.

The module is in this folder because the scripts here also run without the rest of the tests.
"""

from __future__ import annotations

import itertools
import secrets
import socket
from contextlib import ExitStack, suppress

PORTS = range(20_000, 32_000)
"""Below the ephemeral range, from which any outgoing connection could take a port before its server has bound it."""

# Each process starts at its own place, and moves on, because the last port's server may not be listening yet.
_candidates = itertools.islice(itertools.cycle(PORTS), secrets.randbelow(len(PORTS)), None)


def free_port(count: int = 1) -> int:
    """Return the first of `count` consecutive free loopback ports."""
    for _ in PORTS:
        first = min(itertools.islice(_candidates, count))
        with ExitStack() as probes, suppress(OSError):
            for port in range(first, first + count):
                probes.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise AssertionError(f"there are no {count} consecutive free ports in {PORTS}")
