"""Signs the venue's order rules and sends them to the nodes, whose leader commits them (`core.state.venue_rules`)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from core.gateway.rules.watch import RulesWatch
from core.model.messages import OrderKind
from core.model.order_rules import InstrumentRules, differences
from core.state.generations import Generation
from core.state.order_messages import Wire
from core.state.venue_rules import RulesUpdate, encode_update
from net.messages import Application, Channel


class RulesPublisher:
    """Publishes what a `RulesWatch` finds during one gateway generation."""

    def __init__(
        self,
        watch: RulesWatch,
        generation: Generation,
        symbols: Sequence[str],
        wire: Wire,
        *,
        nodes: Callable[[], Iterable[int]],
        sign: Callable[[bytes], bytes],
        warn: Callable[[str], None],
        now_ms: Callable[[], int],
    ) -> None:
        """Generation 0 runs under a log version that cannot carry an update, so it only calls `warn` on a change."""
        self._watch, self._generation, self._symbols, self._wire = watch, generation, symbols, wire
        self._nodes, self._sign, self._warn, self._now_ms = nodes, sign, warn, now_ms
        self._sequence = 0
        self._message: Application | None = None
        watch.on_change = self._publish if generation.number else self._warn_of

    def send_to(self, node: int) -> None:
        """Send the latest update to a node, for example because it has just connected."""
        if self._message is not None:
            self._wire.send(node, self._message)

    def _publish(self, before: tuple[InstrumentRules, ...]) -> None:
        self._sequence += 1
        place = self._generation.gateway, self._generation.number, self._sequence
        update = RulesUpdate(*place, self._now_ms(), self._watch.current).signed(self._sign)
        self._message = Application(Channel.ORDER, OrderKind.VENUE_RULES, 0, 0, 0, b"", encode_update(update))
        for node in self._nodes():
            self.send_to(node)

    def _warn_of(self, before: tuple[InstrumentRules, ...]) -> None:
        for symbol, old, new in zip(self._symbols, before, self._watch.current, strict=False):
            if changes := differences(old, new):
                remedy = "proposals follow such a change only after `tradetui members rules`"
                self._warn(f"{symbol}: {', '.join(changes)}; {remedy}")
