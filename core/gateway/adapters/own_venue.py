"""Sends single HTTP requests to the session's own venue, apart from the connection that carries orders.

aiohttp is not used, because importing it would stall a trading gateway.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from net.transport.loopback import host_port, loopback

ANSWER_BYTES_MAX: Final = 1 << 20


async def request_own_venue(port_file: Path, api_key: str, target: str, *, post: str = "") -> tuple[int, bytes]:
    """Send a GET, or a POST if `post` has a body. Return the response's status and body."""
    port = int(port_file.read_text(encoding="utf-8"))
    method = "POST" if post else "GET"
    body = post.encode()
    head = (
        f"{method} {target} HTTP/1.1\r\n"
        f"Host: {host_port(loopback(), port)}\r\n"
        f"X-MBX-APIKEY: {api_key}\r\n"
        f"Content-Length: {len(body)}\r\n\r\n"
    )
    reader, writer = await asyncio.open_connection(loopback(), port, limit=ANSWER_BYTES_MAX)
    try:
        writer.write(head.encode() + body)
        status, *headers = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        lengths = [line.partition(":")[2] for line in headers if line.lower().startswith("content-length:")]
        return int(status.split(" ")[1]), await reader.readexactly(int(lengths[0]))
    finally:
        writer.close()
