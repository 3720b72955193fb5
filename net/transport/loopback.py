"""Finds this machine's loopback address, and classifies and formats host addresses."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import Sequence
from functools import cache
from typing import Final

IPV4: Final = "127.0.0.1"
IPV6: Final = "::1"


@cache
def loopback() -> str:
    """Return 127.0.0.1, or ::1 on a machine whose loopback has only IPv6."""
    return IPV6 if not has_address(IPV4) and has_address(IPV6) else IPV4


def is_loopback(host: str) -> bool:
    """Return whether `host` is an address or name that only this machine can reach."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def any_address_for(hosts: Sequence[str]) -> str:
    """Return the local address to bind for connecting to `hosts`.

    It has the address family of the first host. It is loopback if all hosts are, otherwise the wildcard address.
    """
    is_local = all(map(is_loopback, hosts))
    if hosts and ":" in hosts[0]:
        return IPV6 if is_local else "::"
    return IPV4 if is_local else "0.0.0.0"


def has_address(host: str) -> bool:
    try:
        with socket.socket(family_of(host), socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
            # Linux lets a socket bind any address while it has no local IPv4 route at all.
            probe.connect(probe.getsockname())
    except OSError:
        return False
    return True


def family_of(host: str) -> socket.AddressFamily:
    """Return the socket family for `host`. A name counts as IPv4."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def host_port(host: str, port: int | str) -> str:
    """Format an address as in a URL: `127.0.0.1:7000` or `[::1]:7000`."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
