"""Why a leader resigns, and how. Every resignation goes through `Resigner.resign`, and has one of seven reasons.

`core.node.leader.resignation_policy` finds four of them:

1. The leader cannot reach the gateway, but f + 1 other voters can.
2. Cycle after cycle, the other nodes veto all its orders for a reason that another leader may not share, such as its
   clock.
3. A strategy did not load or failed at its latest step, and f + 1 other voters have fewer such strategies.
4. In Raft or auto mode, it has not decided a step in time, as measured by `core.node.watch`.

`core.node.plans.leading` finds two when the other nodes refuse a cycle:

5. In Raft or auto mode, f + 1 other voters agree on another plan.
6. In Byzantine mode, its plans are not compared, and nodes whose strategy did not start deny it a quorum.

`core.node.fits.coordinator` finds the last:

7. A quorum of followers has the model, but its own fit has failed or lags far behind. A strategy that is still
   starting counts as a running fit.

In Byzantine mode the followers also replace a leader that does not resign (`core.node.watch`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from core.model.records import Severity
from core.node.agreement import Agreement
from core.node.events import EventLog


class Resigner:
    """Gives up this node's leadership. A resignation can fail, so callers repeat it while their reason lasts."""

    def __init__(self, agreement: Agreement, events: EventLog) -> None:
        self._agreement = agreement
        self._events = events
        self._attempts = 0

    def resign(self, successors: Sequence[int], reason: str) -> None:
        """Log `reason`, and transfer the leadership to one of `successors`; each attempt picks the next.

        A Byzantine epoch ignores `successors`, because there the view determines the leader.
        """
        successor = successors[self._attempts % len(successors)]
        self._attempts += 1
        self._events.add(Severity.WARNING, f"resigning as leader: {reason}")
        # These errors mean that a transfer of leadership or a change of epoch is already in progress.
        with contextlib.suppress(RuntimeError, ValueError):
            self._agreement.shell.resign(successor)
