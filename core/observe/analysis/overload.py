"""Processor time and run-queue wait in an experiment, and whether an overloaded machine makes its result unreliable.

Interleaving cancels load that drifts, but not load that affects the settings differently. On a busy machine a short
cycle often fits into one time slice while a longer one is preempted, so wall time exaggerates their ratio.

A swarm with more processes than cores also waits for itself. That wait is part of what the experiment measures, so it
is reported, but only a wait that other programs may have caused makes the result unreliable.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import log
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.records import CycleRecord
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.designs import Design
from core.observe.analysis.experiments.estimator import Estimator


@dataclass(frozen=True, slots=True)
class LoadLimits:
    """The load beyond which a result is not trusted."""

    waiting_share_max: float
    """Largest trusted share of run-queue wait under any setting. One competing busy process per core causes 0.5."""
    distortion_max: float
    """Largest trusted factor by which subtracting the run-queue wait changes the speed ratio. Applies only if the
    corrected ratio lies outside the measured interval."""


PROGRAM_LIMITS: Final = LoadLimits(0.35, 1.15)
SWARM_LIMITS: Final = LoadLimits(0.45, 1.35)
"""On two otherwise idle cores, the swarm's own processes make the leader wait for up to a third of its time."""
OTHER_SHARE_MAX: Final = 0.1
"""Largest share of the cores that other programs, such as the terminal, may use on a machine that counts as idle."""
OVERLOAD_CAPTION: Final = CaptionKind.OVERLOAD.value
"""The start of the caption that marks a result as unreliable."""
_LEAST_MS: Final = 1e-6
"""Keeps logarithms finite where a coarse clock reports 0."""


@dataclass(frozen=True, slots=True)
class OtherLoad:
    """The CPU use of everything but the measured swarm or program and its monitor."""

    used_cores: float
    cores: int
    """The number of cores that the measured loop may use."""

    @property
    def is_negligible(self) -> bool:
        return self.used_cores <= OTHER_SHARE_MAX * self.cores


@dataclass(frozen=True, slots=True)
class ProcessorUse:
    """How the cycles of an experiment used the processor. Each tuple has one value per setting."""

    cpu_ms: tuple[float, ...]
    """Processor time per cycle, estimated like the wall time. Empty if it was not measured."""
    cpu_ratio: PairedRatio | None
    """Processor time of the first setting divided by that of the second; None for a factorial design or no data."""
    waiting_share: tuple[float, ...]
    """Share of wall time spent in the run queue; empty if the system does not report it."""
    is_overloaded: bool | None
    """None if the run-queue wait is unknown."""
    other_cores: float | None = None
    """The mean number of cores that other programs used; None if it was not measured."""
    competes_with_itself: bool = False
    """True if the wait exceeded its limits although other programs were nearly idle."""

    @property
    def warning(self) -> str:
        """Return why the result is not to be trusted, or an empty string."""
        if not self.is_overloaded:
            return ""
        if self.other_cores is None:
            return f"{OVERLOAD_CAPTION} ({self._waited}; if other programs caused that, repeat it with less load)"
        cause = f"other programs used {self.other_cores:.1f} cores"
        return f"{OVERLOAD_CAPTION} ({self._waited}, and {cause}; do not trust this result, repeat it with less load)"

    def own_load_note(self, noun: str) -> str:
        """Return a sentence on the wait that the `swarm` or `program` caused itself; empty if it was small."""
        if not self.competes_with_itself:
            return ""
        return f"The {noun} itself fills the cores ({self._waited}), so more cores may give another result."

    @property
    def _waited(self) -> str:
        return f"cycles waited {100 * max(self.waiting_share):.0f} % of their time for a CPU"


class ProcessorLog:
    """Collects processor time and run-queue wait, replicate by replicate."""

    def __init__(self, design: Design, by_means: bool = False) -> None:
        self._by_means = by_means
        self._design = design
        self._limits = SWARM_LIMITS
        self._log_ms: list[NDArray[np.float64]] = []
        """Per replicate, a row per setting: the logs of processor time, and of wall time minus run-queue wait."""
        self._total_ms = np.zeros((len(design.cells), 2))
        """Per setting: the sums of run-queue wait and of wall time."""
        self._other_load: OtherLoad | None = None

    def observe_load(self, load: OtherLoad) -> None:
        self._other_load = load

    def add(self, blocks: Sequence[tuple[int, Sequence[CycleRecord]]]) -> None:
        """Add one replicate. Each of `blocks` is a pair: the index of its toggle setting, and its cycles."""
        logs: list[list[NDArray[np.float64]]] = [[] for _ in self._design.cells]
        for cell, records in blocks:
            # An unknown figure becomes NaN, which spreads to everything that depends on it.
            cpu, waited, wall = np.array([(r.cpu_ms, r.run_queue_ms, r.wall_ms) for r in records], np.float64).T
            times = np.array([cpu, wall - waited])
            middle = times.mean(axis=1) if self._by_means else np.median(times, axis=1)
            logs[cell].append(np.log(np.maximum(middle, _LEAST_MS)))
            self._total_ms[cell] += waited.sum(), wall.sum()
            self._limits = SWARM_LIMITS if records[0].tree.is_swarm else PROGRAM_LIMITS
        if self._by_means:
            self._log_ms.append(np.log(np.exp(logs).mean(axis=1)))
        else:
            self._log_ms.append(np.mean(logs, axis=1))

    def result(self, wall_ratios: Sequence[PairedRatio], estimator: Estimator) -> ProcessorUse | None:
        """Return the experiment's CPU use and whether the machine was overloaded; None if neither was measured.

        `wall_ratios` has the wall-time ratio of each contrast, which is checked for distortion by waits for a CPU.
        """
        logs = np.array(self._log_ms)
        overall = np.log(np.exp(logs).mean(axis=0)) if self._by_means else logs.mean(axis=0)
        cpu, unhindered = overall.T
        has_cpu = not np.isnan(cpu).any()  # a cycle that awaits has only its run-queue wait
        if not has_cpu and np.isnan(unhindered).any():
            return None
        weights = np.array([contrast.weights for contrast in self._design.contrasts]).T
        cpu_ms = tuple(np.exp(cpu).tolist()) if has_cpu else ()
        cpu_ratio = None
        if len(cpu_ms) == 2 and self._by_means:
            cpu_ratio = estimator.of_means(np.exp(logs[:, :, 0]), (1.0, -1.0))
        elif len(cpu_ms) == 2:
            (cpu_ratio,) = estimator.of_logs(logs[:, :, 0] @ weights)
        if np.isnan(unhindered).any():
            return ProcessorUse(cpu_ms, cpu_ratio, (), None)
        shares = np.minimum(self._total_ms[:, 0] / np.maximum(self._total_ms[:, 1], _LEAST_MS), 1.0)
        corrected = np.exp(unhindered @ weights).tolist()
        limits = self._limits
        is_contended = bool(shares.max() > limits.waiting_share_max) or any(
            not wall.low <= other <= wall.high and abs(log(wall.ratio / other)) > log(limits.distortion_max)
            for wall, other in zip(wall_ratios, corrected, strict=True)
        )
        others = self._other_load
        is_alone = others is not None and others.is_negligible
        return ProcessorUse(
            cpu_ms=cpu_ms,
            cpu_ratio=cpu_ratio,
            waiting_share=tuple(shares.tolist()),
            is_overloaded=is_contended and not is_alone,
            other_cores=None if others is None else others.used_cores,
            competes_with_itself=is_contended and is_alone,
        )


def processor_totals(cycles: Sequence[CycleRecord]) -> dict[str, float | None]:
    """Return the sums of `cpu_ms` and `run_queue_ms` for a JSON result; None where a cycle lacks the figure."""
    times = {name: [getattr(record, name) for record in cycles] for name in ("cpu_ms", "run_queue_ms")}
    return {name: None if None in each else float(sum(each)) for name, each in times.items()}
