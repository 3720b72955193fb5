"""Estimates from recent traced cycles how much of each stage is waiting, and words the wait for a CPU."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from core.model.records import SwarmSnapshot
from core.model.spans import INDEX
from core.model.traced_cycles import USUAL_KEPT, TracedCycle
from core.observe.analysis.slow_cycles import StageTime, record_of, stage_times
from core.observe.analysis.stages import ORDERS
from core.observe.analysis.statistics import is_current
from tui.figures import percent
from tui.view import View
from tui.widgets.panel import Part, Row, first_fitting

WAITING: Final = "░"
SLOW_MIN: Final = 3
"""The sample reaches back to include this many slow cycles, because some stages run only in those."""


def waiting_legend(solid: str) -> str:
    """Return a suffix for a panel's title that explains bars drawn with the character `solid`."""
    return f": {solid} CPU-bound {WAITING} waiting"


def _is_overload_to_blame(view: View) -> bool:
    """Return whether a free CPU would help. It would not if a slow venue takes most of a swarm's cycle."""
    table = view.table
    if not table.tree.is_swarm:
        return True
    return table.rows[INDEX[ORDERS.span]].inclusive_ms <= max(0.5, view.overload_share or 0.0) * table.wall_ms


def overload_line(view: View, width: int) -> Row:
    """Return the sentence on a long wait for a CPU, with a remedy if that wait is to blame; nothing without one."""
    if view.overload_share is None:
        return ()
    wait = f"cycles wait {percent(view.overload_share)} of their time for a CPU"
    if view.is_own_load:
        return (Part(f"The swarm itself fills the cores: {wait}.", "muted"),)
    waited = Part(f"The machine is overloaded: {wait}.", "warning")
    if not _is_overload_to_blame(view):
        return (waited,)
    return first_fitting(width, (waited, Part(" Free a CPU before you tune a stage.", "muted")), (waited,))


def _sample(snapshot: SwarmSnapshot) -> list[tuple[TracedCycle, float]]:
    """Return the recent traces with the present setting, each with the number of cycles that it stands for."""
    cycles = snapshot.cycles
    same = [
        each
        for each in (snapshot.traced or () if cycles else ())
        if is_current(record_of(cycles, each.cycle) or cycles[0], snapshot)
    ]
    usual = [each for each in same if each.verdict is None][-USUAL_KEPT:]
    slow = [each for each in same if each.verdict is not None]
    first = min((each.cycle for each in (*usual, *slow[-SLOW_MIN:])), default=0)
    weighted = [(each, 1.0 + each.skipped) for each in slow if each.cycle >= first]
    others = same[-1].cycle + 1 - first - sum(weight for _, weight in weighted) if usual else 0.0
    return weighted + [(each, max(1.0, others / len(usual))) for each in usual]


class WaitingTracker:
    """Keeps the stages' waiting shares up to date, and analyses each trace only once."""

    def __init__(self, *, is_own_time: bool = False) -> None:
        """With `is_own_time`, a stage's time excludes the stages nested in it."""
        self._is_own_time = is_own_time
        self._times: dict[tuple[int, int], dict[str, StageTime]] = {}
        self._computed_for: object = None
        self._shares: dict[str, float] = {}

    def shares(self, snapshot: SwarmSnapshot) -> dict[str, float]:
        """Return the share of waiting by stage name. Stages without a recent trace are omitted."""
        traced = snapshot.traced or ()
        state = (snapshot.toggles, snapshot.condition, len(traced), traced and traced[-1].started_ns)
        if state != self._computed_for:
            known, self._times, self._computed_for = self._times, {}, state
            whole: dict[str, float] = defaultdict(float)
            waited: dict[str, float] = defaultdict(float)
            for each, weight in _sample(snapshot):
                key = (each.cycle, each.started_ns)
                self._times[key] = known.get(key) or stage_times(each, is_own_time=self._is_own_time)
                for name, time in self._times[key].items():
                    whole[name] += weight * time.whole_ns
                    waited[name] += weight * time.waiting_ns
            self._shares = {name: waited[name] / ns for name, ns in whole.items() if ns}
        return self._shares
