"""One worker of the QUIC benchmark: `python -m core.lab.bench.quic.node FOLDER NODE SETTINGS`.

Node 0 starts rounds, and the others acknowledge each message. A round is committed once a majority, including node 0,
has it.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import uvloop

from core.lab.bench.worker import answer_commands
from net.identity import Identity, Roster
from net.messages import AppendEntries, AppendEntriesReply, Entry, EntryKind, GossipDelta, GossipDigest, Message
from net.transport.endpoint import Endpoint
from net.transport.settings import PeerEvent, PeerEventKind, TransportSettings
from net.transport.udp import parse_links
from net.wire.kinds import CodecKind

CODEC = CodecKind.MSGPACK_COLUMNS
ENTRY_BYTES = 200
QUESTION = GossipDigest(())
ANSWER = GossipDelta((), ())


def settings_of(values: dict[str, Any]) -> TransportSettings:
    """Build TransportSettings from values keyed by field name; `links` has the format of `--link`."""
    links = parse_links(values.pop("links", ""))
    # Retransmissions on a bad link must not count as a dead peer.
    patience_s = 5.0 if links else 0.5
    patient = TransportSettings(codec=CODEC, links=links, dead_after_s=patience_s, unanswered_dial_s=2 * patience_s)
    return replace(patient, **values)


class TimedRounds:
    """Starts the rounds of node 0, counts their acknowledgements, and records their latencies."""

    def __init__(self, endpoint: Endpoint, peers: Sequence[int]) -> None:
        self._endpoint = endpoint
        self._peers = peers
        self._needed = (len(peers) + 1) // 2  # Acknowledgements from peers that, with node 0, make a majority.
        self._next = 1
        self._began: dict[int, tuple[int, tuple[float, ...]]] = {}
        self.latencies_ms: list[float] = []

    def start(self, items_due_at: Sequence[float]) -> None:
        """Start a round with one entry per item. An item's latency is measured from its due time."""
        number = self._next
        self._next += 1
        entries = tuple(Entry(number, 1, EntryKind.DATA, bytes(ENTRY_BYTES)) for _ in items_due_at)
        self._began[number] = (self._needed, tuple(items_due_at))
        message = AppendEntries(1, 1, 0, number, 1, number - 1, number, entries)
        self._endpoint.broadcast(self._peers, message, round_id=number)
        self._endpoint.flush()

    def replied(self, reply: AppendEntriesReply) -> None:
        """Count a peer's acknowledgement, and commit the round once it has a majority."""
        waiting, due = self._began.get(reply.round, (0, ()))
        if not waiting:
            return
        if waiting > 1:
            self._began[reply.round] = (waiting - 1, due)
            return
        del self._began[reply.round]
        now = time.perf_counter()
        self.latencies_ms.extend([(now - each) * 1e3 for each in due])

    def percentiles(self) -> dict[str, float]:
        latencies = sorted(self.latencies_ms)
        return {"p50": latencies[len(latencies) // 2], "p99": latencies[int(len(latencies) * 0.99)]}


class QuicBenchNode:
    """One process of the QUIC benchmark. It runs the benchmark's commands over an endpoint."""

    def __init__(self, folder: Path, node: int, argument: str) -> None:
        identity = Identity.load_or_create(folder / "keys" / f"node-{node}.key", node)
        roster = Roster.load(folder / "roster.toml")
        self._node = node
        self._peers = [entry.id for entry in roster if entry.id != node]
        self._rounds: TimedRounds | None = None
        self._endpoint = self._open_endpoint(argument, identity, roster, folder)

    def _open_endpoint(self, argument: str, identity: Identity, roster: Roster, folder: Path) -> Endpoint:
        """`argument` holds the transport settings as JSON."""
        entry = roster.get(identity.id)
        assert entry is not None
        assert entry.address is not None
        settings = settings_of(json.loads(argument))
        tickets = folder / f"tickets-{self._node}"
        endpoint = Endpoint(identity, roster, entry.address, settings, self._on_message, self._on_peer, tickets=tickets)
        endpoint.early_message = lambda peer: QUESTION
        return endpoint

    async def serve(self) -> None:
        await self._endpoint.start()
        for peer in self._peers:
            self._endpoint.dial(peer)
        await answer_commands(self.answer)
        await self._endpoint.close()

    def _on_message(self, peer: int, message: Message) -> None:
        if isinstance(message, AppendEntries):
            reply = AppendEntriesReply(1, 1, self._node, True, message.prev_log_index, 0, message.round)
            self._endpoint.broadcast((peer,), reply, round_id=message.round)
        elif isinstance(message, AppendEntriesReply):
            if self._rounds is not None:
                self._rounds.replied(message)
        elif isinstance(message, GossipDigest):
            self._endpoint.broadcast((peer,), ANSWER, round_id=0)

    def _on_peer(self, event: PeerEvent) -> None:
        if self._node == 0 and event.kind is PeerEventKind.CONNECTED and not event.resumed and event.peer is not None:
            self._endpoint.broadcast((event.peer,), QUESTION, round_id=0)

    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        match command.pop("do"):
            case "paced":
                return await self._paced(**command)
            case "reconnect":
                return await self._reconnected()
            case "status":
                return self._status()
        raise ValueError(f"unknown command {command}")

    async def _paced(self, per_s: float, seconds: float) -> dict[str, float]:
        """Start rounds at a fixed rate, regardless of progress. Return their latencies once all are committed."""
        rounds = self._rounds = TimedRounds(self._endpoint, self._peers)
        began = time.perf_counter()
        count = int(per_s * seconds)
        async with asyncio.timeout(seconds + 60):
            for number in range(count):
                due = began + number / per_s
                while (wait_s := due - time.perf_counter()) > 0:
                    await asyncio.sleep(wait_s)
                rounds.start((due,))
            while len(rounds.latencies_ms) < count:
                await asyncio.sleep(0.001)
        return rounds.percentiles()

    async def _reconnected(self) -> dict[str, Any]:
        """Wait for peer 1's first response, and for the session ticket that the next restart will use."""
        endpoint = self._endpoint
        async with asyncio.timeout(30):
            while not endpoint.links()[0].first_message_ms or not endpoint._tickets.holds(1):
                await asyncio.sleep(0.002)
        link = endpoint.links()[0]
        return {"first_message_ms": link.first_message_ms, "resumed": link.resumed}

    def _status(self) -> dict[str, Any]:
        connected = sum(link.connected for link in self._endpoint.links())
        return {"connected": connected, "datagrams_lost": self._endpoint.datagrams_lost}


async def _main(folder: str, node: str, settings: str) -> None:
    await QuicBenchNode(Path(folder), int(node), settings).serve()


if __name__ == "__main__":
    uvloop.run(_main(*sys.argv[1:]))
