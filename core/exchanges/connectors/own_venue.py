"""Sends single HTTP requests to the session's own venue, apart from the connection that carries orders.

aiohttp is not used, because importing it would stall a trading gateway.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

import h11

from net.transport.loopback import host_port, loopback

HEAD_BYTES_MAX: Final = 1 << 20
_READ_BYTES: Final = 1 << 16


async def request_own_venue(port_file: Path, api_key: str, target: str, *, post: str = "") -> tuple[int, bytes]:
    """Send a GET, or a POST if `post` has a body. Return the response's status and body.

    Raises OSError, or ValueError if the response is malformed or incomplete.
    """
    port = int(port_file.read_text(encoding="utf-8"))
    body = post.encode()
    headers = [("Host", host_port(loopback(), port)), ("X-MBX-APIKEY", api_key), ("Content-Length", str(len(body)))]
    http = h11.Connection(h11.CLIENT, max_incomplete_event_size=HEAD_BYTES_MAX)
    reader, writer = await asyncio.open_connection(loopback(), port)
    try:
        request = h11.Request(method="POST" if post else "GET", target=target, headers=headers)
        writer.write(http.send(request) + http.send(h11.Data(body)) + http.send(h11.EndOfMessage()))
        return await _read_response(http, reader)
    except h11.ProtocolError as error:
        raise ValueError(f"the HTTP request to the venue failed: {error}") from None
    finally:
        writer.close()


async def _read_response(http: h11.Connection, reader: asyncio.StreamReader) -> tuple[int, bytes]:
    status = 0
    body = bytearray()
    while True:
        match http.next_event():
            case h11.NEED_DATA:
                http.receive_data(await reader.read(_READ_BYTES))
            case h11.Response() as response:
                status = response.status_code
            case h11.Data() as part:
                body += part.data
            case h11.EndOfMessage():
                return status, bytes(body)
