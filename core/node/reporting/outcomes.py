"""Follows what becomes of each position on a live market: a stop that fires or is lost, and an entry that fails.

These are outcomes, so they are read from the decisions and the books, whichever mechanism has caused them.
"""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from core.model.closed_trades import reason_word
from core.model.cuts import Cut, cuts_in
from core.model.node_status import ExitObstacle
from core.model.proposals import ProposalRow, Reason, Veto, unpack_proposals
from core.model.protection import Weakening
from core.model.records import OrderState, PositionRow, StopState, Unheld
from core.model.signals.reasons import why
from core.model.state.due_order import DueOrder
from core.model.state.entries import REPORT_STATES, Applied, DecisionBatch, OpenDecision
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingState
from core.node.followers import LogFollower
from core.node.reporting.open_exits import NOTABLE_S
from core.session.store.takeover import Opening
from net.messages import Committed

FIRED_SHOWN_S: Final = 30.0
"""How long the status lists a firing. A recorder that is still starting must not miss it."""
UNHELD_MS: Final = 60_000
"""A failed entry raises an alert once the bars that it has lost last this long: on long bars, at once."""
EXPECTED_BARS: Final = 3
"""An expected failure, such as one that has its own alert, must also have lasted for this many bars."""
FILLED_PERCENT: Final = 99
"""An entry of which this share has filled is complete."""

_INTENDED_CUTS: Final = frozenset({Cut.BAND, Cut.SHORT_LIMIT, Cut.WITHDRAWN})
"""The first two are routine, and a withdrawal has its own alert."""
_SIZING_CUTS: Final = frozenset({Cut.POSITION_LIMIT, Cut.LEVERAGE, Cut.VALUE_AT_RISK, Cut.LOT_SIZE})
"""These prevent an entry only if they leave no target."""
_ORDER_CUTS: Final = frozenset({Cut.VENUE_RULE, Cut.LIMIT_PRICE})
"""These leave the target as it is. Without a target, they have therefore cut a sale of dust, and no entry."""
_NOT_FILLED: Final = "its orders are not filled"


class _Failures(NamedTuple):
    """The consecutive bars at which an entry was attempted."""

    bars: int
    reason: str
    is_ordered: bool
    """Whether the latest bar's order is open, and may yet be filled."""
    is_expected: bool
    """Whether the latest failure is routine, or has an alert of its own."""
    held_lots: int
    """The position after the latest attempt: dust, or a part of the entry."""
    order: str = ""
    """The client order id of the latest bar's order, once that has ended."""


class _Wait(NamedTuple):
    """A due entry that has made no progress."""

    since_s: float
    lots: int
    is_overdue: bool = False
    """Once set, this stays until the entry ends, so that an entry which fills in parts raises one alert."""


class _Strongest(NamedTuple):
    """The strongest stop that a position has had."""

    side: int
    strength: int


class PositionOutcomes(LogFollower):
    """Adds to each `PositionRow` what only the course of the log shows."""

    def __init__(self, state: SwarmState, opening: Opening) -> None:
        """`state` must not have applied any entry yet."""
        self._state = state
        self._stops = state.tracks.latest.stops
        self._inherited_firings = dict(opening.fired)
        self._not_taken_over = frozenset(opening.lost_stops)
        self._fired: dict[int, tuple[int, float]] = {}
        """By instrument, the reason and the monotonic time of its latest firing."""
        self._strongest = {at: _Strongest(1, strength) for at, strength in opening.former_stops}
        self._failures: dict[int, _Failures] = {}
        self._waits: dict[int, _Wait] = {}
        self._last_orders: dict[int, str] = {}
        """By instrument, the client order id of the latest order that has ended."""
        self._unheld_bars = math.ceil(UNHELD_MS / max(state.spec.step_ms, 1))

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if not self._state.spec.is_live:
            return
        self._follow_firings(applied, recovered)
        for _, part in applied.parts:
            if isinstance(part.payload, DecisionBatch) and part.payload.decides_step and part.vetoes:
                self._follow_decisions(part.payload, part.vetoes)
            for order, code, veto in part.ended:
                self._follow_end(order, REPORT_STATES[code], veto)

    def on_restore(self) -> None:
        self._stops = self._state.tracks.latest.stops
        self._inherited_firings = {}
        tracks = self._state.tracks
        sides = enumerate(tracks.latest.sides)
        self._strongest = {at: _Strongest(side, tracks.former_strength(at)) for at, side in sides if side}
        self._failures = {}

    def recently_fired(self) -> tuple[tuple[str, int], ...]:
        """Return `NodeStatus.fired_stops`."""
        since_s = time.monotonic() - FIRED_SHOWN_S
        symbols = self._state.spec.symbols
        return tuple((symbols[at], reason) for at, (reason, fired_s) in self._fired.items() if fired_s > since_s)

    def added_to(self, rows: tuple[PositionRow, ...], obstacles: Mapping[int, ExitObstacle]) -> tuple[PositionRow, ...]:
        """Return the rows, one per instrument, with their `weakening` and `unheld`.

        `obstacles` has what the latest attempt at each due order has met.
        """
        if not self._state.spec.is_live:
            return rows
        result = list(rows)
        stopped = (at for at, reason in enumerate(self._state.tracks.latest.stops) if reason)
        for at in {*stopped, *self._failures, *self._strongest, *self._not_taken_over}:
            if self._state.is_flat(at):
                result[at] = replace(rows[at], unheld=self._unheld(at))
            elif rows[at].stop is not StopState.TRIGGERED:
                result[at] = replace(rows[at], weakening=self._weakening(at), unheld=self._failed_entry(at))
        # On short bars, each entry is replaced before it is overdue, so its failures are counted in bars.
        entries = [each for each in self._state.due_orders() if each.entry and self._unheld_bars == 1]
        self._waits = {each.instrument: self._continued(each) for each in entries}
        for at, wait in self._waits.items():
            result[at] = replace(result[at], unheld=self._waiting_entry(at, wait, obstacles.get(at)))
        return tuple(result)

    def _continued(self, entry: DueOrder) -> _Wait:
        now_s = time.monotonic()
        wait = self._waits.get(entry.instrument)
        if wait is None or (wait.lots != entry.lots and not wait.is_overdue):
            return _Wait(now_s, entry.lots)
        return wait._replace(is_overdue=now_s - wait.since_s >= NOTABLE_S)

    def _waiting_entry(self, at: int, wait: _Wait, obstacle: ExitObstacle | None) -> Unheld | None:
        if not wait.is_overdue:
            return None
        if at in self._state.generations.in_doubt.values():
            obstacle = ExitObstacle.IN_DOUBT
        obstacle = obstacle or ExitObstacle.UNFILLED
        order = self._last_orders.get(at, "") if obstacle is ExitObstacle.UNFILLED else ""
        return Unheld(obstacle.text, is_overdue=True, order=order, is_partial=not self._state.is_flat(at), is_due=True)

    def _follow_firings(self, applied: Applied, recovered: bool) -> None:
        before = self._stops
        self._stops = self._state.tracks.latest.stops
        fired = self._inherited_firings  # They are news only with the session's first entry.
        self._inherited_firings = {}
        if recovered:
            return
        if self._stops != before:
            signals = self._state.tracks.latest.signals  # Without one, the level has only prevented an entry.
            fired |= {at: reason for at, reason in enumerate(self._stops) if reason and not before[at] and signals[at]}
        fired |= {each.instrument: each.reason for _, part in applied.parts for each in part.firings}
        for at, reason in fired.items():
            if reason != Reason.TAKE_PROFIT:
                self._fired[at] = (reason, time.monotonic())

    def _follow_decisions(self, batch: DecisionBatch, vetoes: tuple[int, ...]) -> None:
        tracks = self._state.tracks.latest
        proposals = unpack_proposals(batch.proposals)
        masks = batch.cuts or (0,) * len(proposals.rows)
        for at, row, mask, veto in zip(proposals.instruments, proposals.rows, masks, vetoes, strict=True):
            if veto == Veto.DUPLICATE or tracks.steps[at] != batch.step:  # The second means that it had no bar.
                continue
            side = tracks.sides[at]
            earlier = self._strongest.pop(at, None)
            if side:
                strength = earlier.strength if earlier is not None and earlier.side == side else 0
                strength = max(strength, self._state.tracks.former_strength(at))
                if strength > tracks.distances[at].strength:
                    self._strongest[at] = _Strongest(side, strength)
                self._failures.pop(at, None)
            else:
                self._follow_entry(at, row, cut_mask=mask, veto=veto)

    def _follow_entry(self, at: int, row: ProposalRow, *, cut_mask: int, veto: int) -> None:
        earlier = self._failures.pop(at, None)
        if row.side and veto:
            obstacle = _veto_reason(veto)
        elif row.side:
            obstacle = _NOT_FILLED if row.target else ""
        else:
            cuts = set(cuts_in(cut_mask))
            if not row.target:
                cuts -= _ORDER_CUTS
            obstacle = _preventing_cut(cuts, has_no_target=not row.target and row.reason >= Reason.OWN)
        if not obstacle and earlier is not None and row.reason == Reason.KEPT_WEIGHT:
            obstacle = earlier.reason  # Only the rebalance itself reports why a weight got no target.
        if obstacle:
            bars = 1 if earlier is None else earlier.bars + 1
            is_ordered = bool(row.side) and not veto
            was_expected = is_ordered and earlier is not None and earlier.is_expected  # until this order has ended
            self._failures[at] = _Failures(
                bars=bars,
                reason=obstacle,
                is_ordered=is_ordered,
                is_expected=was_expected or self._is_expected(veto),
                held_lots=self._state.portfolio.positions.item(at),
            )

    def _follow_end(self, order: OpenDecision, state: OrderState, veto: int) -> None:
        at = order.instrument
        self._last_orders[at] = order.client_order_id
        failures = self._failures.get(at)
        if failures is None or not failures.is_ordered or order.step != self._state.tracks.latest.steps[at]:
            return
        held_lots = self._state.portfolio.positions.item(at)
        if state is OrderState.FILLED or 100 * abs(held_lots) >= FILLED_PERCENT * order.quantity:
            del self._failures[at]
            return
        is_refused = state in (OrderState.DENIED, OrderState.REJECTED) and not veto
        self._failures[at] = _Failures(
            bars=failures.bars,
            reason=_veto_reason(veto) if veto else failures.reason,
            is_ordered=False,
            is_expected=is_refused or self._is_expected(veto),
            order="" if veto else order.client_order_id,
            held_lots=held_lots,
        )

    def _is_expected(self, veto: int) -> bool:
        return veto == Veto.MEMORY or self._state.trading is not TradingState.ACTIVE

    def _unheld(self, at: int) -> Unheld | None:
        if reason := self._state.tracks.latest.stops[at]:
            if not self._state.tracks.latest.signals[at]:
                return Unheld(f"the close is already beyond its {reason_word(reason)}")
            return Unheld(f"its {reason_word(reason)} was reached, and the signal has not changed since")
        return self._failed_entry(at)

    def _failed_entry(self, at: int) -> Unheld | None:
        failures = self._failures.get(at)
        if failures is None:
            return None
        # A fill of the open order, an exit or a transfer may have changed the position since.
        is_current = self._state.portfolio.positions.item(at) == failures.held_lots
        bars = failures.bars - 1 if failures.is_ordered else failures.bars
        if not (bars and is_current):
            return None
        bars_min = max(self._unheld_bars, EXPECTED_BARS) if failures.is_expected else self._unheld_bars
        return Unheld(
            failures.reason, is_overdue=bars >= bars_min, order=failures.order, is_partial=not self._state.is_flat(at)
        )

    def _weakening(self, at: int) -> Weakening | None:
        tracks = self._state.tracks.latest
        strength = tracks.distances[at].strength
        lots = self._state.portfolio.positions.item(at)
        # The tracks have no side yet for a position that the predecessor's last decision opened.
        is_inherited = lots and tracks.sides[at] * lots >= 0 and tracks.entry_step(at, lots) < 0
        if at in self._not_taken_over and is_inherited and not strength:
            return Weakening.NOT_TAKEN_OVER
        if tracks.sides[at] * lots <= 0:
            return None
        strongest = self._strongest.get(at)
        if strongest is None or strength >= strongest.strength:
            return None
        return Weakening.ONLY_AT_CLOSE if strength else Weakening.WITHDRAWN


def _veto_reason(veto: int) -> str:
    return why(Veto(veto)).meaning or f"its orders are denied: {why(Veto(veto)).name}"


def _preventing_cut(cuts: set[int], *, has_no_target: bool) -> str:
    """Return why the planner has ordered nothing for a flat instrument; empty if that is intended."""
    binding = cuts - _INTENDED_CUTS - _SIZING_CUTS
    if not binding and has_no_target:
        binding = cuts & _SIZING_CUTS
    if not binding or (Cut.SHORT_LIMIT in cuts and has_no_target):
        return ""
    known = [cut for cut in Cut if cut in binding]
    return why(known[-1]).meaning if known else "a rule of a later release has cut the order"
