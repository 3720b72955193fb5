"""Signs the venue's order rules when they change, and sends them to the nodes, whose leader commits them."""

from __future__ import annotations

from core.model.messages import OrderKind
from core.model.state.generations import Generation
from core.model.state.venue_rules import RulesUpdate, encode_update
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.rules.watch import RulesWatch
from net.messages import Application, Channel


class RulesPublisher:
    """Publishes the rules of a `RulesWatch`, and keeps the latest update for nodes that connect later."""

    def __init__(self, watch: RulesWatch, generation: Generation, context: GatewayContext) -> None:
        self._generation = generation
        self._context = context
        self._sequence = 0
        self._message: Application | None = None
        self.watch = watch

    def send_to(self, node: int) -> None:
        """Send the latest update to a node, for example because it has just connected."""
        if self._message is not None:
            self._context.swarm.wire.send(node, self._message)

    def publish(self) -> None:
        swarm = self._context.swarm
        self._sequence += 1
        place = self._generation.gateway, self._generation.number, self._sequence
        update = RulesUpdate(*place, self._context.settings.now_ms(), self.watch.current).signed(swarm.sign)
        self._message = Application(Channel.ORDER, OrderKind.VENUE_RULES, 0, 0, 0, b"", encode_update(update))
        swarm.send_to_nodes(self._message)
