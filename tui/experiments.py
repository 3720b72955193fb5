"""The running and finished experiments of one monitor."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from core.analysis.designs import toggle_design
from core.analysis.direction import from_off_to_on
from core.analysis.experiment_log import ExperimentState, from_dict, state_of, with_captions
from core.analysis.interleaved import InterleavedExperiment
from core.analysis.what_if import Projection, batch_of, what_if
from core.model.records import own_switches
from core.model.toggles import OwnSwitch
from tui.view import View

KEPT = 50


@dataclass(slots=True)
class Started:
    """An experiment under way, with what was known when it began.

    `captions` grow by what comes while it runs: a fault that was over before its end is in the result all the same.
    """

    experiment: InterleavedExperiment
    projection: Projection
    captions: tuple[str, ...]
    started_ns: int
    switches: tuple[OwnSwitch, ...] = ()

    def saw(self, captions: tuple[str, ...]) -> None:
        self.captions = with_captions(self.captions, captions)

    def state(self, ended_ns: int = 0) -> ExperimentState:
        return state_of(self.experiment, self.projection, self.captions, self.started_ns, ended_ns, self.switches)


def project(view: View, keys: tuple[str, ...]) -> Projection:
    """The limit by Amdahl's law for `keys`, from the present profile."""
    settings = view.snapshot.settings
    toggles = view.snapshot.toggles
    batch_max, in_flight = _whole(settings.get("batch_max"), 20), _whole(settings.get("orders_in_flight"), 8)
    batch = batch_of(batch_max, view.snapshot)
    return what_if(view.table, toggles, toggle_design(toggles, keys).keys, batch, in_flight)


def _whole(value: object, default: int) -> int:
    return value if isinstance(value, int) else default


class Experiments:
    """At most one runs at a time."""

    def __init__(self, kept: Iterable[Mapping[str, Any]] = ()) -> None:
        """`kept`: those of earlier sittings, as `core.analysis.experiment_log.to_dict` wrote them."""
        self.running: Started | None = None
        self._ended: deque[ExperimentState] = deque(maxlen=KEPT)
        self.take(kept)

    def take(self, kept: Iterable[Mapping[str, Any]]) -> None:
        """Add those of `kept` that ended after the last one that is known."""
        known_ns = self._ended[-1].ended_ns if self._ended else -1
        for values in kept:
            # what another release wrote in another form is left aside, not the whole sitting
            with contextlib.suppress(KeyError, TypeError, ValueError):
                if values["ended_ns"] > known_ns:
                    self._ended.append(from_off_to_on(from_dict(values)))

    def start(self, view: View, keys: tuple[str, ...], now_ns: int) -> Started:
        """Raises ValueError for keys that are no toggles."""
        design = toggle_design(view.snapshot.toggles, keys)
        experiment = InterleavedExperiment(design, seed=view.snapshot.cycles_total)
        own = own_switches(view.snapshot.nodes)
        self.running = Started(experiment, project(view, keys), view.snapshot.captions, now_ns, own)
        return self.running

    def end(self, now_ns: int) -> ExperimentState:
        """What the running one came to, as it was measured; it is kept."""
        assert self.running is not None
        state = self.running.state(now_ns)
        self._ended.append(from_off_to_on(state, self.running.switches))
        self.running = None
        return state

    def states(self) -> tuple[ExperimentState, ...]:
        """Oldest first, the running one last; each told from off to on."""
        if self.running is None:
            return tuple(self._ended)
        return (*self._ended, from_off_to_on(self.running.state(), self.running.switches))
