"""Local checks that `tradetui join` runs first, because after the swarm is founded a mistake costs it a member."""

from __future__ import annotations

import errno
import shlex
import shutil
import socket
from pathlib import Path

from core.protocols.credentials import CredentialsError, load_credentials
from core.runtime.hosts.request import member_address
from core.runtime.session import SessionError
from core.runtime.settings import Settings
from net.identity import parse_address
from net.transport.loopback import family_of, host_port, is_loopback


def check_address(role: str, address: str, listen: str, *, is_running: bool) -> None:
    """Raise SessionError or IdentityError unless a member of `role` can be reached on this host at `address`.

    `listen` is the local address, if it differs. If `is_running`, a port in use is accepted, because the session's own
    processes may hold it.
    """
    if role not in ("node", "gateway"):
        if address or listen:
            raise SessionError("--address and --listen are only for --role node or gateway; others do not listen")
        return
    if not address:
        raise SessionError(f"a {role} needs --address HOST:PORT, the UDP address at which the other hosts reach it")
    host, port = member_address(address)
    anywhere = f"--listen {host_port('::' if ':' in host else '0.0.0.0', port)}"
    if listen:
        host, port = parse_address(listen)
    given = f"--listen {listen}" if listen else f"--address {address}"
    try:
        local = socket.getaddrinfo(host, port, family_of(host), socket.SOCK_DGRAM)[0][4]
    except (OSError, UnicodeError):
        raise SessionError(f"{given}: this host finds no IPv4 address for that name; give an IP address") from None
    if is_loopback(str(local[0])) and not is_loopback(host):  # Debian lists a host's own name as 127.0.1.1.
        raise SessionError(
            f"{given}: on this host the name means {local[0]}, which other hosts cannot reach; give the IP address "
            f"instead, or add {anywhere}"
        )
    try:
        with socket.socket(family_of(host), socket.SOCK_DGRAM) as probe:
            probe.bind(local)
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            raise SessionError(
                f"{given}: {local[0]} is not an address of this host; correct it, or behind NAT use {anywhere}"
            ) from None
        if error.errno != errno.EADDRINUSE or not is_running:
            raise SessionError(f"{given}: cannot listen there ({error.strerror}); choose another port") from None


def check_own_files(role: str, settings: Settings) -> None:
    """Raise SessionError if a gateway could not read its venue's keys, or a recorder could not run its command."""
    if role == "gateway" and settings.venue_address and settings.venue_keys:
        if not Path(settings.venue_keys).is_file():
            raise SessionError(f"--venue-keys: there is no file {settings.venue_keys} on this host; put it there first")
        try:
            load_credentials(Path(settings.venue_keys))
        except CredentialsError as error:
            raise SessionError(str(error)) from None
    if role == "recorder" and settings.on_alert and not settings.on_alert.startswith(("http:", "https:")):
        program = shlex.split(settings.on_alert)[0]
        if shutil.which(program) is None:
            raise SessionError(f"--on-alert: {program} is missing or not executable on this host; install it first")
