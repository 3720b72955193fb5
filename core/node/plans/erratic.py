"""Recognises a strategy whose result on this node is a matter of chance. No I/O.

With few possible plans, two followers often agree against the leader by accident, and would replace one leader after
another. The evidence against that is a difference from an honest node, which no faulty node can fake.

While a node is erratic, it is divergent and refuses no plan for its result. A refused leader is no occasion, so a
faulty leader can neither start nor prolong that state.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from core.node.plans.poll import Outcome

OCCASIONS_MIN: Final = 3
WINDOW_STEPS: Final = 50


class ErraticResults:
    def __init__(self) -> None:
        self._occasions: deque[int] = deque(maxlen=OCCASIONS_MIN)
        """The latest steps at which a difference began."""
        self._last_step = -2
        """The latest step with a difference."""

    def note(self, step: int, outcome: Outcome) -> None:
        """Record the outcome of a poll about a plan that was made from this node's prices."""
        if outcome not in (Outcome.OUTVOTED, Outcome.DIVERGENT) or step <= self._last_step:
            return
        # An outdated input is outvoted at every step until it is repaired. That is one occasion.
        if outcome is Outcome.DIVERGENT or step > self._last_step + 1:
            self._occasions.append(step)
        self._last_step = step

    def holds_at(self, step: int) -> bool:
        return len(self._occasions) == OCCASIONS_MIN and step - self._occasions[0] < WINDOW_STEPS
