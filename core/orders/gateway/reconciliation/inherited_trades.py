"""Tells a gateway which of the account's trades were in the books before it became active. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from core.exchanges.connectors.connector import AccountTrade
from core.exchanges.connectors.trade_numbers import is_among
from core.model.state.handover import BookedTrades
from core.session.store.takeover import AccountedTrades


@dataclass(frozen=True, slots=True)
class BooksStart:
    """When a session's books began."""

    time_ms: int
    """In the exchange's time."""
    has_balances: bool
    """Whether they began with the account's balances of that time. Otherwise the first gateway reports the balances."""
    taken_over: Mapping[int, AccountedTrades] = field(default_factory=dict)
    """The instruments that began with an earlier session's books instead, and the trades in those books."""


@dataclass(frozen=True, slots=True)
class InheritedTrades:
    """The trades that are in the swarm's books, although this gateway's journal may lack them."""

    session_start_ms: int
    """The exchange's time before which all trades are part of the starting balances."""
    booked: Sequence[BookedTrades]
    """What the log has booked, by instrument."""
    taken_over: Mapping[int, AccountedTrades] = field(default_factory=dict)
    """A copy of `BooksStart.taken_over`."""

    def is_booked(self, found: AccountTrade) -> bool:
        books = (self.booked[found.instrument], self.taken_over.get(found.instrument))
        return any(is_among(found.trade.trade_id, (each.up_to_id, *each.later_ids)) for each in books if each)

    def last_id_before_session(self, latest: Sequence[AccountTrade]) -> int:
        """Return the id after which to read an instrument's trades, given the `latest` page of its history."""
        earlier = [each.trade.trade_id for each in latest if each.trade.ts_ns < self.session_start_ms * 1_000_000]
        before_page = max(0, latest[0].trade.trade_id - 1) if latest else 0
        return max(earlier, default=before_page)
