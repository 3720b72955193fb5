"""Chooses the timestamp of a change that an operator signs: later than every change the swarm has applied.

The swarm applies a signed change only if its timestamp is newer than the previous one, which prevents replay. Using
only the local clock would lock an operator out if that clock were set back, or if another operator's ran fast. So the
nodes and the gateway report the last timestamps they applied, and their current time. A lying node cannot push
timestamps ahead: a timestamp counts only if f + 1 nodes report it or a later one.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import Final

from core.model.messages import NodeReport
from net.consensus.membership import weak_quorum

VOTERS_MIN: Final = 4
"""Minimum size of a Byzantine swarm. A smaller reported size is ignored: the first node to report may be lying."""


class SwarmDates:
    """Chooses timestamps for an operator's signed changes, each later than any that the swarm has applied."""

    def __init__(
        self, clock: Callable[[], float] = time.monotonic, wall_clock_ns: Callable[[], int] = time.time_ns
    ) -> None:
        self._clock = clock
        self._wall_clock_ns = wall_clock_ns
        self._told: dict[int, tuple[NodeReport, float]] = {}
        self.gateway_ns = 0
        """Timestamp of the last trading state change that a gateway applied. It may not be in the log yet."""
        self._last_ns = 0

    def hear(self, node: int, report: NodeReport) -> None:
        """Store a node's report. `node` is the authenticated sender, since the id inside the report could be false."""
        self._told[node] = report, self._clock()

    def are_known(self) -> bool:
        """Return whether at least f + 1 nodes have reported their timestamps."""
        return len(self._told) >= self._quorum()

    def for_change(self, signer: int) -> int:
        """Return the timestamp for a signed change. Operators who sign at the same moment get different ones."""
        return self._after(
            max(self._vouched(report.signed_ns for report, _ in self._told.values()), self.gateway_ns), signer
        )

    def for_claim(self, signer: int) -> int:
        """Return the timestamp for a claim to control."""
        return self._after(self._vouched(report.claimed_ns for report, _ in self._told.values()), signer)

    def _after(self, latest_ns: int, signer: int) -> int:
        self._last_ns = max(self._now_ns(), latest_ns + 1 + signer, self._last_ns + 1)
        return self._last_ns

    def _now_ns(self) -> int:
        """Return the median time of the nodes' clocks, or the local time until enough nodes have reported."""
        now = self._clock()
        times = sorted(r.told_ns + int((now - heard) * 1e9) for r, heard in self._told.values() if r.told_ns)
        return times[(len(times) - 1) // 2] if times and self.are_known() else self._wall_clock_ns()

    def _vouched(self, dates: Iterable[int]) -> int:
        """Return the latest timestamp that at least f + 1 nodes have reached; 0 if fewer nodes have reported.

        One of those nodes is honest, so lying nodes cannot push the result ahead.
        """
        latest_first = sorted(dates, reverse=True)
        quorum = self._quorum()
        return latest_first[quorum - 1] if len(latest_first) >= quorum else 0

    def _quorum(self) -> int:
        """Return f + 1 for the median of the reported voter counts, because nodes may lie."""
        replicas = (report.status.replica for report, _ in self._told.values())
        voters = sorted(len(each.voters) for each in replicas if each is not None)
        middle = voters[len(voters) // 2] if voters else 0
        return weak_quorum(max(middle, VOTERS_MIN))
