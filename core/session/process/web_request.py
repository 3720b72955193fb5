"""Builds and sends urllib requests: credentials in the URL, the usual proxy variables, and no redirects."""

from __future__ import annotations

import base64
import copy
import urllib.request
from http import HTTPStatus
from http.client import HTTPMessage, HTTPResponse
from typing import IO
from urllib.error import HTTPError, URLError
from urllib.parse import unquote, urlsplit

from net.transport.loopback import host_port, is_loopback
from net.transport.proxy import Proxy, ProxyError, proxy_for


def post_request(url: str, body: bytes, content_type: str) -> urllib.request.Request:
    """Build a POST request. Raises ValueError for a bad URL.

    A `user:password@` in the URL is moved to a basic authentication header. Otherwise urllib would treat it as part of
    the host name, and send it to the name server.
    """
    parts = urlsplit(url)
    user, _, host = parts.netloc.rpartition("@")
    request = urllib.request.Request(
        parts._replace(netloc=host).geturl(), body, {"Content-Type": content_type}, method="POST"
    )
    if user:
        credentials = f"{unquote(parts.username or '')}:{unquote(parts.password or '')}"
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(credentials.encode()).decode()}")
    return request


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    """Refuses redirects, so that a server cannot send our data elsewhere. urllib would also turn a POST into a GET."""

    def redirect_request(
        self, req: urllib.request.Request, fp: IO[bytes], code: int, msg: str, headers: HTTPMessage, newurl: str
    ) -> None:
        return None


def open_request(request: urllib.request.Request, timeout_s: float) -> HTTPResponse:
    """Send `request` through the proxy that the environment names for it. A redirect raises HTTPError.

    Raises ProxyError if the proxy fails. A proxy cannot reach this machine's loopback, so that is reached directly.
    """
    host = urlsplit(request.full_url).hostname or ""
    proxy = None if is_loopback(host) else proxy_for(request.full_url)
    opener = urllib.request.build_opener(_NoRedirect, urllib.request.ProxyHandler({}))
    try:
        response: HTTPResponse = opener.open(request if proxy is None else _through(proxy, request), timeout=timeout_s)
    except HTTPError as error:
        if proxy is None or error.code != HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
            raise
        error.close()
        raise proxy.refusal(error.code, host) from None
    except URLError as error:
        if proxy is None:
            raise
        raise ProxyError(f"the connection through {proxy} failed: {error.reason}") from None
    return response


def _through(proxy: Proxy, request: urllib.request.Request) -> urllib.request.Request:
    """Return a copy of `request` that goes to `proxy`."""
    if proxy.scheme == request.type == "https":
        # urllib would send CONNECT, and with it the proxy's password, without TLS.
        raise ProxyError(f"{proxy} uses TLS, which is not supported for https:// webhooks and collectors; use http://")
    routed = copy.copy(request)
    routed.unredirected_hdrs = dict(request.unredirected_hdrs)
    routed.set_proxy(host_port(proxy.host, proxy.port), proxy.scheme)
    if proxy.authorization:
        routed.add_unredirected_header("Proxy-Authorization", proxy.authorization)
    return routed
