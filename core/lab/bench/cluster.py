"""A group of benchmark workers on loopback, with their keys and roster."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Self

from core.lab.bench.worker import Worker
from core.session.process.module_command import module_command
from core.session.store import free_udp_ports
from net.identity import Identity, Roster, RosterEntry
from net.transport.loopback import loopback


class Cluster:
    """Worker processes of one module, each with a node number, a key and a UDP port. Leaving `async with` kills
    them."""

    def __init__(self, folder: Path, nodes: int, module: str) -> None:
        """Write keys for `nodes` nodes to `folder`, and a roster that lists them."""
        self.folder = folder
        self.workers: dict[int, Worker] = {}
        self._module = module
        entries = []
        for node, port in enumerate(free_udp_ports(nodes)):
            key = Identity.load_or_create(folder / "keys" / f"node-{node}.key", node).public_key
            entries.append(RosterEntry(node, f"node-{node}", "node", key, (loopback(), port)))
        self.roster = Roster(entries)
        self.roster.save(folder / "roster.toml")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.gather(*map(self.kill, self.running))

    @property
    def running(self) -> tuple[int, ...]:
        return tuple(sorted(node for node, worker in self.workers.items() if worker.process.returncode is None))

    async def start(self, node: int, *words: str) -> None:
        """Start or restart the process of `node`, with `words` as extra command-line arguments. Raises ClusterError."""
        command = module_command(self._module, str(self.folder), str(node), *words)
        self.workers[node] = await Worker.spawn(f"node {node}", command, self.folder / f"node-{node}.err")
        await self.workers[node].ready()

    async def ask(self, node: int, **command: Any) -> dict[str, Any]:
        return await self.workers[node].ask(**command)

    async def statuses(self) -> dict[int, dict[str, Any]]:
        """Return the status of every running node, keyed by node id."""
        running = self.running
        replies = await asyncio.gather(*(self.ask(node, do="status") for node in running))
        return dict(zip(running, replies, strict=True))

    async def kill(self, node: int) -> None:
        """Send SIGKILL to the node's process and wait for it to exit."""
        await self.workers[node].stop(0)
