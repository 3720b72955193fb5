"""Chooses the HTTP proxy that the environment names for a URL, and opens TCP connections through it.

Unlike in curl, upper-case `HTTP_PROXY` applies too, and a proxy without a port has its scheme's port instead of 1080.
Tunnels use CONNECT (RFC 9110, section 9.3.6), so TLS runs from this process to the server. A proxy's user name and
password exist only in `Proxy.authorization`, never in a message.
"""

from __future__ import annotations

import asyncio
import base64
import ipaddress
import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import responses
from typing import Final, cast
from urllib.parse import unquote_to_bytes, urlsplit

from net.transport.loopback import host_port

TIMEOUT_S: Final = 4.0
"""Time to reach a proxy and get a tunnel. It is below the callers' timeouts, so that the error names the proxy."""
_HEAD_BYTES_MAX: Final = 1 << 16
_DEFAULT_PORTS: Final = {"http": 80, "ws": 80, "https": 443, "wss": 443}
_PREFIXES: Final = {"http": ("http",), "https": ("https",), "ws": ("ws", "http"), "wss": ("wss", "https")}


class ProxyError(OSError):
    """A proxy is invalid, unreachable or refuses a request. The message names it and its environment variable."""


@dataclass(frozen=True, slots=True)
class Proxy:
    variable: str
    scheme: str
    """`https` if the connection to the proxy itself uses TLS, otherwise `http`."""
    host: str
    port: int
    authorization: str = field(default="", repr=False)
    """Value of the Proxy-Authorization header; empty without a user name."""

    @property
    def address(self) -> str:
        """The proxy's URL without credentials."""
        return f"{self.scheme}://{host_port(self.host, self.port)}"

    def __str__(self) -> str:
        return f"the proxy {host_port(self.host, self.port)} ({self.variable})"

    def refusal(self, status: int, target: str) -> ProxyError:
        """Describe the proxy's error response to a request for the server `target`."""
        remedy = f"if {target} needs no proxy, add its host to NO_PROXY"
        if status in (401, 407):
            remedy = f"check the user name and password in {self.variable}"
        reason = f"HTTP {status} {responses.get(status, '')}".rstrip()
        return ProxyError(f"{self} responded with {reason} for {target}; {remedy}")


def proxy_for(url: str, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for `url`, or None to connect directly. Raises ProxyError for one that cannot be used.

    Schemes other than those of HTTP and WebSocket use ALL_PROXY alone.
    """
    parts = urlsplit(url)
    for prefix in (*_PREFIXES.get(parts.scheme, ()), "all"):
        variable, value = _variable(f"{prefix}_proxy", environment)
        if value:
            host, port = parts.hostname or "", parts.port or _DEFAULT_PORTS.get(parts.scheme)
            exceptions = re.split(r"[,\s]+", _variable("no_proxy", environment)[1].lower())
            return None if any(_matches(entry, host, port) for entry in exceptions) else _parse(variable, value)
    return None


def _variable(name: str, environment: Mapping[str, str]) -> tuple[str, str]:
    """Look up the environment variable `name`, or its upper-case form if it is unset. Return (name used, value)."""
    name = name if name in environment else name.upper()
    return name, environment.get(name, "").strip()


def _matches(entry: str, host: str, port: int | None) -> bool:
    """Return whether a NO_PROXY `entry` matches `host` and `port`. An entry is `*`, or a domain, IP address or network
    with an optional `:port`."""
    if entry == "*":
        return True
    if found := re.fullmatch(r"(\[.*\]|[^:]*):(\d{1,5})", entry):
        if int(found[2]) != port:
            return False
        entry = found[1]
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        domain = entry.removeprefix("*").strip(".")
        return bool(domain) and f".{host.rstrip('.')}".endswith(f".{domain}")
    try:
        return address in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return False


def _parse(variable: str, value: str) -> Proxy:
    scheme, rest = value.split("://", 1) if re.match(r"[A-Za-z]\w{0,9}://", value) else ("http", value)
    scheme = scheme.lower()
    if scheme not in ("http", "https"):
        raise ProxyError(
            f"{variable} names a {scheme} proxy, but only http:// and https:// proxies are supported; name one of "
            "those, or add the server to NO_PROXY"
        )
    # Split at the last @ first: people leave characters such as / and # in a password unescaped.
    user, _, place = rest.rpartition("@")
    found = re.fullmatch(r"(?:\[([\da-fA-F:.]+)\]|([\w-]{1,63}(?:\.[\w-]{1,63})*\.?))(?::(\d{1,5}))?/?", place)
    if found is None or not 0 < (port := int(found[3] or _DEFAULT_PORTS[scheme])) < 1 << 16:
        raise ProxyError(f"{variable} does not name a proxy: expected http://[USER:PASSWORD@]HOST:PORT")
    secret = unquote_to_bytes(os.fsencode(user if ":" in user else f"{user}:"))
    authorization = f"Basic {base64.b64encode(secret).decode()}" if user else ""
    return Proxy(variable, scheme, found[1] or found[2], port, authorization)


def proxy_failure(error: BaseException | None) -> ProxyError | None:
    """Return the ProxyError that caused `error`, if any: libraries wrap it in errors of their own."""
    for _ in range(8):
        if error is None or isinstance(error, ProxyError):
            return error
        error = error.__cause__ or next((each for each in error.args if isinstance(each, BaseException)), None)
    return None


async def connect_through(
    proxy: Proxy, protocol: asyncio.Protocol, target: tuple[str, int] | None, tls: ssl.SSLContext | None = None
) -> None:
    """Connect `protocol` to the server `target` through a tunnel, or to the proxy itself if `target` is None.

    `tls` secures the tunnel. Raises ProxyError.
    """
    loop, handshake = asyncio.get_running_loop(), _Handshake()
    transport: asyncio.Transport | None = None
    try:
        async with asyncio.timeout(TIMEOUT_S):
            outer_tls = True if proxy.scheme == "https" else None
            transport, _ = await loop.create_connection(lambda: handshake, proxy.host, proxy.port, ssl=outer_tls)
            if target is not None:
                await _request_tunnel(proxy, transport, handshake, target)
        if target is not None and tls is not None:
            transport = await _start_tls(transport, handshake, tls, target[0])
        if transport.is_closing():
            raise ConnectionResetError("it closed the connection")
    except BaseException as error:
        if transport is not None:
            transport.abort()
        if isinstance(error, ProxyError) or not isinstance(error, OSError):
            raise
        reason = f"no response within {TIMEOUT_S:g} s" if isinstance(error, TimeoutError) else _reason(error)
        raise ProxyError(
            f"the connection through {proxy} failed: {reason}; check the proxy, or add the server to NO_PROXY"
        ) from None
    transport.set_protocol(protocol)
    protocol.connection_made(transport)


async def _request_tunnel(
    proxy: Proxy, transport: asyncio.Transport, handshake: _Handshake, target: tuple[str, int]
) -> None:
    authority = host_port(target[0].encode("idna").decode(), target[1])
    credentials = f"Proxy-Authorization: {proxy.authorization}\r\n" if proxy.authorization else ""
    transport.write(f"CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{credentials}\r\n".encode())
    await handshake.ended.wait()
    found = re.match(rb"HTTP/1\.[01] (\d{3})", handshake.head)
    if found is None:
        raise OSError("it is not an HTTP proxy" if handshake.head else "it closed the connection")
    if not found[1].startswith(b"2"):
        raise proxy.refusal(int(found[1]), authority)


async def _start_tls(
    transport: asyncio.Transport, protocol: asyncio.Protocol, tls: ssl.SSLContext, host: str
) -> asyncio.Transport:
    try:
        secured = await asyncio.get_running_loop().start_tls(transport, protocol, tls, server_hostname=host)
    except TypeError as error:
        # Python 3.11.7 fails in this way while it reports a failed handshake inside another TLS connection.
        if isinstance(error.__context__, OSError):
            raise error.__context__ from None
        raise
    return cast(asyncio.Transport, secured)


def _reason(error: OSError) -> str:
    if error.errno and error.errno > 0 and not isinstance(error, ssl.SSLError):
        return os.strerror(error.errno).lower()
    return str(error) or "it closed the connection"


class _Handshake(asyncio.Protocol):
    """Collects the response to CONNECT. Nothing follows it, because the client speaks first in all our protocols."""

    def __init__(self) -> None:
        self.head = b""
        self.ended = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        if not self.ended.is_set():
            self.head += data
            is_http = self.head[:5] == b"HTTP/"[: len(self.head)]
            if not is_http or re.search(rb"\n\r?\n", self.head) or len(self.head) > _HEAD_BYTES_MAX:
                self.ended.set()

    def connection_lost(self, exc: Exception | None) -> None:
        self.ended.set()
