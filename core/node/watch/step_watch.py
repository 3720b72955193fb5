"""Decides at each check whether the leader owes a step, from this node's own prices, settings and log."""

from __future__ import annotations

from core.node.context import NodeContext
from core.node.failed_calls import FailedCalls
from core.node.live.prices import LivePrices
from core.node.trading_parts import TradingParts
from core.node.watch.obstacles import Obstacles
from core.node.watch.steps import StepDebt, Workload


class StepWatch:
    def __init__(
        self, context: NodeContext, parts: TradingParts, workload: Workload, failed_calls: FailedCalls
    ) -> None:
        self._state = context.state
        self._prices = parts.prices
        self._condition = parts.condition
        self.workload = workload
        self._failed_calls = failed_calls
        self.debt = StepDebt()
        self._decided = -1
        """The newest step at which the log has decided every instrument."""
        self._checked = -1
        """The value of `_decided` at the previous check."""
        self._is_first = True
        """Whether no step was decided since this node started, so that the leader may still be compiling."""

    def start_over(self) -> None:
        """Continue from a state that was recovered or restored."""
        self._decided = int(self._state.decided_step.min())
        self.debt.cancel()

    def follow_log(self) -> None:
        decided = min(self._state.decided_step.tolist())
        if decided > self._decided:
            self._is_first = False
            self.debt.decided(decided)
        self._decided = decided  # A withdrawal takes it back.

    def check(self, grace: int, obstacles: Obstacles, *, awaits_venue: bool) -> bool:
        """Return whether the leader is overdue. If `awaits_venue`, it may be waiting for the end of earlier orders."""
        if obstacles.is_interrupted or self._awaits_condition():
            self.debt.cancel()
            return False
        due = self._prices.due_step() if isinstance(self._prices, LivePrices) else self._state.cycles_done
        if awaits_venue:
            self.debt.allow_skipping()
            due = None
        if obstacles.awaits_fit:
            due = None
        if due is not None:
            allowance_s = self.workload.allowance_s(self._state, due, is_first=self._is_first)
            grace += round(allowance_s + self._failed_calls.allowance_s(due))
            if 1e3 * allowance_s >= self._state.spec.step_ms:
                self.debt.allow_skipping()
        return self.debt.check(due, grace, is_overloaded=obstacles.is_overloaded)

    def _awaits_condition(self) -> bool:
        """Return whether trading may have paused for an injected condition, and if so, ask the gateway about it."""
        has_paused = self._checked == self._decided
        self._checked = self._decided
        if not has_paused or self._condition.is_confirmed:
            return False
        self._condition.request()
        return True
