"""Past views for scrubbing: one per second at first, thinned as the history grows, so that memory is bounded."""

from __future__ import annotations

import pickle
import zlib
from bisect import bisect_right
from dataclasses import replace

from core.analysis.experiment_log import ExperimentState
from tui.view import View

KEPT = 480
INTERVAL_NS = 1_000_000_000
ORDERS_KEPT = 60
"""The newest of a view: all that a high window shows of them. 200 would be half of its memory."""


class ViewHistory:
    """Keeps the figures of the whole sitting; the more there are, the further apart the older ones are.

    Views are kept packed, in some 15 kB each: as objects they would be much of the monitor's memory, and few are
    ever looked at. The results of experiments are the same in all of them, and stay beside: to pack 50 takes 30 ms.
    """

    def __init__(self) -> None:
        self._times_ns: list[int] = []
        self._packed: list[tuple[bytes, tuple[ExperimentState, ...]]] = []

    def __len__(self) -> int:
        return len(self._packed)

    def add(self, view: View) -> None:
        """Keep `view`, if a second has passed since the last one: of its cycles the last, of its orders a page."""
        if not view.snapshot.cycles or (self._times_ns and view.now_ns - self._times_ns[-1] < INTERVAL_NS):
            return
        shown = view.snapshot
        snapshot = replace(shown, cycles=shown.cycles[-1:], orders=shown.orders[:ORDERS_KEPT])
        only = "not available for past views"
        # The prices up to then can be asked for again.
        past = replace(
            view,
            snapshot=snapshot,
            trace=None,
            trace_note=only,
            ladder=None,
            ladder_note=only,
            chart=None,
            chart_note="",
            results=(),
        )
        self._times_ns.append(view.now_ns)
        packed = zlib.compress(pickle.dumps(past, pickle.HIGHEST_PROTOCOL), level=1)
        self._packed.append((packed, view.results))
        if len(self._packed) > KEPT:
            # Of the older half the one goes that leaves the smallest gap, so that no part of the sitting is lost.
            times = self._times_ns
            spared = min(range(1, KEPT // 2 + 1), key=lambda at: times[at + 1] - times[at - 1])
            del times[spared], self._packed[spared]

    def at(self, position: int) -> View:
        """0 is the oldest. Raises IndexError outside of what is kept."""
        packed, results = self._packed[position]
        view: View = pickle.loads(zlib.decompress(packed))
        return replace(view, results=results)

    def position_of(self, now_ns: int) -> int:
        """The last view that is not younger than `now_ns`; 0 where all are."""
        return max(0, bisect_right(self._times_ns, now_ns) - 1)
