"""Repeats a failed call of a user's strategy within its bar, so that a short failure does not cost the bar's decision.

The leader leaves the step undecided, and begins its cycle again after a pause. Its loop sends exits and places stops
meanwhile. A follower repeats its own call once the leader has a result (`StepPlan.follows_failure`). It allows the
leader the time for the repetitions only if its own call has failed too.
"""

from __future__ import annotations

from typing import Final

from core.model.state.due_targets import LONG_BAR_MS
from core.model.state.machine import SwarmState
from core.node.fits.urgency import POSTPONED_SHARE_MAX, triggers_stop
from core.node.live.prices import LivePrices
from core.node.prices import Prices
from core.strategy.trader import Trader

PAUSES_S: Final = (1.0, 2.0, 4.0, 8.0, 16.0)
"""The pause before each repetition. After the last one, the step is decided without signals."""


class CallPostponedError(RuntimeError):
    """The strategy has failed, and its step is to be tried again after `pause_s`."""

    def __init__(self, step: int, pause_s: float) -> None:
        super().__init__(f"the strategy failed at step {step:,}, and is called again in {pause_s:g} s")
        self.pause_s = pause_s


class FailedCalls:
    """Decides how long a step waits for a failing strategy. Every node does so from its own calls, log and prices."""

    def __init__(self, state: SwarmState, prices: Prices, trader: Trader) -> None:
        self._state = state
        self._prices = prices
        self._trader = trader
        self._step = -1
        self._repetitions = 0
        """The number of times that this node has postponed `_step`."""

    def postpone_if_due(self, step: int, call_s: float) -> None:
        """Raise CallPostponedError if the leader's call at `step` has just failed, and should be repeated."""
        if not self._can_wait(step) or not self._trader.computation.said.is_silent:
            return
        if step != self._step:
            self._step = step
            self._repetitions = 0
        if self._repetitions == len(PAUSES_S):
            return
        pause_s = PAUSES_S[self._repetitions]
        left_s = (self._prices.closing_ms(step + 1) - self._prices.now_ms()) / 1e3
        if pause_s + call_s <= POSTPONED_SHARE_MAX * left_s:
            self._repetitions += 1
            raise CallPostponedError(step, pause_s)

    def allowance_s(self, step: int) -> float:
        """Return how long an honest leader may repeat its call at `step`, if its strategy fails like this node's."""
        if not self._can_wait(step):
            return 0.0
        needed_s = sum(PAUSES_S) + len(PAUSES_S) * self._trader.leader_strategy_s
        return min(needed_s, POSTPONED_SHARE_MAX * self._state.spec.step_ms / 1e3)

    def _can_wait(self, step: int) -> bool:
        prices = self._prices
        if not isinstance(prices, LivePrices) or self._trader.failed_step != step:
            return False
        return self._state.spec.step_ms >= LONG_BAR_MS and not triggers_stop(self._state, prices, step)
