"""A consensus benchmark node: the real replica, log and QUIC endpoint, with a state machine that only counts.

It is a worker (`core.lab.bench.worker`): `python -m core.lab.bench.consensus.node FOLDER NODE`.
"""

from __future__ import annotations

import asyncio
import json
import struct
import sys
import time
from collections.abc import Callable, Iterable
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import Any

import numpy as np
import uvloop

from core.lab.bench.worker import answer_commands
from core.session.process.process_care import end_process, tune_garbage_collection
from core.session.process.waiting import wait_until
from net.consensus.membership import Membership
from net.consensus.payload_batch import payloads_of
from net.consensus.replica.core import Replica
from net.consensus.replica.incarnation import claim_incarnation
from net.consensus.replica.shell import ReplicaShell
from net.consensus.settings import ConsensusSettings
from net.identity import Identity, Roster
from net.messages import Application, Committed, EntryKind, GossipDelta, GossipDigest, Message, Mode
from net.storage.log import DurableLog
from net.transport.endpoint import Endpoint
from net.transport.settings import LOOPBACK_DATAGRAM_BYTES_MAX, TransportSettings
from net.wire.kinds import CodecKind

PAYLOAD_BYTES = 128
FIRST_DECISION_TIMEOUT_S = 20.0
"""How much longer a load runs if none of its proposals was decided in the requested time."""
_ID = struct.Struct("<Q")


class CountingState:
    """Counts distinct payloads, identified by their first 8 bytes, and hashes them into a chain in decision order."""

    def __init__(self) -> None:
        self.chain = bytes(32)
        self.seen: set[int] = set()

    def apply(self, payload: bytes) -> None:
        (number,) = _ID.unpack_from(payload)
        if number in self.seen:
            # Delivery is at least once: a payload may be ordered twice if a node dies between append and commit.
            return
        self.seen.add(number)
        self.chain = sha256(self.chain + payload).digest()

    def to_bytes(self) -> bytes:
        seen = np.fromiter(self.seen, "<u8", len(self.seen))
        return self.chain + np.sort(seen).tobytes()

    def restore(self, data: bytes) -> None:
        self.chain = data[:32]
        self.seen = set(np.frombuffer(data, "<u8", offset=32).tolist())


class Load:
    """A closed-loop load: keeps `in_flight` proposals of `batch` payloads open, starting one as another is decided."""

    def __init__(self, propose: Callable[[list[bytes]], None], first_id: int, in_flight: int, batch: int) -> None:
        self._propose = propose
        self._next_id = first_id
        self._in_flight = in_flight
        self._batch = batch
        self._waiting: dict[int, float] = {}
        self._loop = asyncio.get_running_loop()
        self._due = 0
        self._stopped = False
        self.latencies_ms: list[float] = []
        self.decided = 0

    def start(self) -> None:
        self._due = self._in_flight
        self._start_due()

    def stop(self) -> None:
        self._stopped = True

    def _start_due(self) -> None:
        """Start a new proposal for each that was just decided, all in a single call as a real node does."""
        payloads: list[bytes] = []
        for _ in range(self._due):
            for _ in range(self._batch):
                payloads.append(_ID.pack(self._next_id) + bytes(PAYLOAD_BYTES - _ID.size))
                self._next_id += 1
            self._waiting[self._next_id - 1] = time.perf_counter()
        self._due = 0
        self._propose(payloads)

    def decided_payload(self, payload: bytes) -> None:
        """Record a decided payload. If it completes a proposal of this load, schedule the next proposal."""
        (number,) = _ID.unpack_from(payload)
        began = self._waiting.pop(number, None)
        if began is None:
            return
        self.latencies_ms.append((time.perf_counter() - began) * 1e3)
        self.decided += self._batch
        if not self._stopped:
            if not self._due:
                # Defer the proposal, because the shell is still applying the effects of this commit.
                self._loop.call_soon(self._start_due)
            self._due += 1


class BenchNode:
    """One process of the benchmark: a replica with its log and endpoint, and the handlers of the commands."""

    def __init__(self, folder: Path, node: int) -> None:
        config = json.loads((folder / "bench.json").read_text(encoding="utf-8"))
        self._node = node
        self._state = CountingState()
        self._load: Load | None = None
        self._last_commit_s = 0.0
        self.signatures = 0
        identity = Identity.load_or_create(folder / "keys" / f"node-{node}.key", node)
        roster = Roster.load(folder / "roster.toml")
        entry = roster.get(node)
        assert entry is not None
        assert entry.address is not None
        self._identity = identity
        transport = TransportSettings(
            codec=CodecKind.MSGPACK_COLUMNS,
            loopback_datagram_bytes=LOOPBACK_DATAGRAM_BYTES_MAX,
        )
        self._endpoint = Endpoint(identity, roster, entry.address, transport, self._on_message, lambda event: None)
        self._log = DurableLog(folder / f"node-{node}" / "log", config["durability"])
        claim_incarnation(self._log, folder / "keys" / f"node-{node}.started")
        first = {each.id: each.public_key for each in roster.of_role("node") if each.id < config["nodes"]}
        self._replica = Replica(
            node,
            first,
            self._sign,
            Random(),
            records=self._log.read_all(),
            mode=Mode[config["mode"]],
            leader_hint=0,
            settings=ConsensusSettings(**config["settings"]),
            authorities={each.id: each.public_key for each in roster.of_role("operator")},
        )
        self._shell: ReplicaShell | None = None

    def _sign(self, data: bytes) -> bytes:
        self.signatures += 1
        return self._identity.sign(data)

    async def start(self) -> None:
        await self._endpoint.start()
        self._dial(self._replica.nodes)
        self._shell = ReplicaShell(self._replica, self._log, self._endpoint, self)
        self._shell.start()

    def _dial(self, nodes: Iterable[int]) -> None:
        for peer in nodes:
            if peer != self._node:
                self._endpoint.dial(peer)

    def _on_message(self, sender: int, message: Message) -> None:
        if self._shell is not None and not isinstance(message, Application | GossipDelta | GossipDigest):
            self._shell.deliver(sender, message)

    # Implementation of net.consensus.replica.shell.Observer.

    def committed(self, entry: Committed, denied: bool, recovered: bool) -> None:
        if denied or entry.entry.kind not in (EntryKind.DATA, EntryKind.BATCH):
            return
        self._last_commit_s = time.monotonic()
        for payload in payloads_of(entry.entry):
            self._state.apply(payload)
            if self._load is not None:
                self._load.decided_payload(payload)

    def checkpoint(self, index: int) -> bytes:
        return self._state.to_bytes()

    def restore(self, index: int, state: bytes) -> None:
        self._state.restore(state)

    def leader_changed(self, leader: int | None, term: int) -> None: ...

    def epoch_started(self, epoch: int, mode: Mode, base_index: int, membership: Membership) -> None:
        self._dial(membership.nodes)

    def evidence(self, culprit: int, reason: str, proof: bytes) -> None:
        print(f"evidence of Byzantine behaviour by node {culprit}: {reason}", file=sys.stderr, flush=True)

    def stranded(self, peer: int, index: int) -> None:
        raise AssertionError(
            f"the checkpoint at index {index} has unknown signers, although membership is fixed in this benchmark"
        )

    def refused(self, payload: bytes) -> None:
        raise AssertionError(f"a payload of {len(payload)} bytes was refused, which must not happen in this benchmark")

    def failed(self, error: Exception) -> None:
        end_process(error)

    # Commands.

    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        assert self._shell is not None
        match command["do"]:
            case "status":
                return self._status()
            case "load":
                return await self._run_load(command)
            case "propose":
                self._shell.propose([_ID.pack(number) + bytes(PAYLOAD_BYTES - _ID.size) for number in command["ids"]])
                return {}
        raise ValueError(f"unknown command {command}")

    def _status(self) -> dict[str, Any]:
        return {
            "is_leader": self._replica.log.is_leader,
            "epoch": self._replica.status().epoch,
            "decided": len(self._state.seen),
            "last_commit_s": self._last_commit_s,
        }

    async def _run_load(self, command: dict[str, Any]) -> dict[str, Any]:
        assert self._shell is not None
        load = self._load = Load(self._shell.propose, command["first_id"], command["in_flight"], command["batch"])
        load.start()
        await asyncio.sleep(command["warm_up_s"])
        load.latencies_ms.clear()
        before = self._counters(load)
        await asyncio.sleep(command["seconds"])
        await wait_until(lambda: load.latencies_ms, FIRST_DECISION_TIMEOUT_S)
        result = {name: count - before[name] for name, count in self._counters(load).items()}
        load.stop()
        return result | {"latencies_ms": sorted(load.latencies_ms)}

    def _counters(self, load: Load) -> dict[str, Any]:
        assert self._shell is not None
        return {
            "took_s": time.perf_counter(),
            "decided": load.decided,
            "messages": self._endpoint.messages_sent,
            "datagrams": self._endpoint.datagrams_sent,
            "signatures": self.signatures,
            "syncs": self._shell.syncs,
            "cpu_s": time.process_time(),
        }


async def serve(kind: type[BenchNode]) -> None:
    body = kind(Path(sys.argv[1]), int(sys.argv[2]))
    await body.start()
    tune_garbage_collection()
    await answer_commands(body.answer)


if __name__ == "__main__":
    uvloop.run(serve(BenchNode))
