"""Ends a bot at an exchange for `--fresh`, so that the new session inherits neither its books nor its ledger."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from decimal import Decimal

from core.exchanges.connectors.preflight import ExchangeView
from core.model.market.symbols import plain_symbol
from core.model.state.signed_changes import TradingState
from core.orders.takeover.inheritance import UNREPEATABLE, Legacy, figure, is_sellable
from core.orders.takeover.predecessors import Predecessors
from core.session.store import SessionError
from core.session.store.takeover import Cession


def final_cessions(predecessors: Predecessors, view: ExchangeView) -> list[Cession]:
    """Return cessions that pass nothing on. Raises SessionError if the account still has a position of the bot."""
    for legacy in predecessors.legacies:
        if legacy.doubts:
            raise SessionError(
                f"--fresh would abandon an order in doubt of session {legacy.name}, so nothing was started. Leave out "
                f"--fresh, or first run `tradetui start {legacy.name}`, `tradetui resolve` and `tradetui stop`"
            )
        if held := _held(legacy, view, predecessors.overtaken):
            raise SessionError(
                f"--fresh would abandon the {', '.join(held)} of session {legacy.name}, so nothing was started. Leave "
                f"out --fresh, or first run `tradetui start {legacy.name}`, `tradetui flatten` and `tradetui stop`"
            )
    return [replace(cession, positions=None) for cession in predecessors.cessions]


def dropped_safeguards(legacy: Legacy) -> Iterator[str]:
    """Yield a warning for the halt and for the operator's limits that `--fresh` leaves behind."""
    restriction = legacy.restriction
    if restriction.state is not TradingState.ACTIVE and restriction != UNREPEATABLE:
        reason = f" ({restriction.reason})" if restriction.reason else ""
        yield f"trading was {restriction.state}{reason} in session {legacy.name}; --fresh makes it active again"
    if legacy.controls is not None and legacy.controls.operator_limits:
        names = ", ".join(sorted(legacy.controls.operator_limits))
        yield f"--fresh drops the limits that were set in session {legacy.name}: {names}"


def _held(legacy: Legacy, view: ExchangeView, overtaken: Collection[str]) -> list[str]:
    """Describe the positions that are still in the account, and that an order could close."""
    held = []
    for rules, price in zip(view.symbols, view.prices, strict=True):
        symbol = plain_symbol(rules.symbol)
        if (position := legacy.positions.get(symbol)) is None or symbol in overtaken:
            continue
        in_account = view.holding(rules.base) - legacy.kept.get(symbol, Decimal(0))
        side = -1 if position.amount < 0 else 1
        amount = min(side * position.amount, side * in_account)
        if is_sellable(rules, amount, price) or any(stop.symbol == symbol for stop in legacy.stops):
            held.append(f"{figure(position.amount)} {rules.symbol}")
    return held
