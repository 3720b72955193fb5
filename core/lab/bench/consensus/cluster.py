"""A cluster of consensus processes on loopback that a benchmark can start, command, kill and restart."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from core.lab.bench.cluster import Cluster
from core.lab.bench.worker import ClusterError

Statuses = dict[int, dict[str, Any]]


class ConsensusCluster(Cluster):
    """A cluster of replica processes, each with its own log and QUIC endpoint."""

    def __init__(self, folder: Path, nodes: int, mode: str, durability: str, settings: dict[str, Any]) -> None:
        self.nodes = nodes
        super().__init__(folder, nodes, "core.lab.bench.consensus.node")
        config = {"nodes": nodes, "mode": mode, "durability": durability, "settings": settings}
        (folder / "bench.json").write_text(json.dumps(config), encoding="utf-8")

    async def leader(self, timeout_s: float = 30.0) -> int:
        """Wait until a node reports that it leads the newest epoch, and return its id."""

        def leaders(statuses: Statuses) -> list[int]:
            newest = max(status["epoch"] for status in statuses.values())
            return [node for node, status in statuses.items() if status["is_leader"] and status["epoch"] == newest]

        return leaders(await self.until(leaders, timeout_s, "a node leads"))[0]

    async def until(self, holds: Callable[[Statuses], object], timeout_s: float, what: str) -> Statuses:
        """Wait until `holds(statuses)` is true, and return those statuses. Raises ClusterError after `timeout_s`."""
        began = time.monotonic()
        while not holds(statuses := await self.statuses()):
            if time.monotonic() - began > timeout_s:
                raise ClusterError(f"{what}: timed out after {timeout_s:g} s; node statuses: {statuses}")
            await asyncio.sleep(0.02)
        return statuses


@asynccontextmanager
async def running_cluster(
    folder: Path, nodes: int, mode: str, durability: str = "fdatasync", **settings: Any
) -> AsyncIterator[ConsensusCluster]:
    """Start a cluster, yield it once it has a leader, and kill its processes on exit."""
    async with ConsensusCluster(folder, nodes, mode, durability, settings) as cluster:
        await asyncio.gather(*map(cluster.start, range(nodes)))
        await cluster.leader()
        yield cluster
