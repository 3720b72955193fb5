"""Counts the one-way message delays in a cycle, as the slope of its time against the injected link delay.

The same cycles run over 20 ms and over 60 ms links. Their CPU time is about the same over both, so it cancels out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median
from typing import Final

from core.bench.harness import Rows, Run
from core.bench.installation import Installation
from core.bench.rows import ROUNDS_MIN, Row, median_interval
from core.bench.speed.alone import Speed, measure_alone, measure_in_turns, speed_rows
from core.bench.speed.cycles import Settings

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


def _over_links(settings: Settings, delay_ms: int) -> Settings:
    return {**settings, "link": f"delay={delay_ms}ms"}


def delay_rows(prefix: str, ours: LinkSpeeds, against: str, theirs: LinkSpeeds) -> list[Row]:
    """Return the delays per cycle, the ends of their interval if there are enough values, and the delays to a fill."""

    def row(name: str, our_delays: float, their_delays: float) -> Row:
        return Row(f"{prefix}.{name}", "message delays", our_delays, against, their_delays)

    rows = [row("delays", median(ours.cycle_delays()), median(theirs.cycle_delays()))]
    if len(ours.near) >= ROUNDS_MIN:
        our_low, our_high = median_interval(ours.cycle_delays())
        their_low, their_high = median_interval(theirs.cycle_delays())
        rows.append(row("delays.low", our_low, their_low))
        rows.append(row("delays.high", our_high, their_high))
    rows.append(row("fill_delays", median(ours.fill_delays()), median(theirs.fill_delays())))
    return rows


async def installation_rows(run: Run, prefix: str, other: Installation, settings: Settings, pairs: int) -> list[Row]:
    """Compare this installation with `other` on `pairs` pairs of swarms for each link delay. Raises SessionError."""
    sides = [(each, _over_links(settings, ms)) for ms in (NEAR_MS, FAR_MS) for each in (Installation(), other)]
    our_near, their_near, our_far, their_far = await measure_in_turns(run, sides, MEASURED_CYCLES, pairs)
    return [
        *delay_rows(prefix, LinkSpeeds(our_near, our_far), other.name, LinkSpeeds(their_near, their_far)),
        *speed_rows(f"{prefix}.link{NEAR_MS}ms", our_near, other.name, their_near),
        *speed_rows(f"{prefix}.link{FAR_MS}ms", our_far, other.name, their_far),
    ]


async def mode_rows(mode: str, short: bool) -> Rows:
    """Yield the rows of one consensus mode, with optimistic execution and without. Raises SessionError."""
    length = SHORT_BLOCK_CYCLES if short else FULL_BLOCK_CYCLES
    starts = [MEASURED_CYCLES.start + block * length for block in range(ROUNDS_MIN)]
    blocks = [range(start, start + length) for start in starts]

    async def measure(toggles: str) -> LinkSpeeds:
        settings = {"toggles": toggles}
        near = await measure_alone(Installation(), _over_links(settings, NEAR_MS), blocks)
        far = await measure_alone(Installation(), _over_links(settings, FAR_MS), blocks)
        return LinkSpeeds(near, far)

    on = await measure(f"optimised,m={mode}")
    off = await measure(f"optimised,m={mode},-o")
    against = "optimistic execution off"
    yield delay_rows(f"mode.{mode}", on, against, off)
    yield speed_rows(f"mode.{mode}.link{NEAR_MS}ms", on.near, against, off.near)
