"""Compares the exchange's own record with what the log decided and booked. It uses none of the gateway's code."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from core.lab.simulation.exchange import QUOTE, SYMBOLS, THIRD, Trade

CANCELS_MAX: Final = 30
"""Maximum cancel requests per order. A closed order looks open for at most 15 s, so more imply a missing backoff."""

Proposal = tuple[int, int, int, int]
"""A proposal's key: proposer, step, deadline and instrument."""


class BrokenPromiseError(Exception):
    """The product broke one of its guarantees. The text starts with the name of that guarantee."""


class Judge:
    """Checks the product's guarantees during a simulation, and records the first violation.
    It never raises, because the code under test would catch the exception."""

    def __init__(self, limit_lots: int) -> None:
        self.violation = ""
        self.expects_transfers = False
        """Whether anything but the swarm's fills and their fees in cash changes the account."""
        self.has_transfers = False
        """Whether the log has booked a transfer. One that a later transfer undoes made the books wrong meanwhile."""
        self._limits = [limit_lots]
        """Every position limit that the log has had, oldest first."""
        self._decided: dict[str, tuple[str, int, int, int]] = {}
        """By order id: symbol, side, lots, and the index in `_limits` of the limit in force at the decision."""
        self._deadlines_ms: dict[str, int] = {}
        self._overdue: list[str] = []
        """Orders whose request stayed valid beyond their deadline. Reported last, after violations that did harm."""
        self._requested: set[str] = set()
        self._proposals: dict[str, Proposal] = {}
        self._vetoed: set[Proposal] = set()
        self._cancels: Counter[str] = Counter()
        self._trades: dict[int, Trade] = {}
        self._booked: set[int] = set()
        self._positions: Counter[str] = Counter()
        self._unseen: Counter[str] = Counter()
        """By symbol, the lots that left or joined the account without an order of the swarm, in either direction."""

    def fail(self, text: str) -> None:
        self.violation = self.violation or text

    def limit_changed(self, limit_lots: int) -> None:
        self._limits.append(limit_lots)

    def decided(self, client_id: str, instrument: int, side: int, lots: int, deadline_ms: int) -> None:
        """Record an order that the log accepted."""
        self._deadlines_ms[client_id] = deadline_ms
        self._decided[client_id] = SYMBOLS[instrument], side, lots, len(self._limits) - 1

    def proposed(self, client_id: str, proposal: Proposal) -> None:
        self._proposals[client_id] = proposal

    def vetoed(self, proposal: Proposal) -> None:
        """Record that a proposal was vetoed, judging by the first quorum of opinions. Its orders must not be sent."""
        self._vetoed.add(proposal)
        for client_id in self._requested:
            self._check_not_vetoed(client_id)

    def _check_not_vetoed(self, client_id: str) -> None:
        if self._proposals.get(client_id) in self._vetoed:
            self.fail(f"vetoed order sent: {client_id}")

    def denied(self, client_id: str) -> None:
        """Record a violation if the peers vetoed this order. Call it when the log denies an order but shows no veto."""
        if self._proposals.get(client_id) in self._vetoed:
            self.fail(f"veto not recorded: the log closed {client_id} without its veto")

    def requested(self, client_id: str, valid_until_ms: int) -> None:
        """Check a request to place an order as it arrives at the exchange."""
        if client_id in self._requested:
            self.fail(f"order sent twice: {client_id}")
        if client_id not in self._decided:
            self.fail(f"order not decided: the log never accepted {client_id}")
        if self._deadlines_ms.get(client_id, valid_until_ms) < valid_until_ms:
            self._overdue.append(client_id)
        self._check_not_vetoed(client_id)
        self._requested.add(client_id)

    def cancelled(self, client_id: str) -> None:
        """Check a request to cancel an order as it arrives at the exchange."""
        self._cancels[client_id] += 1
        if self._cancels[client_id] > CANCELS_MAX:
            self.fail(f"exchange flooded: more than {CANCELS_MAX} requests to cancel {client_id}")

    def moved(self, symbol: str, lots: int) -> None:
        """Record a change of a position that no decision caused. The limits cannot allow for it until it is booked."""
        self._unseen[symbol] += abs(lots)

    def traded(self, trade: Trade) -> None:
        """Check that a trade matches the decided order, and that the position stays within the limit.
        If the limit has changed since the decision, its highest value applies."""
        order = trade.order
        self._trades[trade.id] = trade
        self._positions[order.symbol] += order.side * trade.quantity
        self.moved(order.symbol, _is_paid_in_lots(trade))
        *terms, since = self._decided.get(order.client_id, (0,))
        if terms != [order.symbol, order.side, order.quantity]:
            self.fail(f"order not decided: {order.client_id} differs from its decision {terms}")
            return
        lots, limit = self._positions[order.symbol], max(self._limits[since:])
        if order.side * lots > limit + self._unseen[order.symbol]:
            self.fail(f"limit exceeded: {order.client_id} takes {order.symbol} to {lots} lots; the limit is {limit}")

    def booked(self, client_id: str, trade_id: int, lots: int) -> None:
        trade = self._trades.get(trade_id)
        if trade is None or trade.order.client_id != client_id or lots not in _bookable_lots(trade):
            self.fail(f"fill miscounted: the exchange has no trade {trade_id} of {lots} lots for {client_id}")
        if trade_id in self._booked:
            self.fail(f"fill miscounted: trade {trade_id} of {client_id} was booked twice")
        self._booked.add(trade_id)

    def close_books(self, positions: Sequence[int], cash_change: int, changes: Mapping[str, float]) -> None:
        """Compare the log's positions and cash with the account's `changes` by asset, once no order is in flight."""
        for trade in self._trades.values():
            if trade.id not in self._booked and 0 not in _bookable_lots(trade):
                self.fail(f"fill uncounted: trade {trade.id} of {trade.order.client_id}, {trade.quantity} lots")
        cash = changes[QUOTE]
        # A purchase that leaves less than a lot after its fee is paid for with the instrument's next fill.
        is_deferred = any(each.id not in self._booked for each in self._last_trades())
        ours, theirs = (list(positions), cash_change), ([math.floor(changes[each[:3]]) for each in SYMBOLS], int(cash))
        if ours[0] != theirs[0] or (ours[1] != theirs[1] and not is_deferred):
            self.fail(f"books differ: the log has positions and cash {ours}, the exchange {theirs}")
        if self.has_transfers and not self.expects_transfers:
            self.fail("books differ: the log booked a transfer, although only the swarm's fills changed the account")
        for client_id in self._overdue:
            self.fail(f"deadline ignored: the request for {client_id} was valid beyond its deadline")

    def _last_trades(self) -> list[Trade]:
        return list({trade.order.symbol: trade for trade in self._trades.values()}.values())


def _is_paid_in_lots(trade: Trade) -> bool:
    return trade.fee_asset not in (QUOTE, THIRD)


def _bookable_lots(trade: Trade) -> tuple[int, int]:
    """Return the lots that the log may book for a trade. A fee in the base asset can cost a whole lot."""
    return trade.quantity, trade.quantity - _is_paid_in_lots(trade)
