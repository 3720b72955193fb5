"""An endpoint that reports its consensus, opinion and order messages, for a cycle's critical path."""

from __future__ import annotations

import time
import zlib
from collections.abc import Iterable
from typing import Final, Protocol

from net.messages import Message
from net.transport.framing import LENGTH_BYTES
from net.transport.link import StreamKind, stream_kind
from net.transport.peers import Peer
from net.transport.resting import RestingEndpoint
from net.transport.udp import Address

_LAST_TRACED: Final = StreamKind.ORDER


class MessageLog(Protocol):
    """Receives messages by key: a checksum that sender and receiver both compute, so the wire format needs no id."""

    def sent(self, start_ns: int, keys: list[int]) -> None:
        """Record that these messages were transmitted between `start_ns` and now."""

    def received(self, start_ns: int, peer: int, key: int) -> None:
        """Record a peer's first message in a read from the socket, which began at `start_ns`."""


class TracedEndpoint(RestingEndpoint):
    """Reports to the `MessageLog` that is given to `trace`, which must be called before `start`."""

    def trace(self, log: MessageLog) -> None:
        self._message_log = log
        self._unflushed: list[int] = []
        self._read_start_ns = 0
        self._reported: set[int] = set()
        """The peers of which a message has been reported during the current read."""
        self._body = b""

    def _post(self, peers: list[Peer], message: Message, data: bytes, round_id: int) -> int:
        taken = super()._post(peers, message, data, round_id)
        if taken and stream_kind(message) <= _LAST_TRACED:
            self._unflushed.append(zlib.crc32(data[LENGTH_BYTES:]))
            self._on_posted(peers, message)
        return taken

    def _on_posted(self, peers: list[Peer], message: Message) -> None:
        """Let a subclass observe a traced message that was queued for at least one of `peers`."""

    def _on_flushed(self, start_ns: int) -> None:
        """Let a subclass observe the transmission of the queued messages, which began at `start_ns`."""

    def flush(self) -> None:
        if not self._unflushed:
            super().flush()
            return
        keys, self._unflushed, start_ns = self._unflushed, [], time.perf_counter_ns()
        super().flush()
        self._message_log.sent(start_ns, keys)
        self._on_flushed(start_ns)

    def _take_in(self, datagrams: Iterable[tuple[bytes, Address]]) -> None:
        self._read_start_ns = time.perf_counter_ns()
        self._reported.clear()
        super()._take_in(datagrams)

    def deliver(self, peer: int, body: bytes) -> None:
        self._body = body
        super().deliver(peer, body)

    def _hand_up(self, peer: int, message: Message) -> None:
        if peer not in self._reported and stream_kind(message) <= _LAST_TRACED:
            self._message_log.received(self._read_start_ns, peer, zlib.crc32(self._body))
            self._reported.add(peer)
        super()._hand_up(peer, message)
