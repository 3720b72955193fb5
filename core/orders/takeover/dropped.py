"""Refuses a takeover that would leave a position behind, because the new session lacks its symbol."""

from __future__ import annotations

from collections.abc import Collection
from decimal import Decimal

from core.exchanges.connectors.preflight import ExchangeView
from core.market.live.live_market import parse_market
from core.market.live.opening import is_traded
from core.market.live.source import SourceError
from core.model.market.symbols import plain_symbol
from core.orders.takeover.books import FinalBooks
from core.orders.takeover.earlier import Earlier
from core.orders.takeover.inheritance import figure
from core.session.settings import Settings
from core.session.store import SessionError
from core.session.store.takeover import Position


class HeldSymbolError(SessionError):
    """The new session lacks a symbol in which its predecessor holds a position."""


def check_dropped(
    earlier: Earlier, symbols: Collection[str], settings: Settings, view: ExchangeView | None
) -> list[str]:
    """Return a warning for each position in `symbols` that can no longer be sold. Any other raises HeldSymbolError.

    `view` is None on paper.
    """
    books = earlier.books()
    warnings = []
    held = {}
    for symbol, position in earlier.positions().items():
        if symbol not in symbols or books.is_flat(symbol):
            continue
        name = books.scale.instruments[books.symbols.index(symbol)]
        if view is not None and _has_left(books, symbol, position, view):
            warnings.append(f"the {figure(position.amount)} {name} of session {earlier.name} have left the account")
        elif not _can_be_closed(name, settings):
            warnings.append(
                f"the exchange no longer trades {name}, so the {figure(position.amount)} of session {earlier.name} "
                "leave the books as a withdrawal"
            )
        else:
            held[name] = position.amount
    if held:
        refusal = _refusal(earlier.name, held)
        if settings.market and set(books.symbols).isdisjoint(map(plain_symbol, parse_market(settings.market).symbols)):
            refusal += ". To start a second bot beside that one, add --fresh"
        raise HeldSymbolError(refusal)
    return warnings


def _can_be_closed(symbol: str, settings: Settings) -> bool:
    if not settings.market:
        return True
    try:
        return is_traded(parse_market(settings.market).exchange, settings.price_address, symbol)
    except SourceError as error:
        raise SessionError(f"cannot find out whether the exchange still trades {symbol}: {error}") from error


def _has_left(books: FinalBooks, symbol: str, position: Position, view: ExchangeView) -> bool:
    """Return whether too little of a position is left for an order, beside the coins that the owner keeps."""
    if position.amount < 0 or books.open_stops([symbol]):
        return False
    rules = view.symbols[0]
    held = sum(each.total for asset, each in view.balances.items() if plain_symbol(asset + rules.quote) == symbol)
    left = held - books.kept().get(symbol, Decimal(0))
    return left < books.scale.order_step(books.symbols.index(symbol)) or left * position.close < rules.notional.least


def _refusal(session: str, held: dict[str, Decimal]) -> str:
    listed = ", ".join(f"{figure(amount)} {name}" for name, amount in held.items())
    return (
        f"session {session} holds {listed}, which this session would not trade, so nothing was started. Keep "
        f"{', '.join(held)} among the symbols, or first close that position: run `tradetui start {session}`, "
        f"`tradetui flatten --symbols {','.join(held)}` and `tradetui stop`"
    )
