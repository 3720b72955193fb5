"""Keeps stop orders within half of the account's order limits, so that they never crowd out a sale. No I/O."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from core.market.live.request_budget import Limit

SHARE: Final = 0.5
MOVES_SHARE: Final = 0.25
"""Stops that only move may use less, which leaves room for a position that has none."""


class OrderBudget:
    """Counts placements in sliding windows, which is never laxer than the venue's fixed ones."""

    def __init__(self) -> None:
        self._placed_s: list[float] = []

    def spend(self, now_s: float) -> None:
        self._placed_s.append(now_s)

    def room(self, limits: Sequence[Limit], share: float, now_s: float) -> float:
        """Return how many more orders fit into `share` of every limit; infinite without limits."""
        longest_s = max((limit.length_ms for limit in limits), default=0) / 1e3
        del self._placed_s[: bisect_right(self._placed_s, now_s - longest_s)]
        room = math.inf
        for limit in limits:
            used = len(self._placed_s) - bisect_right(self._placed_s, now_s - limit.length_ms / 1e3)
            room = min(room, max(1, int(share * limit.most)) - used)
        return room
