"""The part of a bar's target that opens or enlarges a position (`core.model.state.due_targets`).

An exit is repeated at any price until it is filled. An entry is repeated only near the close that decided it, only
while trading is unrestricted, and only until the next decision.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.market.spec import MarketSpec
from core.model.orders.rules import OrderGrid
from core.model.proposals import PRICE_VETOES, ProposalRow, Veto, tally, unpack_proposals
from core.model.state.due_order import DueOrder, EntryTerms
from core.model.state.entries import Applied, DecisionBatch, LateOpinions
from core.model.state.limits import Limits, MarkedArrays, assess_rows, band_ticks
from core.model.state.portfolio import Portfolio
from core.model.state.position_tracks import PositionTracks
from core.model.state.shortfalls import Shortfalls
from core.model.state.signed_changes import TradingState
from core.model.state.venue_rules import VenueRules
from core.model.stops import Levels, levels_of
from net.consensus.membership import byzantine_quorum
from net.messages import Mode

REMAINDER_PERCENT: Final = 1
"""A smaller share of the target is left alone, so that no top-up replaces a stop order for a few coins."""
_PASSING_VETOES: Final = frozenset({Veto.NONE, Veto.CLOCK_SKEW, Veto.STALE_STATE, Veto.REPLACED_GATEWAY, Veto.IN_DOUBT})
"""These deny an order for its timing, and say nothing against the target."""


class EntryBooks(Protocol):
    """The fields of `core.model.state.machine.SwarmState` that the due entries read."""

    spec: MarketSpec
    limits: Limits
    trading: TradingState
    portfolio: Portfolio
    marks: NDArray[np.int64]
    decided_step: NDArray[np.int64]
    last_report: int
    tracks: PositionTracks
    shortfalls: Shortfalls
    venue_rules: VenueRules

    def stop_levels(self, at: int) -> Levels | None: ...


class _Entry(NamedTuple):
    side: int
    lots: int
    """What is left to trade, including open orders and the exit of a position that is reversed."""
    reason: int
    step: int
    target_lots: int
    close_ticks: int
    last_report: int
    is_confirmed: bool
    """False while the log has neither the opinions on a decision that a leader has committed alone, nor a fill."""


class DueEntries:
    """Remembers each instrument's entry until it is reached, replaced or ended."""

    def __init__(self, rows: Iterable[Any] = ()) -> None:
        """`rows` is a result of `to_rows`. Raises TypeError or ValueError for other values."""
        self._entries = {at: _Entry(*fields) for at, *fields in rows}

    def __bool__(self) -> bool:
        return bool(self._entries)

    def to_rows(self) -> list[tuple[int, ...]]:
        """Return plain values for the state hash and for snapshots."""
        return [(at, *entry) for at, entry in sorted(self._entries.items())]

    def decided(
        self,
        books: EntryBooks,
        batch: DecisionBatch,
        vetoes: Sequence[int],
        *,
        by_peers: Sequence[int],
        is_confirmed: bool,
    ) -> None:
        """Replace the entries of a cycle's instruments. Call this before the batch changes the books.

        `vetoes` holds only the first `Veto` of each row, which can hide the peers' veto in `by_peers`.
        """
        if batch.bars is None or batch.own_limits is None or books.trading is not TradingState.ACTIVE:
            return
        rows = unpack_proposals(batch.proposals).rows
        for row, close, veto, peer_veto in zip(rows, batch.bars["close"].tolist(), vetoes, by_peers, strict=True):
            if veto == Veto.DUPLICATE:
                continue
            at = row.instrument
            earlier = self._entries.pop(at, None)
            if not {veto, peer_veto} <= _PASSING_VETOES or at in batch.own_limits:
                continue
            if not close:  # Without a bar, as during a halt, nothing has replaced the target.
                if earlier is not None:
                    self._entries[at] = earlier._replace(step=batch.step)
                continue
            side = 1 if row.target > 0 else -1
            lots = _agreed_lots(books, row, close_ticks=close, continues=earlier is not None and earlier.side == side)
            target_lots = books.portfolio.positions.item(at) + side * lots
            if lots <= 0 or side * target_lots <= 0:
                continue
            entry = _Entry(
                side=side,
                lots=lots,
                reason=row.reason,
                step=batch.step,
                target_lots=target_lots,
                close_ticks=close,
                last_report=books.last_report,
                is_confirmed=is_confirmed,
            )
            if _is_worth_an_order(books, at, entry, lots):
                self._entries[at] = entry

    def confirm(self, late: LateOpinions, voters: int) -> None:
        """Confirm or end the entries of a single round, now that the log has its opinions."""
        by_peer = {each.peer: each.opinions for each in late.opinions}
        if not self._entries or not by_peer or len(by_peer) + 1 < byzantine_quorum(voters):
            return
        rows = late.opinions[0].opinions
        silent = voters - 1 - len(by_peer) if late.is_recalled else 0
        vetoes = tally(rows, by_peer, voters, silent).tolist()
        for at, step, veto in zip(rows["instrument"].tolist(), rows["step"].tolist(), vetoes, strict=True):
            entry = self._entries.get(at)
            if entry is None or entry.step != step or entry.is_confirmed:
                continue
            if not veto:
                self._entries[at] = entry._replace(is_confirmed=True)
            elif not late.is_recalled:  # A node that has restarted vetoes whatever it is asked to recall.
                del self._entries[at]

    def unconfirmed(self) -> dict[int, int]:
        """Return the step of each entry that awaits its opinions, by instrument."""
        return {at: entry.step for at, entry in self._entries.items() if not entry.is_confirmed}

    def booked(self, reports: Applied, portfolio: Portfolio) -> None:
        """Shrink the entries after execution reports were booked. A sale by hand or a withdrawal ends one."""
        for transfer in reports.transfers:
            entry = self._entries.get(transfer.instrument)
            if entry is None or entry.side == transfer.side:
                continue
            if not is_remainder(transfer.quantity, entry.target_lots):  # A commission may be booked as a transfer.
                self.end([transfer.instrument])
        for decision, veto in reports.vetoed:
            # Byzantine votes have already confirmed the prices, and such a veto may only mean that a node restarted.
            is_overruled = veto in PRICE_VETOES and decision.committed.certificate.mode is Mode.BFT
            if veto not in _PASSING_VETOES and not is_overruled:
                self.end([decision.instrument])
        for fill in reports.fills:
            entry = self._entries.get(fill.instrument)
            if entry is not None and entry.side == fill.side:
                # The gateway has seen the opinions on an order that it sent. A reversal's exit needs none.
                has_entered = fill.step == entry.step and entry.side * portfolio.positions.item(fill.instrument) > 0
                is_confirmed = entry.is_confirmed or has_entered
                self._entries[fill.instrument] = entry._replace(
                    lots=entry.lots - fill.quantity, is_confirmed=is_confirmed
                )
        for at, entry in self._entries.items():
            position = portfolio.positions.item(at)
            lots = min(entry.lots, entry.side * (entry.target_lots - position))
            self._entries[at] = entry._replace(lots=lots, target_lots=position + entry.side * lots)

    def end(self, instruments: Iterable[int]) -> None:
        for at in instruments:
            self._entries.pop(at, None)

    def settle(self, books: EntryBooks, *, has_due_exits: bool) -> None:
        """End the entries that are reached, or that a restriction, a limit or the cash rules out.

        Due exits, open orders and the rest of the step may still free cash or exposure.
        """
        if books.trading is not TradingState.ACTIVE:
            self._entries.clear()
        is_busy = has_due_exits or books.portfolio.reserved_sell.any() or books.portfolio.reserved_buy.any()
        for at, entry in list(self._entries.items()):
            is_final = not is_busy and books.decided_step.min() >= entry.step
            if not _is_worth_an_order(books, at, entry, entry.lots) or (is_final and _is_ruled_out(books, at, entry)):
                del self._entries[at]

    def due(self, books: EntryBooks) -> list[DueOrder]:
        found = []
        for at, entry in self._entries.items():
            if entry.is_confirmed and entry.step == books.decided_step.item(at):
                found.append(DueOrder(at, entry.side, entry.lots, entry.reason, _terms(books, at, entry)))
        return found


def is_remainder(lots: int, target_lots: int) -> bool:
    """Return whether `lots` are too small a share of a signed target to be worth an order."""
    return 100 * lots < REMAINDER_PERCENT * abs(target_lots)


def _agreed_lots(books: EntryBooks, row: ProposalRow, *, close_ticks: int, continues: bool) -> int:
    """Return the lots that a decision trades towards its target, with those of the open orders that it counts on.

    `continues` means that the previous step's entry on that side is unfinished.
    """
    if not row.target or row.side * row.target < 0:
        return 0
    at = row.instrument
    along: int = books.portfolio.reserved_buy.item(at)
    against: int = books.portfolio.reserved_sell.item(at)
    if row.target < 0:
        along, against = against, along
    if against:  # The quantity depends on an order that may still fail.
        return 0
    if row.side or (continues and along):
        return row.quantity + along
    # A halted instrument gets no order, but the halt may end long before the next close.
    is_new = books.tracks.latest.targets[at] * row.target <= 0
    if not (is_new and grid_at(books, at).is_stopped) or at in books.shortfalls.drained:
        return 0
    opening_lots = min(abs(row.target), books.limits.order_notional_max // close_ticks)
    held_lots: int = books.portfolio.positions.item(at)
    return opening_lots - (held_lots if row.target > 0 else -held_lots)


def grid_at(books: EntryBooks, at: int) -> OrderGrid:
    grids = books.venue_rules.grids
    return grids[at] if grids else OrderGrid(books.spec.order_lots[at])


def _is_worth_an_order(books: EntryBooks, at: int, entry: _Entry, lots: int) -> bool:
    grid = grid_at(books, at)
    lots -= lots % grid.order_lots
    return not is_remainder(lots, entry.target_lots) and grid.reaches_minimums(lots, entry.close_ticks)


def _is_ruled_out(books: EntryBooks, at: int, entry: _Entry) -> bool:
    """Return whether the cash or a limit forbids the rest. It must not be bought hours later, after a stop's sale."""
    if entry.side > 0 and not books.limits.short_max_bps:
        affordable_lots = max(books.portfolio.cash, 0) // entry.close_ticks
        if not _is_worth_an_order(books, at, entry, affordable_lots):
            return True
    mark = books.marks.item(at)
    row = ProposalRow(entry.step, entry.lots, mark, entry.target_lots, 1.0, at, entry.side, entry.reason)
    vetoes, _ = assess_rows([row], MarkedArrays(books.portfolio, books.marks), books.limits)
    return bool(vetoes[0])


def _terms(books: EntryBooks, at: int, entry: _Entry) -> EntryTerms:
    """Return the prices at which an entry may be repeated. Beyond its stop or target, it would be closed at once."""
    side = entry.side
    close = entry.close_ticks
    levels = books.stop_levels(at)
    if levels is None or levels.side != side:
        levels = levels_of(side, close, close, books.tracks.latest.distances[at])
    reach_ticks = band_ticks(close, books.limits.price_band_bps)
    if levels.take_profit_ticks:
        reach_ticks = min(reach_ticks, side * (levels.take_profit_ticks - close) - 1)
    return EntryTerms(
        step=entry.step,
        target_lots=entry.target_lots,
        worst_ticks=close + side * reach_ticks,
        stop_ticks=levels.stop_ticks or 0,
        last_report=entry.last_report,
    )
