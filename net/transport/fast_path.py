"""Chooses the QUIC implementation of links: aioquic, with or without the fast path, or qh3.

On the fast path, links read and build steady-state packets themselves. That uses aioquic's private fields, so it is
enabled only for tested versions. With any other version, or if the environment disables it, aioquic handles the same
packets at several times the cost.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib.metadata import PackageNotFoundError, version
from typing import Any, Final

import aioquic

from net.extras import install_command
from net.identity import QH3_SERIES, Identity
from net.transport.connection import SUPPORTED_AIOQUIC, Configurations, LinkConnection
from net.transport.link import Connection
from net.transport.settings import QuicLibrary, TransportSettings

PLAIN_LIBRARIES: Final = "TRADETUI_PLAIN_LIBRARIES"
"""Name of an environment variable: a comma-separated list of libraries whose private fast paths are disabled."""


def fast_path() -> bool:
    return aioquic.__version__ in SUPPORTED_AIOQUIC and "aioquic" not in os.environ.get(PLAIN_LIBRARIES, "").split(",")


def connection_type(quic: QuicLibrary = "aioquic") -> Callable[..., Connection]:
    if quic == "qh3":
        from net.transport.qh3_connection import Qh3Connection

        return Qh3Connection
    if not fast_path():
        return LinkConnection
    from net.transport.one_rtt.writing import SteadyConnection

    return SteadyConnection


def configurations(identity: Identity, settings: TransportSettings) -> Any:
    """Return the configuration factory for the chosen QUIC library; raise ValueError if that is unavailable."""
    if settings.quic != "qh3":
        return Configurations(identity, settings)
    if trouble := qh3_trouble():
        raise ValueError(trouble)
    from net.transport.qh3_connection import Qh3Configurations

    return Qh3Configurations(identity, settings)


def qh3_trouble() -> str:
    """Return why qh3 cannot be used and how to install it, or an empty string if it can be used."""
    try:
        installed = version("qh3")
    except PackageNotFoundError:
        return f"qh3 is not installed; {install_command('fast')}"
    if installed.startswith(QH3_SERIES):
        return ""
    return f"qh3 {installed} is not supported, only {QH3_SERIES}*; {install_command('fast')}"
