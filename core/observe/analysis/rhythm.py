"""The rhythm of a loop: its rate, its rare heavy cycles, and the experiment plan that suits both.

A candle bot may do its work in one cycle out of twelve, and a strategy may trade at every fifth step, which a median
misses. Settings are therefore compared by total time, and a block spans a whole number of periods between such cycles.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from math import ceil
from typing import Final

import numpy as np

from core.model.records import CycleRecord
from core.model.toggles import Toggles
from core.observe.analysis.interleaved import BLOCK_CYCLES, REPLICATES_MAX, REPLICATES_MIN, WARM_UP_CYCLES, Plan
from core.observe.analysis.statistics import by_toggles, under

HEAVY_FACTOR: Final = 3.0
"""A cycle is heavy if it takes this many times the median under its switches."""
HEAVY_SHARE_MIN: Final = 0.1
"""Heavy cycles that add less than this share to the total time are ignored."""
RATE_WINDOW_NS: Final = 5_000_000_000
RATE_CYCLES_MIN: Final = 4
BLOCK_S: Final = 0.25
"""The shortest block worth switching for: a switch takes about 0.1 s to reach the program and show in its cycles."""
BLOCK_CYCLES_MAX: Final = 100
SLOW_S: Final = 2.0
"""Longest duration of a block in a loop without heavy cycles, unless a single cycle takes longer."""
LONG_REPLICATE_S: Final = 30.0
LONG_REPLICATES_MIN: Final = 8
STRAY_CYCLES_MAX: Final = 10_000
"""Limit on a program's consecutive cycles under the old switches: a fast loop runs hundreds before a change applies."""
RECENT_CYCLES: Final = 30
SETTLE_S: Final = 90.0
"""Time after which a short experiment gives up on a tight interval, provided it has its fewest replicates."""
SETTLE_BLOCK_S: Final = 0.5
SETTLE_BLOCK_CYCLES_MIN: Final = 2
SETTLE_HALF_WIDTH: Final = 0.05
SWITCH_CYCLES: Final = 1
"""Estimated number of cycles that still run under the old toggles after a block."""


@dataclass(frozen=True, slots=True)
class HeavyCycles:
    period: int
    """The mean number of timed cycles from one heavy cycle to the next."""
    share: float
    """The heavy cycles' share of the total time, 0 to 1."""


def heavy_cycles(cycles: Sequence[CycleRecord]) -> HeavyCycles | None:
    """Return how often unusually slow cycles occur in `cycles` (oldest first); None if they add little time.

    The program's first cycle is left out, because it usually pays for imports and empty caches.
    """
    cycles = [record for record in cycles if record.cycle > 1]
    usual = {key: float(np.median([each.wall_ms for each in group])) for key, group in by_toggles(cycles).items()}
    wall_ms, usual_ms = np.array([(each.wall_ms, usual[each.toggles]) for each in cycles]).reshape(-1, 2).T
    is_heavy = wall_ms > HEAVY_FACTOR * usual_ms
    if (wall_ms - usual_ms)[is_heavy].sum() <= HEAVY_SHARE_MIN * wall_ms.sum():
        return None
    starts = np.flatnonzero(np.diff(is_heavy.astype(np.int8), prepend=0) > 0)
    period = (starts[-1] - starts[0]) / (len(starts) - 1) if len(starts) > 1 else len(cycles)
    # Rounded up: a block with two heavy cycles distorts less than a block with none.
    return HeavyCycles(ceil(period - 0.05), float(wall_ms[is_heavy].sum() / wall_ms.sum()))


def cycles_per_s(cycles: Sequence[CycleRecord], now_ns: int) -> float:
    """Return the recent rate, including cycles that were not timed; 0 if it is not known yet."""
    if len(cycles) < 2:
        return 0.0
    last = first = cycles[-1]
    for count, first in enumerate(reversed(cycles), 1):
        if count >= RATE_CYCLES_MIN and last.started_ns - first.started_ns >= RATE_WINDOW_NS:
            break
    took_ns = last.started_ns - first.started_ns
    if took_ns <= 0:
        return 0.0
    # A pause lowers the rate only once it has lasted longer than all the cycles that the rate is based on.
    pause_ns = max(0, now_ns - last.started_ns - int(last.wall_ms * 1e6) - max(took_ns, RATE_WINDOW_NS))
    return (last.cycle - first.cycle) * 1e9 / (took_ns + pause_ns)


def counted_cycles(cycles: Sequence[CycleRecord], toggles: Toggles, from_cycle: int) -> list[CycleRecord]:
    """Return the cycles under `toggles` from `from_cycle` on; if there are none yet, all cycles under `toggles`."""
    found = under(cycles, toggles, len(cycles))
    return [record for record in found if record.cycle >= from_cycle] or found


def slowest_cycles(cycles: Iterable[CycleRecord], count: int) -> tuple[CycleRecord, ...]:
    return tuple(heapq.nlargest(count, cycles, key=lambda record: record.wall_ms))


def _seconds_per_record(cycles: Sequence[CycleRecord]) -> float:
    if len(cycles) < 2:
        return sum(record.wall_ms for record in cycles) / 1e3 or BLOCK_S
    return max(1, cycles[-1].started_ns - cycles[0].started_ns) / 1e9 / (len(cycles) - 1)


def plan_for(cycles: Sequence[CycleRecord]) -> Plan:
    """Return an experiment plan for the program that has just run `cycles`."""
    record_s = _seconds_per_record(cycles)
    least = min(BLOCK_CYCLES, max(1, round(SLOW_S / record_s)))
    block = min(BLOCK_CYCLES_MAX, max(least, round(BLOCK_S / record_s)))
    if (heavy := heavy_cycles(cycles)) is not None:
        block = heavy.period * ceil(block / heavy.period)
    return Plan(
        block_cycles=block,
        warm_up_cycles=min(WARM_UP_CYCLES, least // 2),
        replicates_min=LONG_REPLICATES_MIN if 4 * block * record_s > LONG_REPLICATE_S else REPLICATES_MIN,
        by_means=True,
        stray_cycles_max=STRAY_CYCLES_MAX,
    )


def trading_period(cycles: Sequence[CycleRecord]) -> int | None:
    """Return the number of cycles from one burst of orders to the next, or 1 if most cycles trade.

    Irregular bursts give their mean distance. Return None before the third burst: the first only opens the positions.
    """
    trading = [record.cycle for record in cycles if record.orders_sent]
    if 2 * len(trading) > len(cycles):
        return 1
    starts = sorted(set(trading) - {cycle + 1 for cycle in trading})
    gaps: list[int] = np.diff(starts[1:]).tolist()
    if not gaps:
        return None
    ((usual, count),) = Counter(gaps).most_common(1)
    return usual if 2 * count > len(gaps) else ceil(sum(gaps) / len(gaps))


def swarm_plan(cycles: Sequence[CycleRecord], block_cycles_min: int = BLOCK_CYCLES) -> Plan:
    """Return an experiment plan for the swarm that has just run `cycles`, with equally many trades in each block."""
    period = min(trading_period(cycles) or 1, BLOCK_CYCLES_MAX)
    return Plan(block_cycles=period * ceil(block_cycles_min / period), by_means=True)


def settling_plan(cycles: Sequence[CycleRecord], settings: Sequence[Toggles]) -> Plan:
    """Return the plan of a short experiment on two `settings`, for a swarm or a program that has just run `cycles`."""
    recent = [under(cycles, toggles, RECENT_CYCLES) for toggles in settings]
    record_s = float(np.mean([_seconds_per_cycle(each) for each in recent if each] or [BLOCK_S]))
    if cycles and not cycles[-1].tree.is_swarm:
        plan = plan_for(cycles)
    else:
        least = min(BLOCK_CYCLES, max(SETTLE_BLOCK_CYCLES_MIN, round(SETTLE_BLOCK_S / record_s)))
        plan = replace(swarm_plan(cycles, least), warm_up_cycles=min(WARM_UP_CYCLES, least // 2))
    replicate_s = 4 * (plan.block_cycles + plan.warm_up_cycles + SWITCH_CYCLES) * record_s
    most = min(REPLICATES_MAX, max(LONG_REPLICATES_MIN, round(SETTLE_S / replicate_s)))
    fewest = min(REPLICATES_MIN, max(LONG_REPLICATES_MIN, most // 3))
    return replace(plan, replicates_min=fewest, replicates_max=most, half_width_max=SETTLE_HALF_WIDTH)


def _seconds_per_cycle(cycles: Sequence[CycleRecord]) -> float:
    """Return the time that a cycle takes, with the pause of a pace. `cycles` may have a few gaps."""
    apart_ns = np.diff([record.started_ns for record in cycles])
    paced_s = float(np.median(apart_ns)) / 1e9 if apart_ns.size else 0.0
    return max(paced_s, float(np.mean([record.wall_ms for record in cycles])) / 1e3) or BLOCK_S


def shortest_s(plan: Plan, settings: int, cycles: Sequence[CycleRecord]) -> float:
    """Return the least time that an experiment with this many settings takes at the pace of `cycles`."""
    return plan.replicates_min * 2 * settings * plan.block_cycles * _seconds_per_record(cycles)


def swarm_experiment_s(settings: int, cycles: Sequence[CycleRecord]) -> float:
    """Estimate how long a swarm needs for an experiment's fewest replicates, at the rate of its latest setting."""
    plan = swarm_plan(cycles)
    cycle_s = _seconds_per_cycle(under(cycles, cycles[-1].toggles, RECENT_CYCLES))
    block_cycles = plan.block_cycles + plan.warm_up_cycles + SWITCH_CYCLES
    return plan.replicates_min * 2 * settings * block_cycles * cycle_s
