"""One worker of the QUIC benchmark: `python -m core.lab.bench.quic.node FOLDER NODE SETTINGS`.

Node 0 starts rounds, and the others acknowledge each message. A round is committed once a majority, including node 0,
has it.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import uvloop

from core.lab.bench.quic.carriers import CODEC, Carrier, EndpointCarrier
from core.lab.bench.worker import answer_commands
from core.session.process.process_care import resident_bytes
from net.consensus.batch import Batcher, BatchPolicy
from net.identity import Identity, Roster
from net.messages import AppendEntries, AppendEntriesReply, Entry, EntryKind, GossipDelta, GossipDigest, Message
from net.transport.endpoint import Endpoint
from net.transport.settings import PeerEvent, PeerEventKind, TransportSettings
from net.transport.udp import parse_links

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

    def __init__(self, carrier: Carrier, peers: Sequence[int]) -> None:
        self._carrier = carrier
        self._peers = peers
        self._needed = (len(peers) + 1) // 2  # Acknowledgements from peers that, with node 0, make a majority.
        self._next = 1
        self._began: dict[int, tuple[int, tuple[float, ...]]] = {}
        self.latencies_ms: list[float] = []
        self.committed = 0
        self.on_commit: Callable[[], None] = lambda: None

    @property
    def in_flight(self) -> int:
        return len(self._began)

    def start(self, items_due_at: Sequence[float]) -> None:
        """Start a round with one entry per item. An item's latency is measured from its due time."""
        number = self._next
        self._next += 1
        entries = tuple(Entry(number, 1, EntryKind.DATA, bytes(ENTRY_BYTES)) for _ in items_due_at)
        self._began[number] = (self._needed, tuple(items_due_at))
        message = AppendEntries(1, 1, 0, number, 1, number - 1, number, entries)
        self._carrier.broadcast(self._peers, message, number)
        if isinstance(self._carrier, EndpointCarrier):  # The other carriers do not buffer.
            self._carrier.endpoint.flush()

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
        self.committed += 1
        self.on_commit()


class QuicBenchNode:
    """One process of the QUIC benchmark. It runs the benchmark's commands over the transport under test."""

    def __init__(self, folder: Path, node: int, argument: str) -> None:
        identity = Identity.load_or_create(folder / "keys" / f"node-{node}.key", node)
        roster = Roster.load(folder / "roster.toml")
        self._node = node
        self._peers = [entry.id for entry in roster if entry.id != node]
        self._rounds: TimedRounds | None = None
        self._endpoint: Endpoint | None = None
        self._carrier = self._open_carrier(argument, identity, roster, folder)

    def _open_carrier(self, argument: str, identity: Identity, roster: Roster, folder: Path) -> Carrier:
        """Open our endpoint. `argument` holds its transport settings as JSON."""
        carrier = EndpointCarrier(
            identity=identity,
            roster=roster,
            settings=settings_of(json.loads(argument)),
            on_message=self._on_message,
            on_peer=self._on_peer,
            tickets=folder / f"tickets-{self._node}",
        )
        carrier.endpoint.early_message = lambda peer: QUESTION
        self._endpoint = carrier.endpoint
        return carrier

    async def serve(self) -> None:
        await self._carrier.start()
        await answer_commands(self.answer)
        if self._endpoint is not None:
            await self._endpoint.close()

    def _on_message(self, peer: int, message: Message) -> None:
        if isinstance(message, AppendEntries):
            reply = AppendEntriesReply(1, 1, self._node, True, message.prev_log_index, 0, message.round)
            self._carrier.broadcast((peer,), reply, message.round)
        elif isinstance(message, AppendEntriesReply):
            if self._rounds is not None:
                self._rounds.replied(message)
        elif isinstance(message, GossipDigest):
            self._carrier.broadcast((peer,), ANSWER, 0)

    def _on_peer(self, event: PeerEvent) -> None:
        if self._node == 0 and event.kind is PeerEventKind.CONNECTED and not event.resumed and event.peer is not None:
            self._carrier.broadcast((event.peer,), QUESTION, 0)

    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        match command.pop("do"):
            case "rounds":
                return await self._measured(self._closed_loop(**command))
            case "offered":
                return await self._measured(self._open_loop(**command))
            case "reconnect":
                return await self._reconnected()
            case "status":
                return self._status()
        raise ValueError(f"unknown command {command}")

    def _datagrams(self) -> int:
        return self._endpoint.datagrams_sent + self._endpoint.datagrams_received if self._endpoint else 0

    async def _measured(self, work: Awaitable[TimedRounds]) -> dict[str, Any]:
        datagrams, began = self._datagrams(), time.perf_counter()
        rounds = await work
        latencies = sorted(rounds.latencies_ms)
        return {
            "rounds_per_s": rounds.committed / (time.perf_counter() - began),
            "p50": latencies[len(latencies) // 2],
            "p99": latencies[int(len(latencies) * 0.99)],
            "datagrams": self._datagrams() - datagrams,
        }

    async def _closed_loop(self, count: int, in_flight: int = 1, peers: int | None = None) -> TimedRounds:
        loop = asyncio.get_running_loop()
        rounds = self._rounds = TimedRounds(self._carrier, self._peers[:peers])
        done: asyncio.Future[None] = loop.create_future()
        started = min(count, in_flight)

        def next_round() -> None:
            nonlocal started
            if started < count:
                started += 1
                loop.call_soon(lambda: rounds.start((time.perf_counter(),)))
            elif rounds.committed == count and not done.done():
                done.set_result(None)

        rounds.on_commit = next_round
        for _ in range(started):
            rounds.start((time.perf_counter(),))
        async with asyncio.timeout(120):
            await done
        return rounds

    async def _open_loop(self, per_s: float, seconds: float, policy: str) -> TimedRounds:
        """Offer items at a fixed rate, regardless of progress, batched by `policy`. Return once all are committed."""
        rounds = self._rounds = TimedRounds(self._carrier, self._peers)
        batcher: Batcher[float] = Batcher(BatchPolicy(policy))
        began, count, made = time.perf_counter(), int(per_s * seconds), 0

        def go(batches: Sequence[tuple[float, ...]]) -> None:
            for batch in batches:
                rounds.start(batch)

        def idle() -> None:
            if not rounds.in_flight:
                go(batcher.pipe_idle(time.perf_counter()))

        rounds.on_commit = idle
        async with asyncio.timeout(seconds + 60):
            while len(rounds.latencies_ms) < count:
                now = time.perf_counter()
                while made < count and (due := began + made / per_s) <= now:
                    made += 1
                    go(batcher.add(due, now))
                idle()
                go(batcher.poll(now))
                wait_s = 0.001 if made == count else began + made / per_s - now
                if (deadline := batcher.next_deadline()) is not None:
                    wait_s = min(wait_s, deadline - now)
                await asyncio.sleep(max(0.0, wait_s))
        return rounds

    async def _reconnected(self) -> dict[str, Any]:
        """Wait for peer 1's first response, and for the session ticket that the next restart will use."""
        endpoint = self._endpoint
        assert endpoint is not None
        async with asyncio.timeout(30):
            while not endpoint.links()[0].first_message_ms or not endpoint._tickets.holds(1):
                await asyncio.sleep(0.002)
        link = endpoint.links()[0]
        return {"first_message_ms": link.first_message_ms, "resumed": link.resumed}

    def _status(self) -> dict[str, Any]:
        status: dict[str, Any] = {
            "resident_bytes": resident_bytes(),
            "cpu_s": time.process_time(),
            "connected": self._carrier.connected(),
        }
        if (endpoint := self._endpoint) is not None:
            status |= {
                "open_streams": sum(link.open_streams for link in endpoint.links()),
                "retries_sent": endpoint.retries_sent,
                "strangers_shed": endpoint.strangers_shed,
                "datagrams_lost": endpoint.datagrams_lost,
                "refusals": dict(endpoint.refusals),
            }
        return status


async def _main(folder: str, node: str, settings: str) -> None:
    await QuicBenchNode(Path(folder), int(node), settings).serve()


if __name__ == "__main__":
    uvloop.run(_main(*sys.argv[1:]))
