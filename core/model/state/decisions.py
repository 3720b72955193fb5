"""Applies a step's decisions, exits and withdrawals to the replicated state.

A decision is accepted or denied here and nowhere else: by the vetoes of the signed opinions it carries, by the limits
against the replicated portfolio, and by what was decided before. In single-round execution a decision carries no
opinions; if they veto it, the gateway's report closes it as denied.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import Veto, is_absent, tally, unpack_proposals
from core.model.rule_history import (
    RULES_OF_DOUBTS,
    RULES_OF_DUE_ENTRIES,
    RULES_OF_REMAINDERS,
    RULES_OF_STRATEGY_STATE,
    RULES_OF_TARGET_LIMITS,
)
from core.model.state.agreed_bars import AgreedBars
from core.model.state.doubts import close_stopped, without_open_orders
from core.model.state.due_order import DueOrder, is_entry
from core.model.state.entries import (
    Applied,
    DecisionBatch,
    GatewayBatch,
    OpenDecision,
    Withdrawal,
)
from core.model.state.limits import marked, reduces_only, veto_orders
from core.model.state.order_requests import order_name, request_of
from core.model.state.portfolio import ORDERS_IN_FLIGHT_MAX
from core.model.state.remembered import RememberedValues
from core.model.state.reports import Books, value_deposits, value_deposits_at
from core.model.state.signed_changes import (
    TradingChange,
    TradingState,
)
from core.model.state.stop_reports import fire, keep_closing
from core.model.state.stops import StopOrder
from core.model.state.validity import decisions_are_valid, exits_are_valid
from net.consensus.membership import Membership
from net.messages import Committed, Mode

OPEN_DECISIONS_MAX: Final = ORDERS_IN_FLIGHT_MAX
"""Maximum number of decisions whose orders have not ended; further orders are denied."""
JUDGED_INDICES_MAX: Final = 64
"""Most log entries between a batch and the state that its limit check used. A batch that comes later is denied."""
_DUPLICATE: Final = Veto.DUPLICATE.value


class DecisionBooks(Books, Protocol):
    """The further fields of `core.model.state.machine.SwarmState` that decisions read or change."""

    membership: Membership
    trading_change: TradingChange | None
    live_bars: AgreedBars | None
    decisions_committed: int
    cycles_decided: int
    remembered: RememberedValues

    @property
    def exits_between_bars(self) -> bool: ...

    def is_decided(self, step: int) -> bool: ...

    def due_orders(self) -> list[DueOrder]: ...

    def assess(self, proposals: NDArray[np.void], bars: NDArray[np.void] | None) -> tuple[list[int], list[bool]]: ...


def apply_decisions(
    books: DecisionBooks, committed: Committed, part: int, digest: bytes, batch: DecisionBatch, witnessed: bool
) -> Applied:
    if not decisions_are_valid(batch, books.spec, books.rules, books.membership, signatures=False):
        return Applied(batch, problem="decisions are not well formed")
    denied_by_peers = _denied_by_peers(books, batch)
    vetoes = _vetoes(books, batch, committed.entry.index, denied_by_peers, witnessed)
    if witnessed:
        _replace_exits(books, batch, vetoes, denied_by_peers)
    if witnessed and books.exits_between_bars and books.rules >= RULES_OF_DUE_ENTRIES:
        # A Byzantine voter has judged a single round's batch before its vote.
        is_confirmed = bool(batch.opinions) or committed.certificate.mode is Mode.BFT
        books.due_targets.entries.decided(
            books, batch, vetoes, by_peers=denied_by_peers.tolist(), is_confirmed=is_confirmed
        )
    accepted = _open(books, committed, part, digest, batch, vetoes)
    _take_step(books, batch, vetoes, denied_by_peers)
    if books.generations.in_doubt and books.exits_between_bars and books.rules >= RULES_OF_DOUBTS:
        close_stopped(books)
    decided = len(vetoes) - vetoes.count(_DUPLICATE)
    denied = decided - vetoes.count(0)
    books.decisions_committed += decided
    books.decisions_denied += denied
    return Applied(batch, accepted, denied, tuple(vetoes))


def apply_without_orders(books: DecisionBooks, batch: DecisionBatch, index: int) -> None:
    """Apply the valid decisions of entry `index`, but open no order. A takeover reads the orders from the journal."""
    denied_by_peers = _denied_by_peers(books, batch)
    vetoes = _vetoes(books, batch, index, denied_by_peers, witnessed=True)
    _replace_exits(books, batch, vetoes, denied_by_peers)
    _take_step(books, batch, vetoes, denied_by_peers)


def _denied_by_peers(books: DecisionBooks, batch: DecisionBatch) -> NDArray[np.uint8]:
    return tally(batch.proposals, {s.peer: s.opinions for s in batch.opinions}, len(books.membership.voters))


def _replace_exits(
    books: DecisionBooks, batch: DecisionBatch, vetoes: list[int], denied_by_peers: NDArray[np.uint8]
) -> None:
    if books.exits_between_bars:
        targets = books.tracks.latest.targets
        books.due_targets.decided(
            batch,
            vetoes,
            denied_by_peers.tolist(),
            books.portfolio,
            books.spec.step_ms,
            levels=books.stop_levels,
            fired=books.stops.fired,
            order_lots=books.spec.order_lots,
            halted={at: targets[at] for at, rules in enumerate(books.venue_rules.instruments) if rules.status},
            limits_targets=books.rules >= RULES_OF_TARGET_LIMITS,
        )


def _take_step(
    books: DecisionBooks, batch: DecisionBatch, vetoes: list[int], denied_by_peers: NDArray[np.uint8]
) -> None:
    """Record the step's prices, targets, stops and remembered values, and mark its instruments as decided."""
    rows = batch.proposals
    unpriced = [at for at, mark in enumerate(books.marks.tolist()) if mark <= 1]
    if batch.bars is None:
        books.marks = marked(books.marks, rows)
        if books.shortfalls:
            books.shortfalls.decided(unpack_proposals(rows).rows)
    else:
        _take_bars(books, batch, vetoes, denied_by_peers)
    value_deposits(books, unpriced)
    if batch.last_report is not None:
        _keep_firings(books, batch.last_report, unpack_proposals(rows).instruments, vetoes)
    if batch.remembered is not None and Veto.BAR_DIFFERS.value not in denied_by_peers.tolist():
        for at, veto in zip(unpack_proposals(rows).instruments, vetoes, strict=True):
            if veto != _DUPLICATE:
                books.remembered = books.remembered.decided(batch.step, at, batch.remembered)
    cycle_before = None if books.live_bars is None else int(books.decided_step.min())
    for at, veto in zip(unpack_proposals(rows).instruments, vetoes, strict=True):
        if veto != _DUPLICATE:
            books.decided_step[at] = batch.step
    books.cycles_decided += cycle_before is not None and int(books.decided_step.min()) > cycle_before
    if books.venue_rules.instruments:
        books.venue_rules.decided(rows, books.portfolio, books.marks, books.limits.price_band_bps, batch.deadline_ms)


def _take_bars(
    books: DecisionBooks, batch: DecisionBatch, vetoes: list[int], denied_by_peers: NDArray[np.uint8]
) -> None:
    """Set the mark prices, tracks and agreed bars from the bars of `batch`."""
    assert batch.bars is not None
    instruments = batch.proposals["instrument"]
    # A duplicate, or a bar that the peers dispute, does not set a mark price.
    agreed = (np.array(vetoes) != _DUPLICATE) & (denied_by_peers != Veto.BAR_DIFFERS.value)
    priced = agreed if books.live_bars is None else agreed & ~is_absent(batch.bars)
    books.marks[instruments[priced]] = batch.bars["close"][priced]
    if books.rules >= RULES_OF_STRATEGY_STATE:
        _track(books, batch, priced)
    if books.live_bars is not None:
        books.live_bars.take(batch.bars[agreed])
        # A starting holding without a mark price yet must still count towards equity and limits.
        for at in instruments[agreed & ~priced].tolist():
            books.marks[at] = books.marks.item(at) or round(books.portfolio.average_price(at))


def _keep_firings(books: DecisionBooks, last_report: int, instruments: Sequence[int], vetoes: list[int]) -> None:
    """Repeat the firings that a plan did not know. The gateway denies its orders in those instruments."""
    for firing in books.stops.fired_after(last_report):
        if firing.instrument in instruments and vetoes[instruments.index(firing.instrument)] != _DUPLICATE:
            fire(books, firing)


def _track(books: DecisionBooks, batch: DecisionBatch, is_priced: NDArray[np.bool_]) -> None:
    """Record the targets, extremes and stops of the rows that were decided on an agreed close."""
    assert batch.bars is not None
    rows = batch.proposals[is_priced]
    closes = batch.bars["close"][is_priced].tolist()
    held = books.portfolio.positions.tolist()
    if books.rules >= RULES_OF_REMAINDERS:
        for at in books.tracks.latest.remainders(held, books.marks.tolist(), books.venue_rules.grids):
            held[at] = 0
    books.tracks.decided(rows, closes, held, books.rules)
    if books.shortfalls:
        books.shortfalls.decided(unpack_proposals(rows).rows)
    if not (batch.missed or batch.distances):
        return
    instruments = batch.proposals["instrument"].tolist()
    for row in is_priced.nonzero()[0].tolist():
        if batch.missed:
            books.tracks.widen(instruments[row], *batch.missed[2 * row : 2 * row + 2])
        if batch.distances:
            books.tracks.set_distances(instruments[row], batch.distances[row])


def apply_withdrawal(books: DecisionBooks, withdrawal: Withdrawal, *, mode: Mode, epoch: int, term: int) -> Applied:
    """Reopen a step, and forget its targets, stops and values. Its orders stay open until the gateway denies them.

    `mode`, `epoch` and `term` are those of the withdrawal's entry.
    """
    if mode is Mode.BFT:
        return Applied(withdrawal, problem="a Byzantine decision cannot be withdrawn")
    if (epoch, term) != (withdrawal.epoch, withdrawal.term):
        return Applied(withdrawal, problem="the withdrawal comes from an earlier leader")
    named = set(withdrawal.instruments)
    steps = books.decided_step.tolist()
    instruments = [at for at, step in enumerate(steps) if step == withdrawal.step and at in named]
    if not instruments:
        return Applied(withdrawal, problem="the withdrawn step is not the latest one")
    if books.live_bars is not None and books.is_decided(withdrawal.step):
        books.cycles_decided -= 1
    books.decided_step[instruments] = withdrawal.step - 1
    books.tracks.withdraw(withdrawal.step, instruments)
    books.remembered = books.remembered.withdrawn(withdrawal.step, instruments)
    books.due_targets.withdraw(instruments)
    keep_closing(books, instruments)
    return Applied(withdrawal)


def apply_exits(books: DecisionBooks, committed: Committed, part: int, digest: bytes, batch: GatewayBatch) -> Applied:
    """Open the orders. The gateway, whose books are newer, checks them against the position and the limits."""
    if not exits_are_valid(batch, books.spec, books.generations.keys):
        return Applied(batch, problem="the exits are not well formed, or not signed by a gateway")
    is_recent = 0 < committed.entry.index - batch.judged_index <= JUDGED_INDICES_MAX
    is_current = batch.generation == books.generations.current.number
    cancels_stops = books.trading_change is not None and books.trading_change.cancels_stops
    # A halt can begin between a cancel and the next stop. The gateway signs no other stop order during a halt.
    is_forbidden = cancels_stops if batch.are_stops else books.trading is TradingState.HALTED
    if is_forbidden or not (is_recent and is_current):
        return Applied(batch, problem="the exits were priced before a halt, a change of gateway or many entries")
    accepted = _open(books, committed, part, digest, batch, _repetition_vetoes(books, batch))
    if not batch.are_stops:
        value_deposits_at(books, dict(zip(batch.proposals["instrument"].tolist(), batch.middles, strict=True)))
        books.decisions_committed += len(accepted)
    return Applied(batch, accepted)


def _repetition_vetoes(books: DecisionBooks, batch: GatewayBatch) -> list[int]:
    """Deny each entry that exceeds what is due, or whose earlier order has not ended."""
    rows = unpack_proposals(batch.proposals).rows
    due = without_open_orders(books.due_orders(), books) if any(map(is_entry, rows)) else []
    is_denied = (is_entry(row) and not any(each.covers(row) for each in due) for row in rows)
    return [Veto.STALE_STATE.value if each else 0 for each in is_denied]


def _vetoes(
    books: DecisionBooks, batch: DecisionBatch, index: int, by_peers: NDArray[np.uint8], witnessed: bool
) -> list[int]:
    """Return the first `Veto` that applies to each row of `batch`, which is in log entry `index`."""
    rows = batch.proposals
    reasons: list[Sequence[int]] = [books.assess(rows, batch.bars)[0], batch.limit_vetoes]
    if not 0 < index - batch.judged_index <= JUDGED_INDICES_MAX:
        reasons.append([Veto.STALE_STATE.value] * rows.size)
    reasons.append(by_peers.tobytes())
    if books.trading is TradingState.HALTED:
        reasons.append(veto_orders(rows, Veto.HALTED))
    elif books.trading is TradingState.REDUCING:
        reasons.append(veto_orders(rows, Veto.REDUCING, ~reduces_only(rows, books.portfolio)))
    if not witnessed:
        reasons.append([Veto.EXPOSURE_LIMIT.value] * rows.size)
    if batch.generation != books.generations.current.number:
        reasons.append(veto_orders(rows, Veto.REPLACED_GATEWAY))
    if books.generations.in_doubt:
        is_blocked = np.isin(rows["instrument"], list(books.generations.in_doubt.values()))
        if books.rules >= RULES_OF_DOUBTS:
            is_blocked &= ~reduces_only(rows, books.portfolio)
        reasons.append(veto_orders(rows, Veto.IN_DOUBT, is_blocked))
    last_steps = books.decided_step.tolist()
    vetoes = [_DUPLICATE if last_steps[at] >= batch.step else 0 for at in unpack_proposals(rows).instruments]
    for reason in filter(any, reasons):
        vetoes = [first or later for first, later in zip(vetoes, reason, strict=True)]
    return vetoes


def _open(
    books: DecisionBooks, committed: Committed, part: int, digest: bytes, batch: DecisionBatch, vetoes: list[int]
) -> tuple[OpenDecision, ...]:
    """Reserve exposure for each order without a veto, and add it to `open_decisions`. Return the new decisions.
    Once `OPEN_DECISIONS_MAX` are open, further orders are vetoed by changing `vetoes` in place."""
    proposals = unpack_proposals(batch.proposals)
    opened = []
    sending = (batch.generation, batch.deadline_ms)
    for at, row in compress(enumerate(proposals.rows), proposals.sides):
        if vetoes[at]:
            continue
        if len(books.open_decisions) >= OPEN_DECISIONS_MAX:
            vetoes[at] = Veto.ORDER_RATE.value
            continue
        name = order_name(batch, committed.epoch, committed.entry.index, at, digest)
        terms = (row.instrument, row.side, row.quantity, row.limit_price)
        decision = OpenDecision(name, committed, part, at, row.step, *terms, *sending)
        if batch.places_stops:
            books.stops.orders[name] = StopOrder(request_of(decision), row.reason)
        else:
            books.portfolio.reserve(name, *terms)
        books.open_decisions[name] = decision
        opened.append(decision)
    return tuple(opened)
