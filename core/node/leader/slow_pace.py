"""Decides when a long pause of the setting `pace` ends: on schedule, or early for an operator's `flatten`."""

from __future__ import annotations

import time
from typing import Final

from core.model.state.machine import SwarmState
from core.model.state.open_orders import has_open_orders
from core.node.leader.pacer import Pacer

SLOW_PACE_S: Final = 1.0
"""The longest time that the setting `pace` may delay an operator's change."""


class SlowPace:
    """Brings steps forward for `flatten`, because a recording has no prices between its steps.

    The next step starts at once. If orders were open then, one more starts when they have ended.
    """

    def __init__(self, state: SwarmState, pacer: Pacer) -> None:
        self._state = state
        self._pacer = pacer
        self._pressed_ns = 0
        """Timestamp of the last change of the trading state that the pace has taken into account."""
        self._flatten_awaits_orders = False
        """Whether `flatten` started a step while orders were open, so that their fills need another step."""

    def must_wait(self) -> bool:
        """Reschedule for any `flatten`, and return whether the next cycle is more than `SLOW_PACE_S` away."""
        if self._pacer.interval_s <= SLOW_PACE_S:
            return False
        if self._pressed_ns != self._state.trading_pressed_ns:
            self._pressed_ns = self._state.trading_pressed_ns
            change = self._state.trading_change
            self._flatten_awaits_orders = False
            if change is not None and change.closing and not self._state.spec.is_live:
                self._start_step_for_flatten()
        elif self._flatten_awaits_orders and not has_open_orders(self._state):
            self._start_step_for_flatten()
        return self._pacer.due_s - time.monotonic() > SLOW_PACE_S

    def _start_step_for_flatten(self) -> None:
        self._flatten_awaits_orders = has_open_orders(self._state)
        self._pacer.due_s = min(self._pacer.due_s, time.monotonic())
