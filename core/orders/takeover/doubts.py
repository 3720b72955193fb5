"""Carries an order in doubt from a stopped session into the units of its successor. No I/O."""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from decimal import Decimal

from core.model.market.symbols import plain_symbol
from core.model.scale import MarketScale
from core.model.state.adopted_orders import AdoptedOrder


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenDoubt:
    """An order whose end the venue has not shown to the takeover."""

    symbol: str
    order: AdoptedOrder
    """The order in the units of the session that left it, which are `lot_size` and `tick_size`."""
    lot_size: Decimal
    tick_size: Decimal

    def converted(self, scale: MarketScale) -> AdoptedOrder:
        """Return the order in the units of `scale`. Rounding leaves room for every fill that the order may have."""
        at = list(map(plain_symbol, scale.instruments)).index(self.symbol)
        lots_per_lot = self.lot_size / scale.lots[at].step
        ticks_per_tick = self.tick_size / scale.ticks[at].step
        request, reason, counted = self.order
        request = replace(
            request,
            instrument=at,
            quantity_lots=math.ceil(request.quantity_lots * lots_per_lot),
            limit_ticks=math.ceil(request.limit_ticks * ticks_per_tick),
            step=0,
            epoch=0,
            index=0,
            position=0,
        )
        counted = {
            trade_id: (int(lots * lots_per_lot), math.ceil(price_ticks * ticks_per_tick))
            for trade_id, (lots, price_ticks) in counted.items()
        }
        return AdoptedOrder(request, reason, counted)
