"""Keeps the latest closed trades, summed by the order that closed them.

Applying an entry only queues references. The rows are built when a status report or a checkpoint needs them.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache, partial
from typing import Final

import msgspec

from core.market.events import MarketData
from core.market.market_time import close_time_ns
from core.model.closed_trades import EXIT_LAYOUT, EXITS_KEPT, order_key
from core.model.state.entries import Applied, OpenDecision
from core.model.state.machine import SwarmState
from core.model.state.portfolio import ClosedTrade

QUEUED_MAX: Final = 1_024
"""If no report is requested, the queue is processed once it has this many trades."""


class ExitSums(msgspec.Struct):
    """The sums over the trades that one order has closed so far. Money is in quanta."""

    order: str
    instrument: int
    reason: int
    step: int
    lots: int = 0
    """Negative if the position was short."""
    entry_value: int = 0
    exit_value: int = 0
    profit: int = 0
    trades: int = 0
    won: int = 0

    def add(self, trade: ClosedTrade) -> None:
        self.lots += trade.side * trade.quantity
        self.entry_value += trade.entry_value
        self.exit_value += trade.exit_value
        self.profit += trade.profit
        self.trades += 1
        self.won += trade.profit > 0


class ClosedTrades:
    def __init__(self, data: MarketData, state: SwarmState, saved: Iterable[ExitSums] = ()) -> None:
        self._close_time_ns = lru_cache(maxsize=EXITS_KEPT)(partial(close_time_ns, data))
        self._quantum = state.spec.quantum
        self._state = state
        self._exits = {each.order: each for each in saved}
        self._queued: list[ClosedTrade] = []
        self._causes: dict[str, OpenDecision | ExitSums] = {}
        """By client order id, the decision that closed each queued trade, or the empty sums of a stop order."""
        self._packed: bytes | None = None
        self._rows: dict[str, bytes] = {}
        """By client order id, the packed rows that are still up to date."""

    def add(self, applied: Applied) -> None:
        """Queue the trades of an entry that the state has just applied."""
        self._queued += applied.closed_trades
        self._packed = None
        ended = {decision.client_order_id: decision for _, part in applied.parts for decision, _, _ in part.ended}
        fired = {firing.order: firing for _, part in applied.parts for firing in part.firings}
        for order in {trade.closing_order for trade in applied.closed_trades}:
            if firing := fired.get(order):
                # A live stop fills after the last close, and one on a recording in the bar that is decided next.
                step = self._state.decided_step.item(firing.instrument) + (0 if self._state.spec.is_live else 1)
                self._causes[order] = ExitSums(order, instrument=firing.instrument, reason=firing.reason, step=step)
                continue
            decision = ended.get(order) or self._state.open_decisions[order]
            if decision.step == 0 and self._state.decided_step.max() < 0:
                decision = replace(decision, step=-1)  # An exit before the first close counts towards step 0.
            self._causes[order] = decision
        if len(self._queued) >= QUEUED_MAX:
            self._process_queue()

    def latest(self) -> tuple[ExitSums, ...]:
        """Return the kept exits, oldest first."""
        self._process_queue()
        return tuple(self._exits.values())

    def packed(self) -> bytes:
        """Return `ResultsRow.trades`, newest first."""
        if self._packed is None:
            exits = reversed(self.latest())
            self._rows = {each.order: self._rows.get(each.order) or self._pack(each) for each in exits}
            self._packed = b"".join(self._rows.values())
        return self._packed

    def _process_queue(self) -> None:
        closing = [trade.closing_order for trade in self._queued]
        kept = list(dict.fromkeys((*self._exits, *closing)))[-EXITS_KEPT:]
        self._exits |= _empty_sums([self._causes[order] for order in kept if order not in self._exits])
        self._exits = {order: self._exits[order] for order in kept}
        for trade in self._queued:
            self._rows.pop(trade.closing_order, None)
            if sums := self._exits.get(trade.closing_order):
                sums.add(trade)
        self._queued.clear()
        self._causes.clear()

    def _pack(self, sums: ExitSums) -> bytes:
        """Pack the fields of an `ExitRow`."""
        spec = self._state.spec
        tick_size = spec.tick_sizes[sums.instrument]
        return EXIT_LAYOUT.pack(
            order_key(sums.order),
            sums.instrument,
            sums.reason,
            self._close_time_ns(sums.step),
            sums.lots * spec.lot_sizes[sums.instrument],
            sums.entry_value / abs(sums.lots) * tick_size,
            sums.exit_value / abs(sums.lots) * tick_size,
            sums.profit * self._quantum,
            sums.trades,
            sums.won,
        )


def _empty_sums(causes: Iterable[OpenDecision | ExitSums]) -> dict[str, ExitSums]:
    """Return empty sums by client order id. The orders of one batch share its decoding."""
    reasons: dict[tuple[int, int], list[int]] = {}
    sums = {}
    for cause in causes:
        if isinstance(cause, ExitSums):
            sums[cause.order] = cause
            continue
        batch_key = (cause.committed.entry.index, cause.part)
        if batch_key not in reasons:
            reasons[batch_key] = cause.batch().proposals["reason"].tolist()
        reason = reasons[batch_key][cause.position]
        order = cause.client_order_id
        sums[order] = ExitSums(order, instrument=cause.instrument, reason=reason, step=cause.step)
    return sums
