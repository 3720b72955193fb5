"""Finds tradetui's orders on the account that no session on this machine explains.

They belong to a bot whose folder is elsewhere, or to a copy of a bot that has traded since. A start would buy that
bot's positions a second time. A session explains the orders that it placed, and all that are older than those or than
its own creation.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Final

from core.exchanges.connectors.preflight import BotOrder, ExchangeView
from core.exchanges.connectors.view import id_at_venue, list_bot_orders
from core.model.errors import NewerFormatError
from core.model.market.errors import MarketDataError
from core.model.market.symbol_rules import SymbolRules
from core.model.market.symbols import plain_symbol
from core.orders.accounting.orders.sources import order_sources
from core.orders.gateway.storage.rows import order_of
from core.orders.takeover.books import read_books
from core.orders.takeover.inheritance import figure, is_sellable
from core.session.home import sessions_root
from core.session.registry.swarms import Activity, KnownSwarm
from core.session.settings import ConfigError, Settings
from core.session.store import Session, SessionError
from core.session.store.takeover import read_takeover

COMMISSION_MAX: Final = Decimal("0.0025")
"""The part of its purchases that a closed position may seem to have left, because commissions were paid in coins."""
_UNREADABLE: Final = (SessionError, ConfigError, MarketDataError, NewerFormatError, OSError, ValueError, RuntimeError)


@dataclass(slots=True)
class Unexplained:
    """What an unknown bot has left on the account."""

    held: dict[str, str] = field(default_factory=dict)
    """By `plain_symbol`, a description of each open position or order."""
    closed: list[str] = field(default_factory=list)
    """The symbols that it has traded, and in which it holds nothing."""

    def refuse(self) -> None:
        """Raise SessionError if the bot has an open position or order."""
        if self.held:
            raise SessionError(
                f"nothing was started: the account has {', '.join(self.held.values())} of a tradetui bot, and no "
                "session on this machine explains that, so this command could buy it again. To continue that bot, stop "
                f"it, copy its newest session's folder into {sessions_root()}, replacing any older copy, and repeat "
                "its command. To leave those coins as your own and begin a new ledger, add --fresh to that command"
            )

    def warnings(self) -> list[str]:
        texts = [
            f"--fresh leaves {text} of another tradetui bot alone: those coins count as your own, and a stop order "
            "rests until you cancel it at the exchange"
            for text in self.held.values()
        ]
        if self.closed:
            texts.append(
                f"a tradetui bot whose folder is not on this machine has traded {', '.join(self.closed)} on this "
                "account; this session begins a new ledger, without that bot's halt, loss or spent capital"
            )
        return texts


def find_unexplained(settings: Settings, view: ExchangeView, swarms: Sequence[KnownSwarm]) -> Unexplained:
    """Compare the account's orders with those of its `swarms`. Raises ConfigError if the exchange does not list them.

    Only the symbols whose coins are in the account are examined, because no other can be bought twice.
    """
    found = Unexplained()
    held = [each for each in view.symbols if view.holding(each.base)]
    listed = list_bot_orders(settings, [each.symbol for each in held]) if held else {}
    records = _Records(lambda name: id_at_venue(settings, name))
    for rules, price in zip(view.symbols, view.prices, strict=True):
        symbol = plain_symbol(rules.symbol)
        orders = listed.get(rules.symbol, [])
        for swarm in swarms:
            if orders and swarm.has_folder and symbol in (swarm.symbols or [symbol]):
                orders = records.left_by(swarm, orders)
        if text := _describe(orders, rules, price=price, in_account=view.holding(rules.base)):
            found.held[symbol] = text
        elif any(each.is_certain for each in orders):
            found.closed.append(rules.symbol)
    return found


def _describe(orders: Sequence[BotOrder], rules: SymbolRules, *, price: Decimal, in_account: Decimal) -> str:
    """Describe the position and the open orders that `orders` have left; empty if there are none."""
    amount = min(net_purchases(orders), in_account)
    parts = []
    if is_sellable(rules, amount, price):
        parts.append(f"a purchase of {figure(amount)}")
    if count := sum(each.is_open for each in orders):
        parts.append(f"{count} open orders" if count > 1 else "an open order")
    return f"{' and '.join(parts)} in {rules.symbol}" if parts else ""


def net_purchases(orders: Sequence[BotOrder]) -> Decimal:
    """Return what `orders`, oldest first, have bought and not sold again. A sale may close an unlisted purchase."""
    held = Decimal(0)
    bought = Decimal(0)
    for order in orders:
        held += order.filled
        bought += max(order.filled, Decimal(0))
        if held <= bought * COMMISSION_MAX:
            held = Decimal(0)
            bought = Decimal(0)
    return held


class _Records:
    """Reads the ids of a session's orders at most once, and only if the time of its creation does not suffice."""

    def __init__(self, spell: Callable[[str], str]) -> None:
        self._spell = spell
        self._names: dict[Session, set[str]] = {}

    def left_by(self, swarm: KnownSwarm, orders: Sequence[BotOrder]) -> list[BotOrder]:
        """Return the `orders` that the swarm does not explain."""
        if swarm.activity is not Activity.STOPPED:  # Its records are changing, or on other hosts.
            return []
        try:
            takeover = read_takeover(swarm.session)
            created_ms = 0 if takeover is None else takeover.account_read_ms
            later = [each for each in orders if each.is_certain and each.placed_ms > created_ms]
            names = self._names_of(swarm.session) if later else set()
            if later and later[-1].name not in names:  # A power cut can leave an order only in an uncommitted entry.
                names = names.union(map(self._spell, read_books(swarm.session).open_orders))
        except (*_UNREADABLE, sqlite3.Error):  # The takeover or the resumption reports the damage.
            return []
        last_own_ms = max((each.placed_ms for each in later if each.name in names), default=0)
        return [each for each in later if each.placed_ms > last_own_ms]

    def _names_of(self, session: Session) -> set[str]:
        if session not in self._names:
            self._names[session] = set(map(self._spell, _order_names(session)))
        return self._names[session]


def _order_names(session: Session) -> set[str]:
    with order_sources(session, every_log=False) as sources:
        names = set(sources.adopted)
        names.update(each.name for each in sources.settled)
        names.update(each.name for each in sources.reports_from_any_copy())
        for book in sources.books:
            names.update(book.decisions)
        for journal in sources.journals:
            names.update(order_of(row, ()).request.client_order_id for row in journal.reader.orders())
    return names
