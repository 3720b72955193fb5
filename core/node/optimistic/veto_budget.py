"""Limits how often a Byzantine leader may reserve exposure for orders that are vetoed after the commit. No I/O.

Leader and followers compute the same level from the log. The leader stops taking single rounds before the level at
which the followers object, so no rate of vetoes can depose an honest leader.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final

from core.model.proposals import Veto
from core.model.state.entries import Applied, DecisionBatch

DRAIN_PER_CYCLE: Final = 0.25
SPENT_LEVEL: Final = 3.0
"""From this level on, the leader takes two rounds."""
OVERDRAWN_LEVEL: Final = 4.0
LEVEL_MAX: Final = 8.0
OVERDRAWN_STEPS: Final = 3
"""Single rounds in this many steps at `OVERDRAWN_LEVEL` are a fault. An honest leader may have one under way."""
STEPS_KEPT: Final = 4_096


class VetoBudget:
    """A leaky bucket of the steps whose orders were reserved in vain.

    A step counts if all its orders were vetoed, or any for a reason other than the trade memory. The nodes' memories
    differ, so some memory vetoes among good orders are normal.
    """

    def __init__(self) -> None:
        self._level = 0.0
        self._cycles = 0
        self._unvetoed: OrderedDict[int, int] = OrderedDict()
        """By step, the number of single-round orders without a veto so far. A step that has counted is removed."""
        self._overdrawn_steps: set[int] = set()

    @property
    def is_spent(self) -> bool:
        return self._level >= SPENT_LEVEL

    def applied(self, entry: Applied, cycles_done: int) -> bool:
        """Count a committed entry. Return whether it shows that the leader ignores the budget."""
        is_ignored = False
        for _, part in entry.parts:
            for decision, veto in part.vetoed:
                self._count_veto(decision.step, veto)
            batch = part.payload
            if not part.accepted or not isinstance(batch, DecisionBatch):
                continue
            if batch.needs_opinions and not batch.opinions:
                is_ignored |= self._count_orders(batch.step, len(part.accepted))
        if cycles_done > self._cycles:  # Skipping steps does not drain the level faster.
            self._cycles = cycles_done
            self._level = max(0.0, self._level - DRAIN_PER_CYCLE)
            if self._level < SPENT_LEVEL:
                self._overdrawn_steps.clear()
        return is_ignored

    def _count_orders(self, step: int, orders: int) -> bool:
        self._unvetoed[step] = self._unvetoed.get(step, 0) + orders
        if len(self._unvetoed) > STEPS_KEPT:
            self._unvetoed.popitem(last=False)
        if self._level < OVERDRAWN_LEVEL:
            return False
        if len(self._overdrawn_steps) < OVERDRAWN_STEPS:
            self._overdrawn_steps.add(step)
        return len(self._overdrawn_steps) == OVERDRAWN_STEPS

    def _count_veto(self, step: int, veto: int) -> None:
        if step not in self._unvetoed:
            return
        self._unvetoed[step] -= 1
        if veto != Veto.MEMORY or not self._unvetoed[step]:
            del self._unvetoed[step]
            self._level = min(LEVEL_MAX, self._level + 1)
