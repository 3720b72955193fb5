"""Starts, controls and stops the processes of `tradetui bench quic`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from core.bench.cluster import Cluster, ClusterError


class QuicCluster(Cluster):
    """`nodes` processes that use the same carrier; node 0 is the leader."""

    def __init__(self, folder: Path, nodes: int, carrier: str, settings: Mapping[str, Any]) -> None:
        super().__init__(folder, nodes, "core.bench.quic_node")
        self.nodes = nodes
        self._carrier = carrier
        self._settings = settings

    async def start(self, node: int, **changed: Any) -> None:
        """Start the process of `node`. `changed` overrides settings for this run of the process only."""
        await self.start_process(node, self._carrier, json.dumps({**self._settings, **changed}))

    async def start_all(self) -> None:
        """Start all processes, and wait until node 0 is connected to all others."""
        # Start node 0 last, because a stock client does not retry a failed connection.
        for node in (*range(1, self.nodes), 0):
            await self.start(node)
        for _ in range(1_000):
            if (await self.ask(0, do="connected"))["connected"] == self.nodes - 1:
                return
            await asyncio.sleep(0.02)
        raise ClusterError(f"{self._carrier}: node 0 cannot reach all other nodes{self._last_words(0)}")

    async def cpu_s(self) -> float:
        """Return the total CPU seconds that all processes have used."""
        return sum([float((await self.ask(node, do="status"))["cpu_s"]) for node in range(self.nodes)])

    async def close(self) -> None:
        """Stop every process."""
        await asyncio.gather(*(self.stop(node) for node in list(self._processes)))


@asynccontextmanager
async def running(folder: Path, nodes: int, carrier: str = "endpoint", **settings: Any) -> AsyncIterator[QuicCluster]:
    """Start a cluster, yield it, and stop its processes on exit."""
    cluster = QuicCluster(folder, nodes, carrier, settings)
    try:
        await cluster.start_all()
        yield cluster
    finally:
        await cluster.close()
