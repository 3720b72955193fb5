"""Finds what would keep each position from being closed, so that its owner is warned before a stop is reached."""

from __future__ import annotations

from core.model.records import ExitCheck
from core.orders.gateway.context import GatewayContext
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.rules.grids import OrderGrids
from net.messages import Committed


class ExitChecks:
    """Checks the positions against what the gateway already knows. It sends no request to the venue."""

    def __init__(self, context: GatewayContext, gateway: OrderGateway[Committed]) -> None:
        self._context = context
        self._gateway = gateway
        self._grids = OrderGrids(context.spec, gateway.rules)

    def by_symbol(self) -> dict[str, ExitCheck]:
        """Return the findings for the positions that have any."""
        spec = self._context.spec
        positions = self._context.guard.portfolio.positions
        instruments = {each.request.instrument for each in self._gateway.ledger.in_doubt.values()}
        in_doubt = set(filter(self._gateway.doubt_gate.blocks_closing, instruments))
        found = {spec.symbols[at]: ExitCheck("an order is in doubt") for at in in_doubt}
        if self._gateway.rules is None and self._context.quotes is None:
            return found
        for at in positions.nonzero()[0].tolist():
            if at not in in_doubt and (check := self._check(at, positions.item(at))) != ExitCheck():
                found[spec.symbols[at]] = check
        return found

    def _check(self, at: int, held_lots: int) -> ExitCheck:
        grid = self._grids.of(at)
        lots = abs(held_lots) - abs(held_lots) % grid.order_lots
        if grid.is_stopped:
            return ExitCheck("the venue takes no orders")
        if lots < max(grid.lots_min, 1):
            return ExitCheck("below the venue's minimum quantity")
        if self._gateway.reconciler.is_partly_locked(at):
            return ExitCheck("another order locks coins")
        if not self._can_be_priced(at):
            return ExitCheck("no fresh quote")
        return ExitCheck(price_min=grid.value_min_quanta / lots * self._context.spec.tick_sizes[at])

    def _can_be_priced(self, at: int) -> bool:
        quotes = self._context.quotes
        if quotes is None or quotes.books.middle(at) is not None:
            return True
        return quotes.books.is_quiet(at)
