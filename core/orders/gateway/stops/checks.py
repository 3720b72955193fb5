"""Describes the state of each stop to the monitors. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from core.model.market.spec import MarketSpec
from core.model.orders import OrderRequest
from core.model.protection import ROUTINE_CAUSES, Cover, StopCause, StopCheck
from core.orders.gateway.stops.policy import Verdict

OVERDUE_S: Final = 10.0
_BLOCKS_SALES: Final = frozenset({StopCause.HALTED, StopCause.NO_VENUE, StopCause.NOT_TRADED, StopCause.IN_DOUBT})
_SHOULD_REST: Final = {
    *ROUTINE_CAUSES,
    StopCause.IN_DOUBT,
    StopCause.ORDER_LIMIT,
    StopCause.REFUSED,
    StopCause.PRICE_BAND,
    StopCause.LOCKED,
}


class StopChecks:
    """Remembers since when each position has lacked an order that it should have."""

    def __init__(self, spec: MarketSpec) -> None:
        self._spec = spec
        self._lacking_since_s: dict[int, float] = {}
        self._once_covered: set[int] = set()
        """The positions that have had an order. Its loss is reported, whatever the cause."""

    def follow(self, verdicts: Mapping[int, Verdict], now_s: float) -> None:
        self._once_covered = {
            at for at, verdict in verdicts.items() if verdict.situation.is_covered or at in self._once_covered
        }
        self._lacking_since_s = {
            at: self._lacking_since_s.get(at, now_s)
            for at, verdict in verdicts.items()
            if not verdict.situation.is_covered and self._should_rest(at, verdict.cause)
        }

    def _should_rest(self, at: int, cause: StopCause) -> bool:
        return cause in _SHOULD_REST or (at in self._once_covered and cause not in _BLOCKS_SALES)

    def of_order(self, request: OrderRequest) -> StopCheck:
        if request.is_target:  # It stands in for a recording's stop order during a bar that cannot reach the stop.
            return StopCheck(Cover.RESTING)
        return StopCheck(
            Cover.RESTING,
            trigger_price=request.trigger_ticks * self._spec.tick_sizes[request.instrument],
            quantity=self._spec.amount(request.instrument, request.quantity_lots),
        )

    def of_verdict(self, verdict: Verdict, now_s: float, *, has_quotes: bool | None, refusal: str) -> StopCheck:
        """Describe a wanted stop. `has_quotes` is None if its level is not watched, as on a recording."""
        situation = verdict.situation
        cover, cause = _cover(verdict, has_quotes)
        if refusal and cause is StopCause.PLACING:  # Another attempt does not explain why no order rests.
            cause = StopCause.REFUSED
        return replace(
            StopCheck(cover) if situation.resting is None else self.of_order(situation.resting),
            cover=cover,
            cause=cause,
            is_due=verdict.cause in ROUTINE_CAUSES,
            is_overdue=now_s - self._lacking_since_s.get(situation.wanted.instrument, now_s) >= OVERDUE_S,
            refusal=refusal if cause is StopCause.REFUSED else "",
        )


def _cover(verdict: Verdict, has_quotes: bool | None) -> tuple[Cover, StopCause]:
    if verdict.situation.is_covered:
        return Cover.RESTING, verdict.cause
    for cause in (verdict.cause, verdict.situation.obstacle):
        if cause in _BLOCKS_SALES:
            return Cover.OFF, cause
    if has_quotes:
        return Cover.WATCHED, verdict.cause
    return Cover.OFF, verdict.cause if has_quotes is None else StopCause.NO_QUOTE
