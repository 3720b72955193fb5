"""The condition under which each toggle is measured."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any, Final

from core.bench.all_plan import FULL, QUICK, Comparison, Task
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, DtwKernel, Toggles, differences


@dataclass(frozen=True, slots=True)
class Condition:
    """The swarm on which a toggle is measured: `toggles` are compared with the same set with that toggle off."""

    text: str
    settings: dict[str, Any] = field(default_factory=dict)
    instruments: int = 0
    patterns: int = 0
    toggles: Toggles = OPTIMISED


IN_A_SWARM: Final = {
    "b": Condition("20 instruments"),
    "s": Condition("500 instruments", instruments=500),
    "m": Condition("link delay 4 ms", {"link": "delay=4ms"}),
    "o": Condition("link delay 4 ms", {"link": "delay=4ms"}),
    "p": Condition(
        "venue latency 20 ms, c off", {"venue_latency_ms": 20.0}, toggles=replace(OPTIMISED, async_confirmation=False)
    ),
    "c": Condition("venue latency 3 ms", {"venue_latency_ms": 3.0}),
    "d": Condition("40,000 patterns", patterns=40_000, toggles=replace(OPTIMISED, dtw_kernel=DtwKernel.TOPK)),
}
"""Conditions by toggle key. `x` and `z` are measured on bare links instead, because a steady cycle has few rounds in
flight and no reconnects."""


def task_of(key: str, short: bool) -> Task:
    """Return the benchmark task of a toggle in `IN_A_SWARM`."""
    condition, name = IN_A_SWARM[key], FIELD_OF_KEY[key]
    without = replace(condition.toggles, **{name: getattr(BASELINE, name)})
    title = f"{key}: cycle, {condition.text}"
    return Task(
        title,
        (Comparison(title, without, condition.toggles, differences(without, condition.toggles)[0]),),
        {"toggles": "optimised"} | condition.settings,
        condition.instruments,
        condition.patterns,
        QUICK if short else FULL,
        8.0 if short else 45.0,
    )
