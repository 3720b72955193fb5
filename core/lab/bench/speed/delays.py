"""Counts the one-way message delays in a cycle, as the slope of its time against the injected link delay.

The same cycles run over 20 ms and over 60 ms links. Their CPU time is about the same over both, so it cancels out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median
from typing import Final

from core.lab.bench.harness import Rows
from core.lab.bench.installation import Installation
from core.lab.bench.rows import ROUNDS_MIN, Row, median_interval
from core.lab.bench.speed.alone import Speed, measure_alone, speed_rows
from core.lab.bench.speed.stepped import Settings

NEAR_MS: Final = 20
FAR_MS: Final = 60
MEASURED_CYCLES: Final = range(8, 32)
SHORT_BLOCK_CYCLES: Final = 4
FULL_BLOCK_CYCLES: Final = 25


@dataclass(frozen=True, slots=True)
class LinkSpeeds:
    """Speeds over the two kinds of links. `near[i]` and `far[i]` cover the same market steps."""

    near: Sequence[Speed]
    far: Sequence[Speed]

    def cycle_delays(self) -> list[float]:
        return [_slope(near.period_ms, far.period_ms) for near, far in zip(self.near, self.far, strict=True)]

    def fill_delays(self) -> list[float]:
        return [_slope(near.fill_ms, far.fill_ms) for near, far in zip(self.near, self.far, strict=True)]


def _slope(near_ms: float, far_ms: float) -> float:
    return (far_ms - near_ms) / (FAR_MS - NEAR_MS)


def over_links(settings: Settings, delay_ms: int) -> Settings:
    return {**settings, "link": f"delay={delay_ms}ms"}


def slope_rows(name: str, ours: Sequence[float], *, against: str | None, theirs: Sequence[float]) -> list[Row]:
    """Return the median slope, and the ends of its interval if there are enough slopes. `theirs` may be empty."""

    def figures(slopes: Sequence[float]) -> dict[str, float]:
        found = {name: median(slopes)}
        if len(slopes) >= ROUNDS_MIN:
            found[f"{name}.low"], found[f"{name}.high"] = median_interval(slopes)
        return found

    baseline = figures(theirs) if theirs else {}
    return [
        Row(key, "message delays", value, against=against, theirs=baseline.get(key))
        for key, value in figures(ours).items()
    ]


def delay_rows(prefix: str, ours: LinkSpeeds, against: str, theirs: LinkSpeeds) -> list[Row]:
    """Return the delays per cycle and the delays to a fill."""
    return [
        *slope_rows(f"{prefix}.delays", ours.cycle_delays(), against=against, theirs=theirs.cycle_delays()),
        *slope_rows(f"{prefix}.fill_delays", ours.fill_delays(), against=against, theirs=theirs.fill_delays()),
    ]


async def mode_rows(mode: str, short: bool) -> Rows:
    """Yield the rows of one consensus mode, with optimistic execution and without. Raises SessionError."""
    length = SHORT_BLOCK_CYCLES if short else FULL_BLOCK_CYCLES
    starts = [MEASURED_CYCLES.start + block * length for block in range(ROUNDS_MIN)]
    blocks = [range(start, start + length) for start in starts]

    async def measure(toggles: str) -> LinkSpeeds:
        settings = {"toggles": toggles}
        near = await measure_alone(Installation(), over_links(settings, NEAR_MS), blocks)
        far = await measure_alone(Installation(), over_links(settings, FAR_MS), blocks)
        return LinkSpeeds(near, far)

    on = await measure(f"optimised,m={mode}")
    off = await measure(f"optimised,m={mode},-o")
    against = "optimistic execution off"
    yield delay_rows(f"mode.{mode}", on, against, off)
    yield speed_rows(f"mode.{mode}.link{NEAR_MS}ms", on.near, against, off.near)
