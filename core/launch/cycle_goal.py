"""How many cycles a swarm must trade until enough cycles are recorded.

A cycle can leave no record, because its leader lost the lead or the gateway, or died before it could report. The swarm
counts it all the same and stops after the requested number, so it is asked for one more.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from core.model.node_status import done
from core.model.records import SwarmSnapshot

QUIET_S = 2.0
"""Every reachable node reports more often than this, so a record that has not arrived by then does not exist."""
AWAY_S = 10.0
"""How long to wait for an unreachable node, which may have led and may return with its records."""


class CycleGoal:
    """Decides from each snapshot how many cycles the swarm must trade in total."""

    def __init__(self, records: int, clock: Callable[[], float] = time.monotonic) -> None:
        self.records = records
        self.cycles = records
        self._clock = clock
        self._had = -1
        self._rests_since = self._all_here_since = 0.0

    def is_met(self, snapshot: SwarmSnapshot) -> bool:
        return len(snapshot.cycles) >= self.records

    def look(self, snapshot: SwarmSnapshot) -> int:
        """Return the number of cycles to trade. It grows when records are permanently missing."""
        now, had = self._clock(), len(snapshot.cycles)
        rests = any(node.node == snapshot.leader and node.activity == done(self.cycles) for node in snapshot.nodes)
        if had != self._had or not rests:
            self._had = had
            self._rests_since = self._all_here_since = now
        elif not all(node.reachable for node in snapshot.nodes):
            self._all_here_since = now
        if had < self.records and (now - self._all_here_since > QUIET_S or now - self._rests_since > AWAY_S):
            self.cycles += self.records - had
        return self.cycles
