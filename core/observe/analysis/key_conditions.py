"""Why a toggle cannot save time, under which condition it would, and whether the machine is overloaded."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from math import ceil
from typing import Final

from core.model.conditions import Condition
from core.model.cores import usable_cores
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import DtwKernel, Serialization
from core.observe.analysis.overload import PROGRAM_LIMITS, SWARM_LIMITS
from core.observe.analysis.stages import MATCHING, stage_times_ms
from core.observe.analysis.statistics import under
from core.observe.analysis.what_if import what_if

LOAD_CYCLES: Final = 30
LOAD_CYCLES_MAX: Final = 200
LOAD_NS: Final = 1_250_000_000
"""The load on a fast loop is judged over this time, because a short burst would fill `LOAD_CYCLES` cycles."""
CONTENDED_SHARE_MIN: Final = 0.2
CONTENDED_RATIO: Final = 1.25
"""Threshold for the leader's wait for a CPU divided by its CPU time. With four nodes on two cores the ratio was 0.45 to
1.04 on an idle machine, and 1.8 to 3.2 with four other busy processes. With seven nodes it was 1.0 to 1.7 and 3.6 to
4.5, so the threshold grows with `crowding`."""
LARGE_LIBRARY_PATTERNS: Final = 10_000
"""Pruning pays with 40,000 patterns and not with 1,000 (docs/reference/bench.md); the limit lies between the two."""
MEASURABLE_LIMIT_MIN: Final = 1.15
"""`s` reaches about half of its upper limit, and an experiment hardly resolves the gain below this one."""
_PAYS_UNDER: Final = {
    "b": Condition.REGION,
    "s": Condition.NARROW_LINK,
    "m": Condition.CONTINENTS,
    "o": Condition.CONTINENTS,
    "x": Condition.LOSSY_LINK,
    "p": Condition.SLOW_EXCHANGE,
    "c": Condition.SLOW_EXCHANGE,
}
"""The injected condition that each toggle is designed for. No condition helps `z` or `d`."""


def crowding(snapshot: SwarmSnapshot) -> float:
    """Return the factor by which a swarm on this machine exceeds two nodes per core; 1 if it does not."""
    return 1.0 if snapshot.hosts else max(1.0, len(snapshot.nodes) / (2 * max(2, usable_cores())))


def overload_share(cycles: Sequence[CycleRecord], crowded: float = 1.0) -> float | None:
    """Return the share of recent cycle time spent waiting for a CPU; None if the load is normal or unknown.

    `crowded` is the swarm's `crowding`. The wait that its own processes cause is normal.
    """
    latest = cycles[-LOAD_CYCLES_MAX:]
    count = max(LOAD_CYCLES, sum(latest[-1].started_ns - each.started_ns < LOAD_NS for each in latest))
    recent = [each for each in latest[-count:] if each.run_queue_ms is not None]
    if not (wall_ms := sum(each.wall_ms for each in recent)):
        return None
    waited_ms, cpu_ms = sum(each.run_queue_ms or 0.0 for each in recent), sum(each.cpu_ms or 0.0 for each in recent)
    share = min(1.0, waited_ms / wall_ms)
    if not recent[-1].tree.is_swarm:
        return share if share > PROGRAM_LIMITS.waiting_share_max else None
    # A leader that mostly waits for other processes sees little of their wait for a CPU in its own cycle time.
    is_contended = share > CONTENDED_SHARE_MIN and waited_ms > CONTENDED_RATIO * crowded * cpu_ms > 0.0
    is_starved = share > SWARM_LIMITS.waiting_share_max and waited_ms > crowded * cpu_ms
    return share if is_contended or is_starved else None


def condition_to_try(key: str, snapshot: SwarmSnapshot, tried: Collection[Condition] = ()) -> str:
    """Return a sentence that names the injected condition under which the toggle of `key` pays.

    It is empty if no condition would help, if that condition is in force or among those `tried` with this toggle, or
    if orders go to an outside venue.
    """
    condition = _PAYS_UNDER.get(key)
    if condition is None or condition is snapshot.condition or condition in tried:
        return ""
    if snapshot.program is not None or snapshot.settings.get("venue_address"):
        return ""
    if _obstacle(key, snapshot) or (key == "x" and _is_lossy(snapshot)):
        return ""
    if key == "s" and not snapshot.toggles.batching:
        return f"Try it with batching and {condition}: press b and i."
    return f"Try it with {condition}: press i."


def unmet_condition(key: str, snapshot: SwarmSnapshot) -> str:
    """Explain why the toggle of `key` cannot save time in this swarm. Empty if it may save time.

    If an injected condition is the remedy, `condition_to_try` names it.
    """
    if key == "x" and not _is_lossy(snapshot):
        return "Multiplexing helps only if packets are lost."
    if key == "s":
        return _small_encoding(snapshot)
    return _obstacle(key, snapshot)


def _small_encoding(snapshot: SwarmSnapshot) -> str:
    """State the most that `s` can gain, judged by the latest cycles without it, if that is too little to measure."""
    with_maps = replace(snapshot.toggles, serialization=Serialization.MSGPACK)
    cycles = under(snapshot.cycles, with_maps, LOAD_CYCLES)
    if not cycles or snapshot.program is not None:
        return ""
    limit = what_if(cycles, snapshot.settings, ["s"]).ratio
    if not 1.0 < limit < MEASURABLE_LIMIT_MIN:  # Exactly 1 means that the spans were not timed.
        return ""
    return f"Encoding is cheap here: s can gain at most {ceil(100 * (limit - 1.0))} %; any more is noise."


def _is_lossy(snapshot: SwarmSnapshot) -> bool:
    return snapshot.condition is Condition.LOSSY_LINK or "loss" in str(snapshot.settings.get("link", ""))


def _obstacle(key: str, snapshot: SwarmSnapshot) -> str:
    """Explain what keeps the toggle of `key` from saving time under every injected condition; empty if nothing does."""
    toggles, recent = snapshot.toggles, snapshot.cycles[-LOAD_CYCLES:]
    patterns = snapshot.settings.get("pattern_count")
    if key == "z":
        return "0-RTT helps only when a node reconnects; a steady cycle has no handshake to save."
    if key in ("p", "c") and len(recent) > 1 and not any(record.orders_sent for record in recent):
        return "This helps only in cycles that send orders; the latest cycles sent none."
    is_one_at_a_time = len(recent) > 1 and max(record.orders_sent for record in recent) == 1
    if key == "p" and is_one_at_a_time and not toggles.async_confirmation:
        return "Parallel orders need several orders at once; the latest cycles sent at most one each."
    if key == "b" and max((each.decisions_committed + each.decisions_denied for each in recent), default=0) == 1:
        return "Batching helps only with several instruments; this swarm trades one."
    if key == "d" and recent and not any(stage_times_ms(MATCHING, recent)):
        return "The kernel matters only to a strategy that matches patterns; this one does not."
    is_pruning = key == "d" and toggles.dtw_kernel in (DtwKernel.TOPK, DtwKernel.AUTO)
    if is_pruning and isinstance(patterns, int) and patterns < LARGE_LIBRARY_PATTERNS:
        return f"Pruning helps only with many patterns, such as 40,000; pattern_count is {patterns:,}."
    return ""
