"""HTTP requests and responses, and their encoding in HTTP/1.1 and HTTP/3.

Request bodies are not read, so only GET is useful. The application's `Answerer` handles authorisation and content.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final

import h11
from aioquic.h3.connection import H3_ALPN, H3Connection
from aioquic.h3.events import HeadersReceived
from aioquic.quic.events import QuicEvent

from net.transport.loopback import loopback

HTTP3_ALPN: Final = H3_ALPN[0]
HEAD_BYTES_MAX: Final = 8_192
READ_TIMEOUT_S: Final = 5.0
CONNECTIONS_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """An HTTP request. `authorization` is the value of its Authorization header, or empty."""

    method: str
    path: str
    authorization: str = ""


@dataclass(frozen=True, slots=True)
class HttpAnswer:
    status: int
    content_type: str
    body: bytes
    headers: tuple[tuple[str, str], ...] = ()
    """Additional headers. Names must be in lower case, as HTTP/3 requires."""


Answerer = Callable[[HttpRequest], HttpAnswer]
MALFORMED: Final = HttpAnswer(400, "text/plain", b"malformed request\n")


class Http3Server:
    __slots__ = ("_answer", "_http")

    def __init__(self, quic: Any, answer: Answerer) -> None:
        self._http = H3Connection(quic)
        self._answer = answer

    def handle(self, event: QuicEvent) -> None:
        """Respond to the requests that `event` completes. Request bodies are ignored."""
        for found in self._http.handle_event(event):
            if isinstance(found, HeadersReceived):
                self._respond(found.stream_id, self._answer(_request_of(found.headers)))

    def _respond(self, stream_id: int, answer: HttpAnswer) -> None:
        headers = [
            (b":status", str(answer.status).encode()),
            (b"content-type", answer.content_type.encode()),
            (b"content-length", str(len(answer.body)).encode()),
        ]
        headers += [(name.encode(), value.encode()) for name, value in answer.headers]
        self._http.send_headers(stream_id, headers)
        self._http.send_data(stream_id, answer.body, end_stream=True)


def _request_of(headers: list[tuple[bytes, bytes]]) -> HttpRequest:
    values = {name: value.decode("latin-1") for name, value in headers}
    return HttpRequest(values.get(b":method", ""), values.get(b":path", ""), values.get(b"authorization", ""))


def parse_head(head: bytes) -> HttpRequest | None:
    """Parse an HTTP/1.1 request line and headers; return None if they are malformed."""
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(head)
    try:
        request = parser.next_event()
    except h11.RemoteProtocolError:
        return None
    if not isinstance(request, h11.Request):
        return None
    authorization = dict(request.headers).get(b"authorization", b"")
    return HttpRequest(request.method.decode(), origin_form(request.target.decode()), authorization.decode("latin-1"))


def origin_form(target: str) -> str:
    """Return the path and query of a request target, which may be an absolute URL (RFC 9112, 3.2.2)."""
    scheme, found, rest = target.partition("://")
    if not found or scheme.lower() not in ("http", "https"):
        return target
    path = re.sub(r"^[^/?]*", "", rest)
    return path if path.startswith("/") else f"/{path}"


class PlainHttpServer:
    """An unencrypted HTTP/1.1 server for Prometheus and health checks, with one request per connection."""

    def __init__(self, answer: Answerer) -> None:
        self._answer = answer
        self._open = 0
        self.unanswered = 0
        """Number of requests dropped because a client was slow, left or sent too much, or too many were connected."""
        self._server: asyncio.Server | None = None

    async def start(self, port: int, host: str | None = None) -> int:
        """Listen on `host`, by default loopback, and return the port. Raises OSError if it is in use."""
        self._server = await asyncio.start_server(self._serve, host or loopback(), port, limit=HEAD_BYTES_MAX)
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    async def close(self) -> None:
        if self._server is not None:
            self._server.close()
            await self._server.wait_closed()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._open += 1
        try:
            if self._open > CONNECTIONS_MAX:
                self.unanswered += 1
                return
            async with asyncio.timeout(READ_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
                request = parse_head(head)
                answer = MALFORMED if request is None else self._answer(request)
                writer.write(_response(answer))
                await writer.drain()
        except (TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError, ConnectionError):
            self.unanswered += 1
        finally:
            self._open -= 1
            writer.close()


def _response(answer: HttpAnswer) -> bytes:
    more = "".join(f"{name}: {value}\r\n" for name, value in answer.headers)
    head = (
        f"HTTP/1.1 {answer.status} {HTTPStatus(answer.status).phrase}\r\nContent-Type: {answer.content_type}\r\n"
        f"Content-Length: {len(answer.body)}\r\n{more}Connection: close\r\n\r\n"
    )
    return head.encode() + answer.body
