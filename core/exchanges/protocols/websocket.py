"""One WebSocket connection as an asyncio protocol, built on the sans-I/O layer of `websockets`.

Frames are handled directly in `data_received`, with no task or queue between the socket and the handler. Everything
that a handler sends in response to one read goes out in one write, as does everything sent in one iteration of the
event loop, so the peer wakes once for all orders of a cycle. Only uncompressed text messages are supported.

This module parses and writes short single-frame text messages itself, because the library makes a dozen calls per
frame. The handshake and all other frames, including invalid ones, go through the library.
"""

from __future__ import annotations

import asyncio
import os
import struct
import time
from typing import Final, Protocol, cast

from websockets.client import ClientProtocol
from websockets.exceptions import InvalidStatus
from websockets.frames import Frame, Opcode
from websockets.http11 import Request, Response
from websockets.protocol import State
from websockets.server import ServerProtocol

from net.transport.socket_tuning import set_no_delay

try:
    from websockets.speedups import apply_mask
except ImportError:  # websockets was installed without its C extension
    from websockets.utils import apply_mask

REQUEST_BYTES_MAX: Final = 1 << 20

ANSWER_BYTES_MAX: Final = 16 << 20
"""Size limit for a message to a client. The largest response lists 10,000 open orders of about 500 bytes."""

WRITE_BUFFER_BYTES_MAX: Final = 24 << 20
"""A peer that leaves more than this unread is disconnected."""

# Bits and values of a frame's first two bytes; RFC 6455, section 5.2.
_FINAL: Final = 0x80
_CONTROL: Final = 0x08
_WHOLE_TEXT: Final = _FINAL | Opcode.TEXT.value
_MASKED: Final = 0x80
_LENGTH_16: Final = 126
_LENGTH_64: Final = 127
_SHORT_BYTES_MAX: Final = 0xFFFF


class ConnectionHandler(Protocol):
    def opened(self, connection: WebSocketConnection) -> None:
        """Handle a completed handshake, after which messages may be sent."""

    def message(self, connection: WebSocketConnection, data: bytes) -> None:
        """Handle one complete text message, given as UTF-8 bytes."""

    def drained(self, connection: WebSocketConnection) -> None:
        """Handle the end of a read, after all of its messages have been delivered."""

    def closed(self, connection: WebSocketConnection, reason: str) -> None:
        """Handle the end of the connection. Called exactly once, even if the connection never opened."""


class WebSocketConnection(asyncio.Protocol):
    """The client's or the server's end of one WebSocket connection."""

    def __init__(
        self,
        protocol: ClientProtocol | ServerProtocol,
        handler: ConnectionHandler,
        path: str,
        also: str = "",
        *more: str,
    ) -> None:
        """A server accepts exactly `path`, and also any path at or below the prefixes given in `also` and `more`.

        Other paths get a 404 response. The attribute `last_heard_s` is the `time.monotonic` time of the last read.
        """
        self._protocol = protocol
        self._handler = handler
        self._path = path
        self._also = tuple(filter(None, (also, *more)))
        self.requested_path = path
        self.requested_query = ""
        self._is_server = isinstance(protocol, ServerProtocol)
        self._bytes_max = REQUEST_BYTES_MAX if self._is_server else ANSWER_BYTES_MAX
        # The attribute is `max_size` in websockets 15.
        limit = getattr(protocol, "max_message_size", None) or getattr(protocol, "max_size", None) or self._bytes_max
        self._short_bytes_max = min(limit, _SHORT_BYTES_MAX)
        self._is_open = False
        self._unread = b""
        """Received bytes that do not yet form a whole short frame, or a whole header of a longer one."""
        self._library_bytes = 0
        """Bytes of the current frame that have yet to be passed to the library."""
        self._is_fragmented = False
        self._texts: list[bytes] = []
        """Messages to send, not yet framed."""
        self._output: list[bytes] = []
        self._transport: asyncio.Transport | None = None
        self._fragments = bytearray()
        self._delivers = False
        """Whether received messages go to the handler: from a successful handshake until a message is refused."""
        self._reason = ""
        self._reading = False
        self._flush_due = False
        self.last_heard_s = 0.0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are not subclasses of asyncio.Transport.
        transport = cast(asyncio.Transport, transport)
        self._transport = transport
        sock = transport.get_extra_info("socket")
        set_no_delay(sock)
        if isinstance(self._protocol, ClientProtocol):
            self._protocol.send_request(self._protocol.connect())
        self._collect()
        self._flush()

    def data_received(self, data: bytes) -> None:
        self.last_heard_s = time.monotonic()
        self._reading = True
        try:
            data, self._unread, at = self._unread + data, b"", 0
            while at < len(data) and self._protocol.state is State.CONNECTING:
                # Line by line, so that the library gets no byte of the first frame.
                end = data.find(b"\n", at) + 1 or len(data)
                self._receive(data[at:end])
                at = end
            self._read_frames(data, at)
            # Flush before `drained`, so that a journal sync there does not delay the next order.
            self._flush()
            if self._is_open:
                self._handler.drained(self)
        finally:
            self._reading = False
            self._flush()

    def _read_frames(self, data: bytes, at: int) -> None:
        size, mask_bit = len(data), _MASKED if self._is_server else 0
        while at < size:
            if self._library_bytes or not self._is_open:
                end = min(at + self._library_bytes, size) if self._is_open else size
                self._library_bytes = max(0, self._library_bytes - (end - at))
                self._receive(data[at:end])
                at = end
                continue
            if at + 2 > size:
                break
            first, second, start = data[at], data[at + 1], at + 2
            length = second & ~_MASKED
            if length >= _LENGTH_16:
                start += 2 if length == _LENGTH_16 else 8
                if start > size:
                    break
                length = int.from_bytes(data[at + 2 : start])
            if second & _MASKED:
                start += 4
            is_plain = first == _WHOLE_TEXT and second & _MASKED == mask_bit and length <= self._short_bytes_max
            if not is_plain or self._is_fragmented or not self._delivers:
                if not first & _CONTROL:
                    self._is_fragmented = not first & _FINAL
                self._library_bytes = start + length - at
                continue
            if start + length > size:
                break
            at = start + length
            text = data[start:at]
            self._handler.message(self, apply_mask(text, data[start - 4 : start]) if mask_bit else text)
        self._unread = data[at:]

    def _receive(self, data: bytes) -> None:
        self._protocol.receive_data(data)
        self._collect()
        for event in self._protocol.events_received():
            self._take(event)

    def eof_received(self) -> None:
        self._protocol.receive_eof()
        self._collect()
        self._flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport, self._is_open = None, False
        reason = self._reason or (str(exc) if exc else "closed by the other side")
        self._handler.closed(self, reason)

    @property
    def is_open(self) -> bool:
        return self._is_open

    @property
    def refusal(self) -> Response | None:
        """The server's HTTP response if it refused our handshake; otherwise None."""
        cause = self._protocol.handshake_exc
        return cause.response if isinstance(cause, InvalidStatus) else None

    def send(self, data: bytes) -> None:
        """Send one text message. Do nothing if the connection is not open; the handler's `closed` reports that."""
        if not self._is_open:
            return
        self._texts.append(data)
        if not self._reading and not self._flush_due:
            self._flush_due = True
            asyncio.get_running_loop().call_soon(self._flush)

    def flush(self) -> None:
        """Write the messages that `send` has buffered now, instead of in the event loop's next iteration."""
        self._flush()

    def ping(self) -> None:
        """Send a ping. `last_heard_s` is updated when the pong arrives."""
        if self.is_open:
            self._protocol.send_ping(b"")
            self._collect()
            self._flush()

    def close(self, reason: str) -> None:
        self._reason = self._reason or reason
        if self.is_open:
            # A close frame has room for 123 bytes, not characters.
            self._protocol.send_close(1000, reason.encode(errors="replace")[:100].decode(errors="ignore"))
            self._collect()
            self._flush()
        if self._transport is not None:
            self._transport.close()

    def abort(self, reason: str) -> None:
        """Close the connection immediately, without a close frame."""
        self._reason = self._reason or reason
        if self._flush_due:
            self._flush()
        if self._transport is not None:
            self._transport.abort()

    def _take(self, event: object) -> None:
        if isinstance(event, Frame):
            if self._delivers:
                self._frame(event)
        elif isinstance(event, Request):
            assert isinstance(self._protocol, ServerProtocol)
            response = self._protocol.accept(event)
            self.requested_path, _, self.requested_query = event.path.partition("?")
            below = any(f"{self.requested_path}/".startswith(f"{path}/") for path in self._also)
            if self.requested_path != self._path and not below:
                response = self._protocol.reject(404, f"no such path; the order interface is {self._path}\n")
            self._protocol.send_response(response)
            self._collect()
        if not isinstance(event, Frame) and self.is_open:
            self._delivers = True
            self._handler.opened(self)

    def _frame(self, frame: Frame) -> None:
        if frame.opcode in (Opcode.TEXT, Opcode.CONT):
            if frame.fin and not self._fragments:
                self._handler.message(self, bytes(frame.data))
                return
            if len(self._fragments) + len(frame.data) > self._bytes_max:
                self._delivers = False
                self.abort("message too large")
                return
            self._fragments += frame.data
            if frame.fin:
                whole, self._fragments = bytes(self._fragments), bytearray()
                self._handler.message(self, whole)
        elif frame.opcode is Opcode.BINARY:
            self._delivers = False
            self.close("binary messages are not part of this protocol")

    def _collect(self) -> None:
        """Collect the library's output and state. Call it after each use of the library, to keep frames in order."""
        self._frame_texts()
        self._output += self._protocol.data_to_send()
        self._is_open = self._transport is not None and self._protocol.state is State.OPEN

    def _frame_texts(self) -> None:
        texts, self._texts = self._texts, []
        mask_bit = 0 if self._is_server else _MASKED
        masks = os.urandom(4 * len(texts)) if mask_bit and texts else b""
        for at, text in enumerate(texts):
            length, mask = len(text), masks[4 * at : 4 * at + 4]
            if length < _LENGTH_16:
                header = struct.pack("!BB", _WHOLE_TEXT, mask_bit | length)
            elif length <= _SHORT_BYTES_MAX:
                header = struct.pack("!BBH", _WHOLE_TEXT, mask_bit | _LENGTH_16, length)
            else:
                header = struct.pack("!BBQ", _WHOLE_TEXT, mask_bit | _LENGTH_64, length)
            self._output.append(header + mask + (apply_mask(text, mask) if mask else text))

    def _flush(self) -> None:
        self._flush_due = False
        if self._texts:
            self._frame_texts()
        elif self._is_open and not self._output:
            return
        pieces, self._output = self._output, []
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        if data := b"".join(pieces):
            transport.write(data)
        if pieces and pieces[-1] == b"" and transport.can_write_eof():
            transport.write_eof()
        if not self._is_open and self._protocol.close_expected():
            # If we refused the handshake or a frame, report that cause instead of blaming the peer for closing.
            cause = self._protocol.handshake_exc or self._protocol.parser_exc
            self._reason = self._reason or (f"{cause}" if cause else "closed by the other side")
            transport.close()
        elif transport.get_write_buffer_size() > WRITE_BUFFER_BYTES_MAX:
            self.abort("the other side is not reading")
