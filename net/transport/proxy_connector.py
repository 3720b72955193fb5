"""An aiohttp connector that uses the proxy which the environment names for each request, redirects included.

aiohttp's own `trust_env` ignores ALL_PROXY, sends the passwords of ~/.netrc, quotes the proxy's password in errors, and
opens `ws://` without a tunnel, which proxies do not upgrade.
"""

# ruff: noqa: ASYNC109 (the parameter names are aiohttp's)

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from typing import Any

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.connector import Connection
from yarl import URL

from net.transport.proxy import Proxy, connect_through, proxy_for


class ProxyConnector(aiohttp.TCPConnector):
    """A connector that uses proxies. aiohttp wraps the `ProxyError` that it raises; `proxy_failure` extracts it."""

    def __init__(
        self, is_direct: Callable[[str], bool] = lambda host: False, tls: ssl.SSLContext | None = None
    ) -> None:
        """Hosts for which `is_direct` is true never use a proxy. `tls` replaces the system's certificates."""
        super().__init__(ssl=tls or True)
        self._is_direct = is_direct
        self._tls = tls

    def proxy_for(self, url: URL) -> Proxy | None:
        """Return the proxy that a request for `url` uses. Raises ProxyError."""
        return None if self._is_direct(url.raw_host or "") else proxy_for(str(url.origin()))

    async def connect(
        self, req: aiohttp.ClientRequest, traces: list[Any], timeout: aiohttp.ClientTimeout
    ) -> Connection:
        proxy = self.proxy_for(req.url)
        # Plain HTTP is forwarded rather than tunnelled: most proxies allow CONNECT only to port 443.
        if proxy is not None and req.url.scheme == "http" and "Upgrade" not in req.headers:
            req.proxy = URL(proxy.address)
            if proxy.authorization:
                req.headers["Proxy-Authorization"] = proxy.authorization
        return await super().connect(req, traces, timeout)

    async def _create_connection(
        self, req: aiohttp.ClientRequest, traces: list[Any], timeout: aiohttp.ClientTimeout
    ) -> ResponseHandler:
        proxy = self.proxy_for(req.url)
        if proxy is None:
            return await super()._create_connection(req, traces, timeout)
        if req.is_ssl() and self._tls is None:
            self._tls = await asyncio.to_thread(ssl.create_default_context)
        protocol = ResponseHandler(asyncio.get_running_loop())
        target = None if req.proxy else (req.url.raw_host or "", req.url.port or 0)
        await connect_through(proxy, protocol, target, self._tls if req.is_ssl() else None)
        return protocol


def check_forwarded(connector: aiohttp.BaseConnector | None, response: aiohttp.ClientResponse) -> None:
    """Raise ProxyError if a proxy forwarded the request and the response is one that proxies give when they fail.

    Without a tunnel, the proxy's own errors cannot be told from the server's.
    """
    if response.status not in (401, 403, 407, 500, 502, 503, 504) or response.url.scheme != "http":
        return
    proxy = connector.proxy_for(response.url) if isinstance(connector, ProxyConnector) else None
    # tinyproxy responds to a wrong password with 401.
    if proxy is not None and (response.status != 401 or proxy.authorization):
        raise proxy.refusal(response.status, response.url.host_port_subcomponent or "")
