"""The consensus benchmark's processes, with spare nodes and an operator who switches modes and adds members."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import uvloop

from core.lab.bench.cluster import Cluster
from core.lab.bench.consensus.cluster import ConsensusCluster
from core.lab.bench.consensus.node import BenchNode, serve
from core.session.store import OPERATOR_ID
from net.consensus.epoch import SwitchOrder
from net.consensus.membership import encode_membership
from net.identity import Identity, Roster, RosterEntry
from net.messages import Mode

SPARES = 2
"""Number of extra nodes that have a key and an address but are not initial members."""


class OperatedCluster(ConsensusCluster):
    def __init__(self, folder: Path, nodes: int, mode: str, settings: dict[str, Any]) -> None:
        Cluster.__init__(self, folder, nodes + SPARES, __name__)
        self.nodes = nodes
        self.operator = Identity.load_or_create(folder / "keys" / "operator.key", OPERATOR_ID)
        operator = RosterEntry(OPERATOR_ID, "operator", "operator", self.operator.public_key)
        self.roster = Roster([*self.roster, operator])
        self.roster.save(folder / "roster.toml")
        config = {"nodes": nodes, "mode": mode, "durability": "fdatasync", "settings": settings}
        (folder / "bench.json").write_text(json.dumps(config), encoding="utf-8")


@asynccontextmanager
async def running_cluster(folder: Path, nodes: int, mode: str, **settings: Any) -> AsyncIterator[OperatedCluster]:
    """Start a cluster, yield it once it has a leader, and kill its processes on exit."""
    async with OperatedCluster(folder, nodes, mode, settings) as cluster:
        await asyncio.gather(*map(cluster.start, range(nodes)))
        await cluster.leader()
        yield cluster


class OperatedNode(BenchNode):
    restored_at = 0

    def restore(self, index: int, state: bytes) -> None:
        self.restored_at = index
        super().restore(index, state)

    async def answer(self, command: dict[str, Any]) -> dict[str, Any]:
        match command["do"]:
            case "decided":
                return {"missing": [number for number in command["ids"] if number not in self._state.seen]}
            case "switch":
                order = SwitchOrder(Mode[command["mode"]], command["author"], bytes.fromhex(command["signature"]))
                self._shell.switch_mode(order)
                return {}
            case "change":
                self._shell.change_membership(bytes.fromhex(command["change"]))
                return {}
        return await super().answer(command)

    def _status(self) -> dict[str, Any]:
        status = self._replica.status()
        epoch = self._replica.running_epoch
        return super()._status() | {
            "mode": status.mode.name,
            "commit_index": status.commit_index,
            "restored_at": self.restored_at,
            "voters": status.voters,
            "chain": self._state.chain.hex(),
            "base_index": epoch.base_index,
            "base_digest": epoch.base_digest.hex(),
            "hint": epoch.leader_hint,
            "membership": encode_membership(epoch.membership).hex(),
        }


if __name__ == "__main__":
    uvloop.run(serve(OperatedNode))
