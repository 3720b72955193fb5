"""Chooses whether links take the fast path, or leave every packet to aioquic.

On the fast path, links read and build steady-state packets themselves. That uses aioquic's private fields, so it is
enabled only for tested versions. With any other version, or if the environment disables it, aioquic handles the same
packets at several times the cost.
"""

from __future__ import annotations

import os
from typing import Final

import aioquic

from net.transport.connection import SUPPORTED_AIOQUIC, LinkConnection

PLAIN_LIBRARIES: Final = "TRADETUI_PLAIN_LIBRARIES"
"""Name of an environment variable: a comma-separated list of libraries whose private fast paths are disabled."""


def fast_path() -> bool:
    return aioquic.__version__ in SUPPORTED_AIOQUIC and "aioquic" not in os.environ.get(PLAIN_LIBRARIES, "").split(",")


def connection_type() -> type[LinkConnection]:
    if not fast_path():
        return LinkConnection
    from net.transport.one_rtt.writing import SteadyConnection

    return SteadyConnection
