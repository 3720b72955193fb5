"""Builds urllib requests for URLs that may hold a user name and password."""

from __future__ import annotations

import base64
import urllib.request
from urllib.parse import unquote, urlsplit


def post_request(url: str, body: bytes, content_type: str) -> urllib.request.Request:
    """Build a POST request that sends `user:password@` as basic authentication. Raises ValueError for a bad URL.

    urllib would treat the credentials as part of the host name, and send them to the name server.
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
