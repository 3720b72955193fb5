"""Remembers for the monitors whether this node's plans have recently differed from the other nodes'."""

from __future__ import annotations

import time
from typing import Final

from core.model.state.machine import SwarmState
from core.model.verification import Verification
from core.node.plans.erratic import ErraticResults
from core.strategy.trader import Trader

SHOWN_S: Final = 30.0
"""A difference is shown for this long, and until a later step is decided, so that an alert does not flicker."""


class Standing:
    def __init__(self, state: SwarmState, trader: Trader, erratic: ErraticResults) -> None:
        self._erratic = erratic
        self._state = state
        self._trader = trader
        self._latest: dict[Verification, tuple[int, float]] = {}
        """The step and the monotonic time of the latest difference of each kind."""

    def note(self, difference: Verification, step: int) -> None:
        self._latest[difference] = (step, time.monotonic())

    @property
    def verification(self) -> Verification | None:
        """How this node checks the leader's orders; None while its strategy, which decides that, is not loaded."""
        if not self._trader.is_loaded:
            return None
        if self._erratic.holds_at(self._trader.step):
            return Verification.DIVERGENT
        for difference in (Verification.DIVERGENT, Verification.OUTVOTED):
            if difference in self._latest:
                step, noted_s = self._latest[difference]
                if time.monotonic() < noted_s + SHOWN_S or not self._state.is_decided(step + 1):
                    return difference
        return self._trader.verification
