"""Decides from a request's headers and token whether it is served."""

from __future__ import annotations

import hmac
import ipaddress
import socket
from dataclasses import dataclass, field

from core.session.process.web_origin import WebOrigin, parse_origin


@dataclass(frozen=True, slots=True)
class Access:
    host: str
    """The address or name that the server listens on."""
    proxies: tuple[WebOrigin, ...] = ()
    control: bool = False
    """Whether pages may change the swarm."""
    token: str = field(default="", repr=False)
    """The token that every request must present; empty if none is needed."""

    @property
    def is_loopback(self) -> bool:
        return _is_loopback(self.host.lower())

    def refusal(self, host_header: str, origin_header: str | None) -> str:
        """Return why the request is refused, or an empty string.

        The port in `Host` is not checked, because a tunnel or a container changes it. `Origin` must name that port,
        so a page from another port of the same machine is foreign.
        """
        host = parse_origin(host_header)
        if host is None or host.scheme:
            return "The request has no valid Host header."
        listed = [proxy for proxy in self.proxies if proxy.name == host.name]
        if not listed and not self._is_own(host.name):
            return (
                f"tradetui serve does not answer to the name {host.name}. If it is your proxy or this machine, add it "
                "with --proxy or the setting serve_proxies."
            )
        if origin_header is None:  # browsers send it with every WebSocket, and with every read across origins
            return ""
        origin = parse_origin(origin_header)
        if origin is None or not any(each.covers(origin) for each in (*self.proxies, *self._same_origin(host, listed))):
            return (
                "tradetui serve does not accept requests from pages of another origin. If this one is your proxy, add "
                "it with --proxy or the setting serve_proxies."
            )
        return ""

    def token_refusal(self, token: str) -> str:
        """Return why a request that presents `token` is refused, or an empty string."""
        if not self.token or hmac.compare_digest(token.encode(errors="replace"), self.token.encode()):
            return ""
        cause = "The token is wrong or from an earlier start" if token else "This page was opened without the token"
        return f"{cause}. Open the URL that tradetui serve printed."

    def _is_own(self, name: str) -> bool:
        """Return whether `name` is safe from DNS rebinding: one of our own names, or an allowed IP address."""
        if _is_loopback(name) or name == self.host.lower():
            return True
        return not self.is_loopback and (_address(name) is not None or name == socket.gethostname().lower())

    def _same_origin(self, host: WebOrigin, listed: list[WebOrigin]) -> list[WebOrigin]:
        """Return the `Origin` values to accept for a request to `host`, in addition to the configured proxies. `listed`
        holds the configured proxies that have the same host name."""
        if any(not proxy.scheme and proxy.port is None for proxy in listed):
            return [host]
        if listed and host.port is None:  # the proxy may have dropped its port, which does not make it port 80
            return []
        return [host._replace(scheme="http")] if self._is_own(host.name) else []


def _address(name: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(name.strip("[]"))
    except ValueError:
        return None


def _is_loopback(name: str) -> bool:
    address = _address(name)
    return name == "localhost" or (address is not None and address.is_loopback)
