"""The links between nodes and gateways. Like a QUIC stream, a link delivers in order until it breaks."""

from __future__ import annotations

import math
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from core.lab.simulation.scheduler import Process, Scheduler
from core.model.messages import OrderKind
from net.messages import Application
from net.transport.settings import PeerEvent, PeerEventKind

DEAD_AFTER_S: Final = 0.5
"""How long a broken link goes unnoticed."""


@dataclass(eq=False, slots=True)
class _Link:
    node: Port
    gateway: Port
    broken_s: float = math.inf
    arrival_s: dict[Port, float] = field(default_factory=dict)
    """For each end of the link, the arrival time of the latest message. It keeps messages in order."""


class Port:
    """One process's end of its links; stands in for `net.transport.endpoint.Endpoint`."""

    def __init__(self, network: Network, peer_id: int, process: Process) -> None:
        self.id, self.process = peer_id, process
        self.on_message: Callable[[int, Application], None] = lambda sender, message: None
        self.on_peer: Callable[[PeerEvent], None] = lambda event: None
        self.on_other: Callable[[Application], None] = lambda message: None
        """Receives the messages to peers without a simulated link, such as an operator."""
        self.is_up = False
        self.unreachable: set[int] = set()
        """The peers that this process is cut off from."""
        self.delay_s = 0.0
        """Added to the latency of everything that this process sends and receives."""
        self.links: dict[int, _Link] = {}
        """The links that this process believes to be up."""
        self._network = network

    async def start(self) -> None:
        self.is_up = True
        self._network.refresh()

    def connected(self, peer_id: int) -> bool:
        return peer_id in self.links

    def _ignore(self, *setting: object) -> None:
        """Ignore a transport setting, because messages are passed as objects here."""

    trace = set_codec = set_multiplexing = set_zero_rtt = follow_rest = _ignore

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool:
        link = self.links.get(peer_id)
        if link is None:
            self.on_other(message)
            return False
        self._network.transmit(link, self, message)
        return True


class Network:
    """The simulated links between nodes and gateways. If two processes share a gateway id, a node links to only one."""

    def __init__(self, scheduler: Scheduler, chance: random.Random) -> None:
        self._scheduler, self._chance = scheduler, chance
        self.nodes: list[Port] = []
        self.gateways: list[Port] = []
        self.executes: deque[Application] = deque(maxlen=2)
        """The nodes' latest EXECUTE requests to gateways, kept so that they can be replayed."""
        self._links: dict[tuple[int, int], _Link] = {}

    def refresh(self) -> None:
        """Disconnect and connect links to match the ports. Call this after changing `is_up` or `unreachable`."""
        now_s = self._scheduler.now_s
        for link in self._links.values():
            if link.broken_s > now_s and not _can_talk(link.node, link.gateway):
                link.broken_s = now_s
                for port, peer in ((link.node, link.gateway), (link.gateway, link.node)):
                    port.process.after(DEAD_AFTER_S, _disconnect, port, peer.id)
                self._scheduler.world.after(DEAD_AFTER_S + 0.1, self.refresh)
        for node in self.nodes:
            for gateway in self.gateways:
                old = self._links.get((node.id, gateway.id))
                if (old is None or old.broken_s + DEAD_AFTER_S < now_s) and _can_talk(node, gateway):
                    link = self._links[node.id, gateway.id] = _Link(node, gateway)
                    gateway.process.after(0.0, _connect, gateway, node.id, link)
                    node.process.after(0.0, _connect, node, gateway.id, link)

    def transmit(self, link: _Link, sender: Port, message: Application) -> None:
        now_s, receiver = self._scheduler.now_s, link.gateway if sender is link.node else link.node
        if sender is link.node and message.kind == OrderKind.EXECUTE and message not in self.executes:
            self.executes.append(message)
        latency_s = 0.001 + 0.004 * self._chance.random() + sender.delay_s + receiver.delay_s
        arrival_s = link.arrival_s[receiver] = max(now_s + latency_s, link.arrival_s.get(receiver, 0.0) + 1e-6)
        receiver.process.after(arrival_s - now_s, _deliver, link, arrival_s, receiver, sender.id, message)


def _can_talk(a: Port, b: Port) -> bool:
    return a.is_up and b.is_up and a.id not in b.unreachable and b.id not in a.unreachable


def _connect(port: Port, peer_id: int, link: _Link) -> None:
    port.links[peer_id] = link
    port.on_peer(PeerEvent(PeerEventKind.CONNECTED, peer_id))


def _disconnect(port: Port, peer_id: int) -> None:
    del port.links[peer_id]
    port.on_peer(PeerEvent(PeerEventKind.DISCONNECTED, peer_id))


def _deliver(link: _Link, arrival_s: float, receiver: Port, sender: int, message: Application) -> None:
    # A frozen process reads what had arrived in its socket, however long ago the link broke.
    if arrival_s < link.broken_s:
        receiver.on_message(sender, message)
