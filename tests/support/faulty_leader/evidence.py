"""Records what the nodes and the gateway of a virtual swarm do, without changing it."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from core.exchanges.local.journal import journal_path
from core.model.state.entries import Applied
from core.node.followers import LogFollower
from core.node.node import Node
from core.orders.gateway.order_desk import OrderDesk
from net.messages import Committed
from tests.support.chaos.judge import Order, read_orders


class OrderRequest(NamedTuple):
    """A node's request to send orders, as the gateway received it."""

    orders_at_venue: int
    """The length of the venue's list of orders at that time. The venue's clock is too inexact to compare."""
    names: list[str]
    opinions: bytes


@dataclass
class AppliedLog(LogFollower):
    """The entries that one node has applied."""

    commits: list[Committed] = field(default_factory=list)

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        self.commits.append(entry)


class Evidence:
    """Create this before the swarm starts. A restarted node replaces its predecessor in `nodes` and `logs`."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self._journal_bytes = 0
        self._orders: list[Order] = []
        self.nodes: dict[int, Node] = {}
        self.logs: dict[int, AppliedLog] = {}
        self.requests: list[OrderRequest] = []
        start = Node.start
        execute = OrderDesk.execute

        async def start_recorded(node: Node) -> None:
            log = AppliedLog()
            node._observer.followers.append(log)
            self.nodes[node._node] = node
            self.logs[node._node] = log
            await start(node)

        def execute_recorded(desk: OrderDesk, sender: int, values: dict[str, Any], step: int) -> None:
            self.requests.append(OrderRequest(len(self.orders()), values["ids"], values.get("opinions", b"")))
            execute(desk, sender, values, step)

        patch.setattr(Node, "start", start_recorded)
        patch.setattr(OrderDesk, "execute", execute_recorded)

    @property
    def venue_journal(self) -> Path:
        node = next(iter(self.nodes.values()))
        return journal_path(node._session.folder("venue"))

    def orders(self) -> list[Order]:
        """Return the orders that the venue has accepted so far, oldest first."""
        record = self.venue_journal.read_bytes()
        if len(record) != self._journal_bytes:
            self._journal_bytes = len(record)
            self._orders = read_orders(record)
        return self._orders
