"""The objects that a gateway process keeps, whether it is active or a standby."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from core.exchanges.connectors.settings import GatewaySettings
from core.model.market.spec import MarketSpec
from core.model.state.deadlines import Deadlines
from core.model.state.order_messages import StopsWanted
from core.orders.gateway.guard import OrderGuard
from core.orders.gateway.in_force import GatewayMembers
from core.orders.gateway.live_quotes import LiveQuotes
from core.orders.gateway.monitors import MonitorFeed
from core.orders.gateway.reconciliation.inherited_trades import BooksStart
from core.orders.gateway.rules.paper import PaperRules
from net.messages import Application
from net.transport.endpoint import Endpoint
from net.transport.roster.chain import RosterChain


class Signers:
    """The public keys whose signatures a gateway accepts, by roster id.

    Other objects hold references to the dictionaries, so `update` changes them in place.
    """

    def __init__(self, chain: RosterChain) -> None:
        self._chain = chain
        self.operators: dict[int, bytes] = {}
        """The keys of the current operators."""
        self.of_limits: dict[int, bytes] = {}
        """The keys that may sign a change of the limits: those of current and former operators, because a committed
        change stays in force after its signer is revoked. A revoked key cannot make new changes: it cannot connect, and
        the log refuses them."""
        self.of_trading: dict[int, bytes] = {}
        """The keys that may sign a change of the trading state: current and former operators and gateways."""
        self.has_standby = False
        self.update()

    def update(self) -> None:
        roster = self._chain.roster
        self.operators.clear()
        self.operators.update((entry.id, entry.public_key) for entry in roster.of_role("operator"))
        self.of_limits.update(self._chain.keys_ever("operator"))
        self.of_trading.update(self.of_limits | self._chain.keys_ever("gateway"))
        self.has_standby = len(roster.of_role("gateway")) > 1


@dataclass(frozen=True, slots=True)
class SwarmLink:
    """A gateway's identity, its connections, and its knowledge of the other members."""

    gateway_id: int
    sign: Callable[[bytes], bytes]
    wire: Endpoint
    members: GatewayMembers
    signers: Signers

    @property
    def nodes(self) -> tuple[int, ...]:
        return self.members.membership.nodes

    def reaches_a_node(self) -> bool:
        return any(map(self.wire.connected, self.nodes))

    def send_to_nodes(self, message: Application) -> None:
        for node in self.nodes:
            self.wire.send(node, message)


@dataclass(frozen=True, slots=True)
class GatewayContext:
    """The parts of a gateway process that survive a switch between active and standby."""

    settings: GatewaySettings
    spec: MarketSpec
    swarm: SwarmLink
    guard: OrderGuard
    feed: MonitorFeed
    deadlines: Deadlines
    quotes: LiveQuotes | None
    paper_rules: PaperRules | None
    """The exchange's rules, if the session's own venue fills paper orders on a live market."""
    fee_ppm: int
    """The fee for which a purchase on a spot account must leave cash, in millionths of its value."""
    books_start: BooksStart | None
    """None unless the log has recorded, from the session's start, which trades by hand it has booked."""
    stops_wanted: dict[int, StopsWanted] = field(default_factory=dict)
    """The latest report of each connected node. It may arrive before this gateway becomes active."""
