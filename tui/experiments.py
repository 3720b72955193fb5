"""The running and finished experiments of one monitor."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from math import nan
from typing import Any

from core.model.loop import function_of
from core.model.text.plain_text import age
from core.model.toggles import OwnSwitch, Toggles
from core.observe.analysis.designs import Design, chosen_design, pair_design, toggle_design
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState, from_dict, state_of, with_captions
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.rhythm import plan_for, settling_plan, shortest_s, swarm_plan
from core.observe.analysis.statistics import under
from core.observe.analysis.tries import limit_without
from core.observe.analysis.what_if import Projection, what_if
from tui.view import View

KEPT = 50


@dataclass(slots=True)
class Started:
    """A running experiment, with the speed-up that was predicted when it started.

    `captions` collects all conditions seen during the run, so the result also names a fault that has since ended.
    """

    experiment: InterleavedExperiment
    projection: Projection
    captions: tuple[str, ...]
    started_ns: int
    switches: tuple[OwnSwitch, ...] = ()
    is_stopped_by_hand: bool = False

    def saw(self, captions: tuple[str, ...]) -> None:
        self.captions = with_captions(self.captions, captions)

    def state(self, ended_ns: int = 0) -> ExperimentState:
        return state_of(self.experiment, self.projection, self.captions, self.started_ns, ended_ns, self.switches)


def project(view: View, keys: tuple[str, ...]) -> Projection:
    """Return an upper bound on the speed-up from the toggles in `keys`, from the latest cycles."""
    if (program := view.snapshot.program) is not None:
        old = {
            each.key: each.old
            for each in program.tries
            if each.key in keys and not view.snapshot.toggles.is_on(each.key)
        }
        return limit_without(view.table, [old.get(key, "") for key in keys])
    toggles = view.snapshot.toggles
    cycles = under(view.snapshot.cycles, toggles, view.table.cycles)
    return what_if(cycles, view.snapshot.settings, toggle_design(toggles, keys).keys)


def is_projected(design: Design, current: Toggles, keys: tuple[str, ...]) -> bool:
    """Return whether `project` applies to `design`: it assumes one press of each key."""
    return design.cells == toggle_design(current, keys).cells


def plan_words(view: View, keys: tuple[str, ...]) -> str:
    """Describe the experiment that `keys` would start on a program: its blocks, its duration and its effect."""
    cycles = view.snapshot.cycles
    plan = plan_for(cycles)
    least_s = shortest_s(plan, len(toggle_design(view.snapshot.toggles, keys).cells), cycles)
    blocks = f"blocks of {plan.block_cycles:,} cycle{'s' * (plan.block_cycles != 1)}"
    return f"{blocks}, alternating, for at least {age(max(1.0, least_s))}\nthe program acts on both settings' results"


class Experiments:
    """The finished experiments of a session, and at most one running experiment."""

    def __init__(self, kept: Iterable[Mapping[str, Any]] = ()) -> None:
        """`kept` are the session's stored experiments, in the format of
        `core.observe.analysis.experiment_log.to_dict`."""
        self.running: Started | None = None
        self._ended: deque[ExperimentState] = deque(maxlen=KEPT)
        self.take(kept)

    def take(self, kept: Iterable[Mapping[str, Any]]) -> None:
        """Add the stored experiments in `kept` that ended after the newest known one."""
        known_ns = self._ended[-1].ended_ns if self._ended else -1
        for values in kept:
            # Skip an entry in another release's format, but keep the other entries.
            with contextlib.suppress(KeyError, TypeError, ValueError):
                if values["ended_ns"] > known_ns:
                    self._ended.append(from_off_to_on(from_dict(values)))

    def start(
        self, view: View, keys: tuple[str, ...], now_ns: int, sides: Mapping[str, tuple[Toggles, Toggles]] | None = None
    ) -> Started:
        """Create an experiment on `keys`, with the values in `sides` if given, and make it the running one."""
        design = chosen_design(view.snapshot.toggles, keys, sides or {})
        projection = Projection(nan, "")
        if is_projected(design, view.snapshot.toggles, keys):
            projection = project(view, keys)
        cycles = view.snapshot.cycles
        plan = swarm_plan(cycles) if view.snapshot.loop.is_swarm else plan_for(cycles)
        return self._start(view, design, plan, projection=projection, now_ns=now_ns)

    def start_settling(self, view: View, before: Toggles, now_ns: int, *, after: Toggles) -> Started:
        """Create and start a short experiment that compares `before` with `after`."""
        design = replace(pair_design(before, after), original=view.snapshot.toggles)
        plan = settling_plan(view.snapshot.cycles, design.cells)
        return self._start(view, design, plan, projection=Projection(nan, ""), now_ns=now_ns)

    def _start(self, view: View, design: Design, plan: Plan, *, projection: Projection, now_ns: int) -> Started:
        experiment = InterleavedExperiment(design, plan, seed=view.snapshot.cycles_total)
        own = tuple(replace(each, name=function_of(each.name)) for each in view.snapshot.loop.switches)
        self.running = Started(experiment, projection, view.snapshot.captions, now_ns, own)
        return self.running

    def end(self, now_ns: int) -> ExperimentState:
        """Record the running experiment as finished, and return its final state. Unlike in `states`, the result keeps
        its two settings in the order in which they were measured."""
        assert self.running is not None
        state = self.running.state(now_ns)
        self._ended.append(from_off_to_on(state, self.running.switches))
        self.running = None
        return state

    def states(self) -> tuple[ExperimentState, ...]:
        """Return all experiments, oldest first, including the running one. An experiment that turned a toggle off is
        reversed, so that its result reads as the effect of turning the toggle on."""
        if self.running is None:
            return tuple(self._ended)
        return (*self._ended, from_off_to_on(self.running.state(), self.running.switches))
