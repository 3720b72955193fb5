"""Collects the decisions of each kept step from the log, and the fills and ends of their orders. No I/O."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from core.market.events import MarketData
from core.model.proposals import Veto, unpack_proposals
from core.model.records import OrderState
from core.model.signals.stored import Decision, InstrumentDecisions
from core.model.state.entries import REPORT_STATES, Applied, DecisionBatch
from core.model.state.machine import SwarmState
from core.strategy.explain.facts import StepFacts

STEPS_MAX: Final = 64
"""Most steps that wait to be stored. More arrive at once only while a node replays its log."""
EXITS_MAX: Final = 16
"""Most exits that are kept per instrument and step; the oldest is dropped."""


@dataclass(slots=True)
class KeptStep:
    number: int
    instruments: list[InstrumentDecisions]
    facts: StepFacts | None = None
    """This node's plan for the step, until it is stored."""
    is_led_here: bool = False
    """Whether the log has a decision that this node proposed."""
    decided_ns: int = 0
    progress: int = 0
    """See `StoredStep.progress`."""


class KeptSteps:
    """The kept steps that may still change: the latest one, and those with an open order."""

    def __init__(self, node: int, state: SwarmState, data: MarketData, *, keeps_all: bool) -> None:
        """Unless `keeps_all`, only steps given to `keep` are followed."""
        self._node = node
        self._state = state
        self._data = data
        self._keeps_all = keeps_all
        self._planned: KeptStep | None = None
        self._latest: KeptStep | None = None
        """The newest step with a decision, if that step is kept."""
        self._orders: dict[str, tuple[KeptStep, Decision]] = {}
        """The open orders by client order id. The state machine limits their number."""
        self._changed: dict[int, KeptStep] = {}

    @property
    def has_changes(self) -> bool:
        return bool(self._changed)

    def take_changed(self) -> list[KeptStep]:
        changed = list(self._changed.values())
        self._changed.clear()
        return changed

    def keep(self, facts: StepFacts, entries: Sequence[Applied]) -> None:
        """Follow a step that this node has planned. `entries` have been applied since then."""
        step = self._find(facts.plan.step)
        if step is None:
            step = self._new_step(facts.plan.step)
            step.facts = facts
            for at, row in enumerate(step.instruments):  # The state already includes `entries`.
                row.held_lots = facts.books.held_lots[at]
                row.pending_lots = facts.books.expected_lots[at] - row.held_lots
            self._planned = step
            earlier_orders = self._orders  # These have had the reports in `entries` already.
            self._orders = {}
            for applied in entries:
                self.apply(applied)
            self._orders |= earlier_orders
        elif not step.is_led_here:  # A repeated cycle does not replace a plan that is in the log.
            step.facts = facts

    def forget(self) -> None:
        """Stop following all steps, because a snapshot has skipped a part of the log."""
        self._planned = None
        self._latest = None
        self._orders.clear()

    def apply(self, applied: Applied) -> None:
        """Take the decisions and reports of a log entry that the state has applied."""
        for _, part in applied.parts:
            batch = part.payload
            if not isinstance(batch, DecisionBatch):
                if part.firings:
                    self._add_stop_fills(part)
                if self._orders:
                    self._add_reports(part)
            elif batch.decides_step:
                self._add_decisions(batch, part, applied)
            elif not batch.places_stops:
                self._add_exits(batch, part)

    def _find(self, number: int) -> KeptStep | None:
        for step in (self._latest, self._planned):
            if step is not None and step.number == number:
                return step
        return None

    def _new_step(self, number: int) -> KeptStep:
        spec = self._state.spec
        portfolio = self._state.portfolio
        held = portfolio.positions.tolist()
        pending = (portfolio.reserved_buy - portfolio.reserved_sell).tolist()
        return KeptStep(number, list(map(InstrumentDecisions, spec.symbols, spec.lot_sizes, held, pending)))

    def _add_decisions(self, batch: DecisionBatch, part: Applied, entry: Applied) -> None:
        step = self._find(batch.step)
        if step is None and not self._keeps_all:
            self._latest = None  # Later exits follow this step, not the last sample.
            return
        rows = [row for row, veto in enumerate(part.vetoes) if veto != Veto.DUPLICATE]
        if not rows:
            return
        if step is None:
            step = self._new_step(batch.step)
            for order in entry.accepted:  # The state has already reserved these.
                step.instruments[order.instrument].pending_lots -= order.side * order.quantity
        self._latest = step
        step.decided_ns = step.decided_ns or time.time_ns()
        step.is_led_here |= batch.proposer == self._node
        names = {order.position: order.client_order_id for order in part.accepted}
        proposals = unpack_proposals(batch.proposals).rows
        causes = self._causes_of(batch)
        for row in rows:
            proposal = proposals[row]
            decision = Decision(
                proposer=batch.proposer,
                target_lots=proposal.target,
                ordered_lots=proposal.side * proposal.quantity,
                reason=proposal.reason,
                cut_mask=batch.cuts[row] if batch.cuts else 0,
                veto=part.vetoes[row],
                cause=causes[row],
                client_order_id=names.get(row, ""),
            )
            step.instruments[proposal.instrument].decision = decision
            if decision.client_order_id:
                self._orders[decision.client_order_id] = (step, decision)
        self._advance(step, len(rows))

    def _causes_of(self, batch: DecisionBatch) -> list[int]:
        """Return the `Cause` of each row. Only a live market has them in the log."""
        if self._state.spec.is_live and batch.bars is not None:
            return [max(-volume, 0) for volume in batch.bars["volume"].tolist()]
        data = self._data
        is_last_of_lap = (batch.step + 1) % data.layout.steps_per_lap == 0  # This step trades even without a bar.
        if data.causes is None or is_last_of_lap:
            return [0] * batch.proposals.size
        causes: list[int] = data.causes[data.layout.row_of(batch.step), batch.proposals["instrument"]].tolist()
        sides = batch.proposals["side"].tolist()  # An order without a bar closes a delisted position.
        return [0 if side else cause for cause, side in zip(causes, sides, strict=True)]

    def _add_exits(self, batch: DecisionBatch, part: Applied) -> None:
        step = self._latest
        if step is None:
            return
        for order in part.accepted:
            decision = Decision(
                proposer=batch.proposer,
                target_lots=int(batch.proposals["target"][order.position]),
                ordered_lots=order.side * order.quantity,
                reason=int(batch.proposals["reason"][order.position]),
                client_order_id=order.client_order_id,
            )
            exits = step.instruments[order.instrument].exits
            exits.append(decision)
            del exits[:-EXITS_MAX]
            self._orders[order.client_order_id] = (step, decision)
            self._advance(step)

    def _add_stop_fills(self, part: Applied) -> None:
        """Add what each stop order has traded as an exit. Any rest of the position gets an exit of its own."""
        step = self._latest
        if step is None:
            return
        reasons = {firing.order: firing.reason for firing in part.firings}
        for fill in part.fills:
            name = fill.client_order_id
            if name not in reasons:
                continue
            exits = step.instruments[fill.instrument].exits
            if not exits or exits[-1].client_order_id != name:
                decision = Decision(
                    proposer=self._node,  # The state does not keep a stop's proposer, and no exit's is shown.
                    target_lots=0,
                    ordered_lots=0,
                    reason=reasons[name],
                    client_order_id=name,
                    state=OrderState.FILLED,
                )
                exits.append(decision)
                del exits[:-EXITS_MAX]
            exits[-1].ordered_lots += fill.side * fill.quantity
            exits[-1].filled_lots += fill.side * fill.quantity
            self._advance(step)

    def _add_reports(self, part: Applied) -> None:
        for fill in part.fills:
            if fill.client_order_id in self._orders:
                step, decision = self._orders[fill.client_order_id]
                decision.filled_lots += fill.side * fill.quantity
                self._advance(step)
        for order, code, late_veto in part.ended:
            if order.client_order_id in self._orders:
                step, decision = self._orders.pop(order.client_order_id)
                decision.state = REPORT_STATES[code]
                decision.veto = late_veto
                self._advance(step)
        for name in self._state.generations.in_doubt:
            if name in self._orders:
                step, decision = self._orders[name]
                if decision.state is None:
                    decision.state = OrderState.UNKNOWN
                    self._advance(step)

    def _advance(self, step: KeptStep, count: int = 1) -> None:
        step.progress += count
        self._changed[step.number] = step
        if len(self._changed) > STEPS_MAX:
            del self._changed[min(self._changed)]
