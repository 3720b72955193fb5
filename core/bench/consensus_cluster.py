"""A cluster of consensus processes on loopback that benchmarks and tests can start, command, kill and restart."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from core.bench.cluster import Cluster, ClusterError
from core.runtime.session import OPERATOR_ID
from net.consensus.epoch import Epoch, make_epoch, sign_switch
from net.consensus.membership import decode_membership
from net.identity import Identity, RosterEntry
from net.messages import Mode
from net.transport.settings import QuicLibrary

SPARES = 2
"""Number of extra nodes that have a key and an address but are not initial members."""


class ConsensusCluster(Cluster):
    """`nodes` processes, each a replica with its own log and QUIC endpoint. `quic` is assigned to them round-robin."""

    def __init__(
        self,
        folder: Path,
        nodes: int,
        mode: str,
        durability: str,
        settings: dict[str, Any],
        quic: Sequence[QuicLibrary] = ("aioquic",),
    ) -> None:
        self.nodes = nodes
        self.operator = Identity.load_or_create(folder / "keys" / "operator.key", OPERATOR_ID)
        operator = RosterEntry(OPERATOR_ID, "operator", "operator", self.operator.public_key)
        super().__init__(folder, nodes + SPARES, "core.bench.consensus_node", (operator,))
        config = {"nodes": nodes, "mode": mode, "durability": durability, "settings": settings, "quic": quic}
        (folder / "bench.json").write_text(json.dumps(config), encoding="utf-8")

    async def start(self, node: int) -> None:
        """Start or restart the process of `node`. Raises ClusterError if it does not become ready."""
        await self.start_process(node)

    async def start_all(self) -> None:
        await asyncio.gather(*(self.start(node) for node in range(self.nodes)))

    @property
    def running(self) -> tuple[int, ...]:
        return tuple(sorted(node for node, process in self._processes.items() if process.returncode is None))

    async def statuses(self) -> dict[int, dict[str, Any]]:
        """Return the status of every running node, keyed by node id."""
        running = self.running
        replies = await asyncio.gather(*(self.ask(node, do="status") for node in running))
        return dict(zip(running, replies, strict=True))

    async def switch(self, node: int, mode: str) -> None:
        """Have `node` submit an operator-signed switch to the consensus `mode`, unless that mode is already running.

        Raises ClusterError if the command fails, or if another epoch began in the meantime.
        """
        epoch = running_epoch(await self.ask(node, do="status"))
        if Mode[mode] is not epoch.mode:
            order = sign_switch(epoch, Mode[mode], self.operator.id, self.operator.sign)
            await self.ask(node, do="switch", mode=mode, author=order.author, signature=order.signature.hex())

    async def leader(self, timeout_s: float = 30.0) -> int:
        """Wait until a node reports that it leads the newest epoch, and return its id."""
        found: list[int] = []

        def one(statuses: dict[int, dict[str, Any]]) -> bool:
            newest = max(status["epoch"] for status in statuses.values())
            found[:] = [node for node, status in statuses.items() if status["is_leader"] and status["epoch"] == newest]
            return bool(found)

        await self.until(one, timeout_s, "a node leads")
        return found[0]

    async def until(
        self, holds: Callable[[dict[int, dict[str, Any]]], bool], timeout_s: float, what: str
    ) -> dict[int, dict[str, Any]]:
        """Wait until `holds(statuses)` is true and return those statuses. Raises ClusterError after `timeout_s`."""
        began = time.monotonic()
        while not holds(statuses := await self.statuses()):
            if time.monotonic() - began > timeout_s:
                raise ClusterError(f"{what}: timed out after {timeout_s:g} s; node statuses: {statuses}")
            await asyncio.sleep(0.02)
        return statuses

    async def close(self) -> None:
        """Kill every running process."""
        for node in self.running:
            await self.kill(node)


def running_epoch(status: dict[str, Any]) -> Epoch:
    """Rebuild the current epoch from a node's status, so that the operator can sign a change to it."""
    return make_epoch(
        status["epoch"],
        Mode[status["mode"]],
        status["base_index"],
        bytes.fromhex(status["base_digest"]),
        status["hint"],
        decode_membership(bytes.fromhex(status["membership"])),
    )


@asynccontextmanager
async def running_cluster(
    folder: Path,
    nodes: int,
    mode: str,
    durability: str = "fdatasync",
    quic: Sequence[QuicLibrary] = ("aioquic",),
    **settings: Any,
) -> AsyncIterator[ConsensusCluster]:
    """Start a cluster, yield it once it has a leader, and kill its processes on exit."""
    cluster = ConsensusCluster(folder, nodes, mode, durability, settings, quic)
    try:
        await cluster.start_all()
        await cluster.leader()
        yield cluster
    finally:
        await cluster.close()
