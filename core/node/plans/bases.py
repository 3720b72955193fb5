"""Keeps the recent states from which a leader may have planned."""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass
from typing import Final

from core.model.state.entries import Applied
from core.model.state.machine import SwarmState
from core.model.state.recent_exposure import KEPT_INDICES
from core.model.verification import Verification
from core.node.followers import LogFollower
from core.node.prices import Prices
from core.strategy.plan.basis import Basis
from core.strategy.trader import Trader
from net.messages import Committed

CLOCK_ERROR_MS: Final = 2_000
"""How long before a bar's close, by this node's estimate of the exchange's time, the leader may have begun the step."""
LATE_MS: Final = 10_000
"""How long after the next bar's close a step may still be checked. A leader begins only the newest step."""


@dataclass(slots=True)
class _Kept:
    basis: Basis
    superseded_ms: float = math.inf
    """When this node applied the next entry, on the exchange's clock."""


class RecentBases(LogFollower):
    def __init__(self, state: SwarmState, prices: Prices, trader: Trader) -> None:
        self._state = state
        self._prices = prices
        self._trader = trader
        self._kept = deque([_Kept(Basis.of(state))], maxlen=KEPT_INDICES)

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        is_needed = self._trader.verification is Verification.PLANS
        if recovered or not is_needed:
            self._kept.clear()  # After a restart, it is unknown how long ago an entry was superseded.
        elif self._kept:
            self._kept[-1].superseded_ms = self._prices.now_ms()
        if is_needed:
            self._kept.append(_Kept(Basis.of(self._state)))

    def on_restore(self) -> None:
        self._kept.clear()
        self._kept.append(_Kept(Basis.of(self._state)))

    def find(self, step: int, index: int) -> Basis | None:
        """Return the state after entry `index`, or None if it is forgotten or no honest leader plans `step` from it.

        An older state would let a leader overlook a fill, a change of parameters, or its own last order.
        """
        kept = next((each for each in reversed(self._kept) if each.basis.index == index), None)
        if kept is None:
            return None
        basis = kept.basis
        if basis.is_live:
            was_current = kept.superseded_ms >= self._prices.closing_ms(step) - CLOCK_ERROR_MS
            is_due = was_current and self._prices.now_ms() <= self._prices.closing_ms(step + 1) + LATE_MS
        else:
            is_due = step == min(basis.decided_steps) + 1
        decided_steps = self._state.decided_step.tolist()
        steps = zip(basis.decided_steps, decided_steps, strict=True)
        lacks_decision = decided_steps != basis.decided_steps and any(then < now < step for then, now in steps)
        return basis if is_due and not lacks_decision else None
