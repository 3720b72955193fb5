"""The venue's current order rules in the session's ticks and lots."""

from __future__ import annotations

from core.model.market.spec import MarketSpec
from core.model.orders.rules import InstrumentRules, OrderGrid, grid_of
from core.orders.gateway.rules.watch import RulesWatch


class OrderGrids:
    """Keeps the latest conversion of each instrument's rules, which is too slow to repeat for every report."""

    def __init__(self, spec: MarketSpec, watch: RulesWatch | None) -> None:
        self._spec = spec
        self._watch = watch
        self._grids: dict[int, tuple[InstrumentRules, OrderGrid]] = {}

    def of(self, at: int) -> OrderGrid:
        if self._watch is None or not self._watch.current:
            return OrderGrid(self._spec.order_lots[at])
        rules = self._watch.current[at]
        if at not in self._grids or self._grids[at][0] != rules:
            self._grids[at] = rules, grid_of(rules, self._spec, at)
        return self._grids[at][1]
