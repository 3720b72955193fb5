"""Finds the live orders that a leader has decided, but has kept from trading. No I/O.

The plan does not fix a batch's times, its gateway or its check of the limits. Whichever of those a leader falsifies or
delays, the log shows one of two results: a veto that a correct leader would not get, or an order that ran out of time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from core.model.proposals import Veto
from core.model.state.due_targets import LONG_BAR_MS
from core.model.state.entries import Applied, DecisionBatch, OpenDecision
from core.model.state.limits import check, marked
from core.model.state.machine import SwarmState
from core.model.state.open_orders import has_open_orders
from core.node.opinions import Opinions
from core.node.watch.debts import FORGIVEN_PER_CHECK, LATE_CHECKS

AVOIDABLE_VETOES: Final = frozenset(
    {Veto.STALE_STATE, Veto.REPLACED_GATEWAY, Veto.CLOCK_SKEW, Veto.STALE_DATA, Veto.BAR_DIFFERS}
)
"""The vetoes that depend on how an order is proposed, and not on what the strategy wants."""
DEADLINE_MARGIN_MS: Final = 1_000
"""An order that ends this close to its deadline has run out of time. The gateway's clock may be ahead."""
EXCUSE_S: Final = 0.5
"""An order is not the leader's fault if the swarm lost this much time around it for other reasons."""
CHECKS_KEPT: Final = 2_048
"""Covers twice the longest lifetime of an order."""


class WastedOrders:
    """One follower's count of the checks at which the leader had wasted an order. Times are on the exchange's clock."""

    def __init__(self, state: SwarmState, lifetime_ms: int, opinions: Opinions) -> None:
        self._opinions = opinions
        self._state = state
        self._lifetime_ms = lifetime_ms
        self._open: dict[str, int] = {}
        """The commit time of each of this leader's orders that has neither ended, nor traded, nor been in doubt."""
        self._wasted_ms: int | None = None
        """The commit time of the newest order that was found wasted since the previous check."""
        self._has_filled = False
        self._lost: deque[tuple[int, float]] = deque(maxlen=CHECKS_KEPT)
        """For each recent check, the earliest end of the time that any leader would have lost, and its seconds."""
        self._checked_ms = 0
        self._level = 0.0
        self._stretch = 1
        self._replaced: set[int] = set()
        self._verdicts_left = 0

    def replaced(self, leader: int, faults: int) -> None:
        """Start again, because `leader` has lost office in a swarm that tolerates `faults` faulty nodes."""
        if self._level:
            self._replaced.add(leader)
        if len(self._replaced) > faults:  # One of them was honest, so elections do not help.
            self._stretch *= 2
            self._replaced.clear()
        self._open.clear()
        self._wasted_ms = None
        self._level = 0.0
        self._verdicts_left = 0

    def applied(self, entry: Applied, now_ms: int) -> None:
        """Examine an entry that the watched leader proposed."""
        for _, part in entry.parts:
            for committed_ms in self._wasted_in(part, now_ms):
                self._wasted_ms = max(committed_ms, self._wasted_ms or 0)
        for name in self._state.generations.in_doubt:
            self._open.pop(name, None)

    def _wasted_in(self, part: Applied, now_ms: int) -> Iterator[int]:
        """Track the orders of one payload, and yield the commit times of the wasted ones."""
        batch = part.payload
        # No node judges an exit between bars, which is a debt of its own.
        if isinstance(batch, DecisionBatch) and (part.accepted or part.denied) and self._has_judged(batch):
            self._open.update((each.client_order_id, now_ms) for each in part.accepted)
            if part.denied and (_has_avoidable_veto(batch, part) or self._has_false_limits(batch)):
                yield now_ms
        for fill in part.fills:
            self._has_filled |= self._open.pop(fill.client_order_id, None) is not None
        for decision, _, veto in part.ended:
            committed_ms = self._open.pop(decision.client_order_id, None)
            if committed_ms is None or self._has_met_stop(decision):
                continue
            is_out_of_time = not veto and 0 < decision.deadline_ms <= now_ms + DEADLINE_MARGIN_MS
            if is_out_of_time or veto in AVOIDABLE_VETOES:
                yield committed_ms

    def _has_judged(self, batch: DecisionBatch) -> bool:
        """Only batches that this node has judged count. Those with which it catches up would all seem late."""
        return self._opinions.given_on(batch) is not None

    def _has_met_stop(self, decision: OpenDecision) -> bool:
        """Return whether the instrument's stop fired after the order was planned, so that the gateway dropped it."""
        firing = self._state.stops.fired.get(decision.instrument)
        if firing is None:
            return False
        planned_report = decision.batch().last_report
        return planned_report is not None and firing.report > planned_report

    def _has_false_limits(self, batch: DecisionBatch) -> bool:
        """Return whether the leader denied an order that the limits allowed. A voter that lags cannot check that."""
        if not any(batch.limit_vetoes):
            return False
        then = self._state.recent.at(max(batch.judged_index, batch.planned_index or 0))
        if then is None:
            return False
        vetoes = check(batch.proposals, then, marked(then.marks, batch.proposals, batch.bars), then.limits)
        return any(stated and not own for stated, own in zip(batch.limit_vetoes, vetoes.tolist(), strict=True))

    def check(self, now_ms: int, lost_s: float) -> bool:
        """Return whether the leader must be replaced. Any leader would have lost `lost_s` since the previous check."""
        self._lost.append((self._checked_ms + round(1e3 * lost_s), lost_s))
        self._checked_ms = now_ms
        if not has_open_orders(self._state):  # A snapshot or an appointment ends orders without a report.
            self._open.clear()
        self._verdicts_left = max(0, self._verdicts_left - 1)
        if self._wasted_ms is not None and not self._is_excused(self._wasted_ms):
            self._count_waste()
        elif self._has_filled and not self._open:
            self._forgive()
        self._wasted_ms = None
        self._has_filled = False
        return self._verdicts_left > 0

    def _is_excused(self, committed_ms: int) -> bool:
        since_ms = committed_ms - self._lifetime_ms  # The deadline was set before the commit.
        return sum(lost_s for end_ms, lost_s in self._lost if end_ms >= since_ms) >= EXCUSE_S

    def _count_waste(self) -> None:
        self._level += 1
        tolerated = 1 if self._state.spec.step_ms >= LONG_BAR_MS else LATE_CHECKS
        if self._level >= tolerated * self._stretch:
            # The verdict is repeated, so that the leader cannot renew its view between two followers' checks.
            self._verdicts_left = LATE_CHECKS

    def _forgive(self) -> None:
        self._level = max(0.0, self._level - FORGIVEN_PER_CHECK)
        if not self._level:
            self._stretch = 1
            self._replaced.clear()


def _has_avoidable_veto(batch: DecisionBatch, result: Applied) -> bool:
    sides = batch.proposals["side"].tolist()
    return any(side and veto in AVOIDABLE_VETOES for side, veto in zip(sides, result.vetoes, strict=True))
