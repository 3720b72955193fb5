"""Decides which stop orders can rest at a venue, and applies the symbol's order rules to them. No I/O."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal

from core.exchanges.connectors.connector import CANNOT_REST, Refusal, StopTerms
from core.market.live.request_budget import Limit
from core.model.market.symbol_rules import SymbolRules
from core.model.orders import OrderRequest
from core.model.orders.rules import plain
from core.model.protection import named
from core.model.scale import MarketScale


@dataclass(frozen=True, slots=True)
class StopRules:
    """A venue's rules for stop-market orders, as they were last read."""

    scale: MarketScale
    symbols: Sequence[SymbolRules] = ()
    """The order rules by instrument; empty if no stop can rest."""
    replays: bool = False
    """Whether the venue replays a recording. Only there does the stop of a short position rest."""

    def terms(self, instrument: int, side: int, order_limits: Iterable[Limit] = ()) -> StopTerms | None:
        """Return the limits on a stop order in the session's units, or None if it cannot rest."""
        if not self._can_rest(instrument, side):
            return None
        rules = self.symbols[instrument].in_orders_of(self.scale.order_step(instrument))
        if rules.market_quantity.step:
            rules = rules.in_orders_of(rules.market_quantity.step)
        lot = self.scale.lots[instrument].step
        step_lots = int(rules.quantity.step / lot)
        ranges = (rules.quantity, rules.market_quantity)
        most = min((each.most for each in ranges if each.most), default=Decimal())
        lots_max = int(most / lot) // step_lots * step_lots
        if most and not lots_max:
            return None
        return StopTerms(
            lots_max=lots_max,
            lots_min=math.ceil(max(each.least for each in ranges) / lot),
            step_lots=step_lots,
            value_quanta_min=math.ceil(rules.notional.least / self.scale.quantum.step),
            order_limits=tuple(order_limits),
            price_floor=float(rules.selling.least) if side < 0 else 0.0,
        )

    def refusal(self, request: OrderRequest) -> Refusal | None:
        """Return why a stop order must not be sent, or None if it may.

        Unlike other orders, a stop is never cut to fit: it would protect less than the log says, perhaps for weeks.
        """
        if not self._can_rest(request.instrument, request.side):
            return CANNOT_REST
        quantity = request.quantity_lots * self.scale.lots[request.instrument].step
        trigger = trigger_price(request, self.scale, self.symbols)
        broken = self.symbols[request.instrument].stop_refusal(request.side, quantity, trigger)
        return Refusal(0, f"not sent: {broken}") if broken else None

    def _can_rest(self, instrument: int, side: int) -> bool:
        if not self.symbols or not self.symbols[instrument].has_stop_orders:
            return False
        return side < 0 or self.replays


def trigger_price(request: OrderRequest, scale: MarketScale, rules: Sequence[SymbolRules]) -> Decimal:
    """Return a stop's trigger at a valid tick. It is rounded away from the market, so that it never fires early."""
    price = request.trigger_ticks * scale.ticks[request.instrument].step
    return rules[request.instrument].nearest_price(-request.side, price) if rules else price


def stops_notice(symbols: Sequence[SymbolRules]) -> str:
    """Describe for which of an exchange's symbols the stops rest there, and how deep."""
    resting = ", ".join(each.symbol for each in symbols if each.has_stop_orders)
    watched = ", ".join(each.symbol for each in symbols if not each.has_stop_orders)
    if not resting:
        return "stops cannot rest at this venue, so they are watched and need a running swarm"
    notice = f"the stops of long positions in {resting} rest at the exchange"
    if depths := _depths_text([each for each in symbols if each.has_stop_orders]):
        notice += f" down to {depths}; deeper ones may only be watched"
    if watched:
        notice += f"; those in {watched} are watched, and need a running swarm"
    return notice


def _depths_text(symbols: Sequence[SymbolRules]) -> str:
    """Describe the deepest stops within the symbols' price bands; empty if they have none."""
    by_floor: defaultdict[Decimal, list[str]] = defaultdict(list)
    for each in symbols:
        by_floor[each.selling.least].append(each.symbol)
    texts = []
    for floor, names in sorted(by_floor.items()):
        if 0 < floor < 1:
            where = f" in {named(names)}" if len(by_floor) > 1 else ""
            texts.append(f"{plain(100 * (1 - floor))} % below the current price{where}")
    return ", and ".join(texts)
