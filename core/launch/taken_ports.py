"""Detects ports that are already in use before a swarm starts, so that its processes do not crash repeatedly."""

from __future__ import annotations

import socket
import time
from typing import Final

from core.runtime.session import Session, SessionError
from core.runtime.settings import Settings
from net.transport.loopback import IPV4, IPV6, family_of, has_address, loopback

LET_GO_S: Final = 5.0
"""How long to wait for the processes of a just killed supervisor to exit and free their ports."""


def refuse_taken_ports(session: Session, settings: Settings) -> None:
    """Raise SessionError, with the port and a remedy, if one of the session's ports is in use."""
    if session.is_spread():  # Most ports are on other hosts; a process here names its own if it is in use.
        return
    nodes, roster = session.wanted_nodes(), session.roster()
    entries = [entry for entry in map(roster.get, (*nodes, *session.gateways())) if entry is not None]
    addresses = [(entry.name, *entry.address) for entry in entries if entry.address is not None]
    deadline_s = time.monotonic() + LET_GO_S
    for name, host, port in addresses:
        if host not in (IPV4, IPV6):
            continue
        if not has_address(host):
            raise SessionError(
                f"{name} listens on {host}, an address that this machine does not have; bring up the loopback"
                " interface, or start a new session"
            )
        if not _is_free(socket.SOCK_DGRAM, host, port, deadline_s):
            raise SessionError(
                f"another program uses UDP port {port}, which {name} needs; stop that program, or start a new session"
            )
    for port in [settings.http_port + node for node in nodes] if settings.http_port else []:
        if not _is_free(socket.SOCK_STREAM, loopback(), port, deadline_s):
            raise SessionError(
                f"http_port = {settings.http_port}: another program uses port {port}; choose another http_port"
            )


def _is_free(kind: socket.SocketKind, host: str, port: int, deadline_s: float) -> bool:
    while True:
        with socket.socket(family_of(host), kind) as sock:
            if kind is socket.SOCK_STREAM:  # The node does the same, so a lingering connection is no obstacle.
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                sock.bind((host, port))
            except OSError:
                if time.monotonic() > deadline_s:
                    return False
            else:
                return True
        time.sleep(0.1)
