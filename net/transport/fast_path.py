"""What links run on: aioquic, with or without the fast path, or qh3.

On the fast path links read and build their steady packets themselves. It works on aioquic's private fields, so it is
for the versions that it was tested with. On any other, and where the environment asks for it, aioquic's own machinery
carries the same bytes, at several times the cost a packet.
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
"""Environment variable: names of libraries, with commas between, of which only the public interface is to be used."""


def fast_path() -> bool:
    """Whether connections that begin now take it."""
    return aioquic.__version__ in SUPPORTED_AIOQUIC and "aioquic" not in os.environ.get(PLAIN_LIBRARIES, "").split(",")


def connection_type(quic: QuicLibrary = "aioquic") -> Callable[..., Connection]:
    """What a link that begins now is to run on."""
    if quic == "qh3":
        from net.transport.qh3_connection import Qh3Connection

        return Qh3Connection
    if not fast_path():
        return LinkConnection
    from net.transport.one_rtt.writing import SteadyConnection

    return SteadyConnection


def configurations(identity: Identity, settings: TransportSettings) -> Any:
    """What makes the configurations of such connections. Raises ValueError where the library is not there."""
    if settings.quic != "qh3":
        return Configurations(identity, settings)
    if trouble := qh3_trouble():
        raise ValueError(trouble)
    from net.transport.qh3_connection import Qh3Configurations

    return Qh3Configurations(identity, settings)


def qh3_trouble() -> str:
    """Why links cannot run on qh3 here, and the way out; empty where they can."""
    try:
        installed = version("qh3")
    except PackageNotFoundError:
        return f"qh3 is not installed; {install_command('fast')}"
    if installed.startswith(QH3_SERIES):
        return ""
    return f"qh3 {installed} is not supported, only {QH3_SERIES}*; {install_command('fast')}"
