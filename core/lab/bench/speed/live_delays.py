"""Counts the message delays from a live bar's close to the fill, as the slope of that time against the link delay."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from statistics import fmean, median
from typing import Final

from core.lab.bench.harness import Rows, Run, alternate
from core.lab.bench.installation import Installation
from core.lab.bench.latency.measure import OpenVenue
from core.lab.bench.rows import Row, row_of_any_pairs
from core.lab.bench.speed.delays import over_links, slope_rows
from core.lab.bench.speed.live_steps import LiveStep, measure_steps
from core.session.store import SessionError

TOGGLES: Final = {"auto": "optimised", "bft": "b,s,o,x,p,c"}
NEAR_MS: Final = 10
FAR_MS: Final = 70
"""A wider gap would give a more precise slope, but a step and the commit of its fills must end before the next bar."""

Block = Sequence[LiveStep]


@dataclass(frozen=True, slots=True)
class LivePlan:
    """The size of a measurement. Each block over the near links gives one slope with its partner over the far links."""

    swarms: int
    """Number of fresh swarms for each link delay."""
    blocks_per_swarm: int = 1
    bars_per_block: int = 12


SHORT: Final = LivePlan(swarms=1, blocks_per_swarm=9, bars_per_block=2)
FULL: Final = LivePlan(swarms=9, bars_per_block=20)
"""With nine pairs, the interval omits the lowest and the highest slope."""


@dataclass(frozen=True, slots=True)
class _Side:
    """The blocks of one installation, keyed by link delay in ms."""

    blocks: dict[int, list[Block]]

    def fill_ms(self, delay_ms: int) -> list[float]:
        return [_median_fill_ms(block) for block in self.blocks[delay_ms]]

    def slopes(self) -> list[float]:
        pairs = zip(self.fill_ms(NEAR_MS), self.fill_ms(FAR_MS), strict=True)
        return [(far_ms - near_ms) / (FAR_MS - NEAR_MS) for near_ms, far_ms in pairs]

    def counts(self) -> dict[str, float]:
        steps = [step for blocks in self.blocks.values() for block in blocks for step in block]
        return {
            "fills": fmean(len(step.fills_ms) for step in steps),
            "one_round": 100 * fmean(step.took_one_round for step in steps),
            "bars": len(steps),
        }


def _median_fill_ms(block: Block) -> float:
    fills_ms = [fill_ms for step in block for fill_ms in step.fills_ms]
    if not fills_ms:
        raise SessionError(
            f"the time to the fill is unknown, because no order filled in {len(block)} bars; run the benchmark on an "
            "idle machine, with the default limits"
        )
    return median(fills_ms)


async def live_rows(
    run: Run, mode: str, *, plan: LivePlan, open_venue: OpenVenue, other: Installation | None = None
) -> Rows:
    """Yield the rows of one consensus mode, compared with the installation `other` if given. Raises SessionError."""
    sides = {each: _Side({NEAR_MS: [], FAR_MS: []}) for each in (Installation(), other) if each is not None}
    length = plan.bars_per_block

    async def measure(installation: Installation, delay_ms: int) -> None:
        settings = over_links({"toggles": TOGGLES[mode]}, delay_ms)
        steps = await measure_steps(installation, settings, bars=plan.blocks_per_swarm * length, open_venue=open_venue)
        run.say(f"{installation.name}: {_median_fill_ms(steps):.1f} ms to the fill over {delay_ms} ms links")
        sides[installation].blocks[delay_ms] += [steps[at : at + length] for at in range(0, len(steps), length)]

    Installation().compile_kernels()
    turns = {(each, ms): partial(measure, each, ms) for ms in (NEAR_MS, FAR_MS) for each in sides}
    await alternate(turns, plan.swarms, warm_up=False)
    if other is None:
        yield _rows(f"live.{mode}", sides[Installation()])
    else:
        yield _rows(f"against.live.{mode}", sides[Installation()], against=other.name, theirs=sides[other])


def _rows(prefix: str, ours: _Side, *, against: str | None = None, theirs: _Side | None = None) -> list[Row]:
    rows = slope_rows(f"{prefix}.fill_delays", ours.slopes(), against=against, theirs=theirs.slopes() if theirs else ())
    for delay_ms in (NEAR_MS, FAR_MS):
        row = row_of_any_pairs(
            name=f"{prefix}.link{delay_ms}ms.fill_ms",
            unit="ms",
            ours=ours.fill_ms(delay_ms),
            against=against or "",
            theirs=theirs.fill_ms(delay_ms) if theirs else (),
        )
        rows.append(row)
    for name, unit in {"fills": "orders per bar", "one_round": "%", "bars": "count"}.items():
        their_count = theirs.counts()[name] if theirs else None
        rows.append(Row(f"{prefix}.{name}", unit, ours.counts()[name], against=against, theirs=their_count))
    return rows
