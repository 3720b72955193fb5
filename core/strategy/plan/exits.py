"""Keeps exits free: separates the part of an order that closes a position, and follows exits that are refused."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from msgspec import structs

from core.model.cuts import Cut
from core.model.node_status import ExitObstacle
from core.model.orders.rules import OrderGrid
from core.model.proposals import Veto
from core.model.records import OrderState
from core.model.state.entries import REPORT_STATES, Applied, DecisionBatch
from core.model.state.machine import SwarmState
from core.strategy.plan.books import Books
from core.strategy.plan.orders import Plan

REFUSALS_MIN: Final = 3
"""Number of consecutive refusals of an instrument's exit that raises an alert."""
_REFUSERS: Final = {OrderState.DENIED: "denied by the gateway", OrderState.REJECTED: "rejected by the venue"}


def closing_parts(plan: Plan, books: Books, order_lots: Sequence[int], grids: Sequence[OrderGrid]) -> dict[int, int]:
    """Return, by instrument, the closing lots of each order that goes beyond closing its position.
    A part that the venue would not accept on its own is left out."""
    parts = {}
    for order in plan.orders:
        at = order.instrument
        closing = books.closable_lots(at, order.side)
        if 0 < closing < order.quantity:
            grid = grids[at] if grids else OrderGrid(order_lots[at])
            closing -= closing % grid.order_lots
            if grid.reaches_minimums(closing, order.limit_price):
                parts[at] = closing
    return parts


def cut_to(plan: Plan, parts: dict[int, int]) -> Plan:
    """Return the plan with the orders of the instruments in `parts` cut to those lots."""
    orders = [structs.replace(order, quantity=parts.get(order.instrument, order.quantity)) for order in plan.orders]
    cut = plan.cut_instruments.get(Cut.CLOSING_ONLY, set()).union(parts)
    return replace(plan, orders=orders, cut_instruments={**plan.cut_instruments, Cut.CLOSING_ONLY: cut})


def withheld_exits(plan: Plan, state: SwarmState, grids: Sequence[OrderGrid]) -> dict[int, ExitObstacle]:
    """Return, by instrument, why the plan has no order for a position that is larger than its target."""
    found = dict.fromkeys(plan.cut_instruments.get(Cut.LIMIT_PRICE, ()), ExitObstacle.LIMIT_PRICE)
    for at in plan.cut_instruments.get(Cut.VENUE_RULE, ()):
        if grids and grids[at].is_stopped:
            found[at] = ExitObstacle.NOT_TRADED

    def is_withheld(at: int) -> bool:
        held: int = state.portfolio.positions.item(at)
        is_latest = plan.step >= state.decided_step.item(at)
        return is_latest and not plan.sides[at] and held * (held - plan.targets[at]) > 0 and not state.is_flat(at)

    return {at: obstacle for at, obstacle in found.items() if is_withheld(at)}


class _Refusals(NamedTuple):
    times: int
    reason: str
    is_new: bool = True
    """False once a step has passed without an order."""


class RefusedExits:
    """Counts, from the log, how often in a row each instrument's order against its position was refused."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self.instruments: dict[int, _Refusals] = {}
        """The instruments whose latest exit was refused."""

    @property
    def alert(self) -> str:
        """An alert text while an exit keeps being refused; otherwise empty."""
        symbols, held = self._state.spec.symbols, self._state.portfolio.positions
        stuck = [
            f"{symbols[at]} ({each.times:,} times, last: {each.reason})"
            for at, each in sorted(self.instruments.items())
            if each.times >= REFUSALS_MIN and held[at]
        ]
        more = f" and {len(stuck) - 3} more" if len(stuck) > 3 else ""
        return f"exits keep failing: {', '.join(stuck[:3])}{more}" if stuck else ""

    @property
    def latest(self) -> list[int]:
        """The positions whose exit was refused at their latest step."""
        held = self._state.portfolio.positions
        return [at for at, each in self.instruments.items() if each.is_new and held[at]]

    def applied(self, part: Applied) -> None:
        """Follow one applied payload."""
        if isinstance(part.payload, DecisionBatch) and part.vetoes and (part.denied or self.instruments):
            rows = part.payload.proposals
            for at, side, veto in zip(rows["instrument"].tolist(), rows["side"].tolist(), part.vetoes, strict=True):
                if veto == Veto.DUPLICATE:
                    continue
                if not side:
                    self._hold(at)
                elif not self._is_exit(at, side):
                    self.instruments.pop(at, None)
                elif veto and not self._is_being_closed(at):
                    self._count(at, _veto_text(veto))
        for order, code, veto in part.ended:
            if REPORT_STATES[code] not in _REFUSERS or not self._is_exit(order.instrument, order.side):
                self.instruments.pop(order.instrument, None)
            elif not self._is_being_closed(order.instrument) and order.batch().decides_step:
                self._count(order.instrument, _veto_text(veto) if veto else _REFUSERS[REPORT_STATES[code]])

    def _hold(self, at: int) -> None:
        """Forget the refusals at a step without an order, unless it was planned while an exit was in flight."""
        portfolio = self._state.portfolio
        if at in self.instruments and not (portfolio.reserved_buy[at] or portfolio.reserved_sell[at]):
            refusals = self.instruments.pop(at)
            if refusals.is_new:  # the leader may not have known of the latest one
                self.instruments[at] = refusals._replace(is_new=False)

    def _is_exit(self, at: int, side: int) -> bool:
        return bool(side * self._state.portfolio.positions.item(at) < 0)

    def _is_being_closed(self, at: int) -> bool:
        """Return whether open orders close the whole position, so that a further order would open the opposite one."""
        portfolio = self._state.portfolio
        held: int = portfolio.positions.item(at)
        closing: int = (portfolio.reserved_sell if held > 0 else portfolio.reserved_buy).item(at)
        return closing >= abs(held)

    def _count(self, at: int, reason: str) -> None:
        self.instruments[at] = _Refusals(self.instruments[at].times + 1 if at in self.instruments else 1, reason)


def _veto_text(code: int) -> str:
    return next((veto.name.lower().replace("_", " ") for veto in Veto if veto == code), f"veto {code}")
