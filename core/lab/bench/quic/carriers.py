"""What the QUIC benchmark needs of a transport, and our endpoint in that form."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from net.identity import Identity, Roster
from net.messages import Message
from net.transport.endpoint import Endpoint
from net.transport.settings import PeerEvent, TransportSettings
from net.wire.kinds import CodecKind

CODEC = CodecKind.MSGPACK_COLUMNS
OnMessage = Callable[[int, Message], None]


class Carrier(Protocol):
    """A transport under test. Node 0 connects to all other nodes, which respond to its messages."""

    async def start(self) -> None: ...
    def connected(self) -> int: ...
    def broadcast(self, peers: Sequence[int], message: Message, round_id: int) -> None: ...


class EndpointCarrier:
    def __init__(
        self,
        identity: Identity,
        roster: Roster,
        settings: TransportSettings,
        on_message: OnMessage,
        on_peer: Callable[[PeerEvent], None],
        tickets: Path,
    ) -> None:
        entry = roster.get(identity.id)
        assert entry is not None
        assert entry.address is not None
        self.endpoint = Endpoint(identity, roster, entry.address, settings, on_message, on_peer, tickets=tickets)
        self._others = [other.id for other in roster if other.id != identity.id]

    async def start(self) -> None:
        await self.endpoint.start()
        for peer in self._others:
            self.endpoint.dial(peer)

    def connected(self) -> int:
        return sum(link.connected for link in self.endpoint.links())

    def broadcast(self, peers: Sequence[int], message: Message, round_id: int) -> None:
        self.endpoint.broadcast(peers, message, round_id=round_id)
