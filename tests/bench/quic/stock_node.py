"""A worker of the QUIC benchmark on stock asyncio QUIC or bare UDP: `stock_node FOLDER NODE '{"carrier": NAME}'`.

All carriers send the same encoded messages as our endpoint, so that only the transport differs.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import ssl
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import uvloop
from aioquic.asyncio.client import connect
from aioquic.asyncio.protocol import QuicConnectionProtocol
from aioquic.asyncio.server import serve
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.events import StreamDataReceived

from core.lab.bench.quic.node import CODEC
from net.identity import Identity, Roster, self_signed_certificate
from net.messages import Message
from net.transport import framing
from net.transport.connection import ALPN
from net.transport.udp import UdpSocket
from net.wire.codec import decode, encode
from tests.bench.quic.node import LoadNode

SOCKET_BUFFER_BYTES = 4 << 20
OnMessage = Callable[[int, Message], None]


class Carrier:
    """Stands in for our `Endpoint`. Node 0 connects in `start`, nothing is buffered, and no datagram is counted."""

    datagrams_sent = datagrams_received = 0

    def dial(self, peer: int) -> None:
        pass

    def flush(self) -> None:
        pass

    async def close(self) -> None:
        pass


class StockCarrier(Carrier):
    """A carrier that uses the unmodified asyncio `connect` and `serve` of aioquic, with one stream per peer.

    Messages are read from the protocol's events, the faster of the library's two interfaces.
    """

    def __init__(self, identity: Identity, roster: Roster, on_message: OnMessage) -> None:
        self._identity = identity
        self._roster = roster
        self._on_message = on_message
        self._streams: dict[int, tuple[Any, int]] = {}
        self._open = contextlib.AsyncExitStack()
        """Keeps the connections and the server alive until the process ends."""

    async def start(self) -> None:
        entry = self._roster.get(self._identity.id)
        assert entry is not None
        assert entry.address is not None
        if self._identity.id:
            configuration = self._configuration(is_client=False)
            certificate, key = self_signed_certificate(self._identity)
            configuration.certificate, configuration.private_key = certificate, key
            server = await serve(*entry.address, configuration=configuration, create_protocol=self._protocol(0))
            self._open.callback(server.close)
            return
        for other in self._roster:
            if other.address is None or other.id == 0:
                continue
            context = connect(
                *other.address,
                configuration=self._configuration(is_client=True),
                create_protocol=self._protocol(other.id),
            )
            protocol = await self._open.enter_async_context(context)
            self._streams[other.id] = (protocol, protocol._quic.get_next_available_stream_id())

    def _configuration(self, *, is_client: bool) -> Any:
        return QuicConfiguration(
            alpn_protocols=[ALPN], is_client=is_client, idle_timeout=600.0, verify_mode=ssl.CERT_NONE
        )

    def _protocol(self, peer: int) -> Any:
        carrier = self

        class Protocol(QuicConnectionProtocol):
            def __init__(self, *arguments: Any, **named: Any) -> None:
                super().__init__(*arguments, **named)
                self.framer = framing.Framer(1 << 24)

            def quic_event_received(self, event: Any) -> None:
                if isinstance(event, StreamDataReceived):
                    carrier._streams.setdefault(peer, (self, event.stream_id))
                    for body in self.framer.feed(event.data):
                        carrier._on_message(peer, decode(body))

        return Protocol

    def connected(self) -> int:
        return len(self._streams)

    def broadcast(self, peers: Sequence[int], message: Message, round_id: int) -> None:
        data = framing.frame(encode(message, CODEC))
        for peer in peers:
            protocol, stream_id = self._streams[peer]
            protocol._quic.send_stream_data(stream_id, data)
            protocol.transmit()


class StreamCarrier(StockCarrier):
    """A `StockCarrier` that uses asyncio's StreamReader and StreamWriter, as aioquic's documentation shows."""

    def __init__(self, identity: Identity, roster: Roster, on_message: OnMessage) -> None:
        super().__init__(identity, roster, on_message)
        self._writers: dict[int, asyncio.StreamWriter] = {}
        self._reading: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        await super().start()
        for peer, (protocol, _) in self._streams.items():
            self._take(peer, *await protocol.create_stream())

    def _protocol(self, peer: int) -> Any:
        def with_handler(*arguments: Any, **named: Any) -> Any:
            named["stream_handler"] = lambda reader, writer: self._take(peer, reader, writer)
            return QuicConnectionProtocol(*arguments, **named)

        return with_handler

    def _take(self, peer: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers[peer] = writer
        task = asyncio.ensure_future(self._read(peer, reader))
        self._reading.add(task)
        task.add_done_callback(self._reading.discard)

    async def _read(self, peer: int, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):
            while True:
                length = int.from_bytes(await reader.readexactly(framing.LENGTH_BYTES))
                self._on_message(peer, decode(await reader.readexactly(length)))

    def broadcast(self, peers: Sequence[int], message: Message, round_id: int) -> None:
        data = framing.frame(encode(message, CODEC))
        for peer in peers:
            self._writers[peer].write(data)


class UdpCarrier(Carrier):
    """A carrier of bare UDP datagrams, without encryption, acknowledgement or ordering."""

    def __init__(self, identity: Identity, roster: Roster, on_message: OnMessage) -> None:
        self._identity = identity
        self._addresses = {entry.id: entry.address for entry in roster if entry.address}
        self._on_message = on_message
        host, port = self._addresses[identity.id]
        self._udp = UdpSocket(host, port, SOCKET_BUFFER_BYTES, 65_536)

    async def start(self) -> None:
        asyncio.get_running_loop().add_reader(self._udp.fileno(), self._readable)

    def _readable(self) -> None:
        for data, _ in self._udp.receive(64):
            self._on_message(data[0], decode(data[1:]))

    def connected(self) -> int:
        return len(self._addresses) - 1

    def broadcast(self, peers: Sequence[int], message: Message, round_id: int) -> None:
        data = bytes((self._identity.id,)) + encode(message, CODEC)
        for peer in peers:
            self._udp.send(data, self._addresses[peer])


class StockNode(LoadNode):
    """A node whose argument names its carrier."""

    def _open_endpoint(self, argument: str, identity: Identity, roster: Roster, folder: Path) -> Any:
        if argument == "udp":
            return UdpCarrier(identity, roster, self._on_message)
        if argument.endswith("+streams"):
            return StreamCarrier(identity, roster, self._on_message)
        return StockCarrier(identity, roster, self._on_message)

    def _status(self) -> dict[str, Any]:
        carrier: Any = self._endpoint
        return {"connected": carrier.connected()}


async def _main(folder: str, node: str, carrier: str) -> None:
    await StockNode(Path(folder), int(node), carrier.removesuffix("+asyncio")).serve()


if __name__ == "__main__":
    name = json.loads(sys.argv[3])["carrier"]
    (asyncio.run if name.endswith("+asyncio") else uvloop.run)(_main(sys.argv[1], sys.argv[2], name))
