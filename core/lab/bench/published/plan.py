"""The swarms of `tradetui bench all`: one swarm per task, which runs interleaved comparisons of two sets of toggles.

Each comparison runs blocks of cycles in A B B A order on one swarm, and compares their means, as the monitor does.
The short form has the same tasks with fewer cycles, and so wider intervals; it omits the largest swarm and the largest
market.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, DtwKernel, Toggles, pressed
from core.observe.analysis.interleaved import Plan

VENUE_LATENCY_MS = 3.0
LINK_DELAY_MS = 4
BACKTEST_BARS = 20_000
TIME_UNIT = "ms of a mean cycle"
RATE_UNIT = "1,000 ÷ ms of a mean cycle"


@dataclass(frozen=True, slots=True)
class Comparison:
    """A comparison of the toggles `second` with `first` on one swarm. Its result rows are named after `row`."""

    row: str
    first: Toggles
    second: Toggles
    against: str
    """Description of `first` in the results."""
    spans: bool = False
    """Whether to add a row each for QUIC, orders, serialization and DTW."""


@dataclass(frozen=True, slots=True)
class Task:
    """A swarm to start, and the toggle comparisons to run on it.

    A nonzero `instruments` or `patterns` resamples the market or the pattern library to that size.
    """

    name: str
    comparisons: tuple[Comparison, ...]
    settings: dict[str, Any] = field(default_factory=dict)
    instruments: int = 0
    patterns: int = 0
    plan: Plan = field(default_factory=Plan)
    seconds_max: float = 120.0
    """Time limit for each comparison. It applies only once there are the six replicates that an interval needs."""


QUICK = Plan(block_cycles=3, warm_up_cycles=2, replicates_min=6, replicates_max=12)
FULL = Plan(replicates_max=80)
SLOW = Plan(block_cycles=1, warm_up_cycles=1, replicates_min=6, replicates_max=12)
"""An experiment plan with few cycles, for tasks in which a cycle with all toggles off may take a second."""
ALONE = Plan(block_cycles=2, warm_up_cycles=1, replicates_min=6, replicates_max=12)
"""Short plan for the nine comparisons with all other toggles off, whose cycles take a third of a second."""
SLOW_FULL = Plan(block_cycles=4, replicates_max=20)


def tasks_of(short: bool) -> tuple[Task, ...]:
    """Return all tasks in running order, starting with those for the README's headline figures."""
    plan, seconds = (QUICK, 8.0) if short else (FULL, 120.0)
    slow, slow_seconds = (SLOW, 16.0) if short else (SLOW_FULL, 120.0)
    venue = {"venue_latency_ms": VENUE_LATENCY_MS}
    link = f"{LINK_DELAY_MS}ms"

    def scaled(name: str, comparison: Comparison, instruments: int = 0, patterns: int = 0, **settings: Any) -> Task:
        # Start with all toggles on: a baseline cycle takes seconds, which would delay start-up.
        settings = {"toggles": "optimised"} | settings
        return Task(name, (comparison,), settings, instruments, patterns, slow, slow_seconds)

    links = _all(f"all.link{link}", spans=True)
    nodes, markets = ((7,), (64,)) if short else ((7, 10), (64, 256))
    return (
        Task("all 3 ms", (_all("all.3ms", spans=True),), venue, plan=plan, seconds_max=2 * seconds),
        Task("toggles from all off", _from_baseline(), venue, plan=ALONE if short else plan, seconds_max=seconds),
        Task("all 0 ms", (_all("all.0ms", spans=True),), plan=plan, seconds_max=2 * seconds),
        Task(f"all, links {link}", (links,), {"link": f"delay={link}"}, plan=slow, seconds_max=slow_seconds),
        *(scaled(f"links {ms} ms", _all(f"scale.link.{ms}ms"), link=f"delay={ms}ms") for ms in (1, 10)),
        *(scaled(f"{n} nodes", _all(f"scale.nodes.{n}"), nodes=n) for n in nodes),
        *(scaled(f"{n} proposals", _all(f"scale.proposals.{n}.resampled"), instruments=n) for n in markets),
        scaled("10,000 patterns", _pruned(10_000), patterns=10_000),
    )


def _all(row: str, *, spans: bool = False) -> Comparison:
    return Comparison(row, BASELINE, OPTIMISED, "all off", spans)


def _pruned(patterns: int) -> Comparison:
    first, second = OPTIMISED, replace(OPTIMISED, dtw_kernel=DtwKernel.TOPK)
    return Comparison(f"scale.patterns.{patterns}.resampled", first, second, "SIMD batch; ours pruned top-k")


def _from_baseline() -> tuple[Comparison, ...]:
    """Return a comparison for each toggle: the baseline against the baseline with only that toggle changed."""
    return tuple(
        Comparison(f"toggle.{key}", BASELINE, pressed(BASELINE, key), _word(BASELINE, name))
        for key, name in FIELD_OF_KEY.items()
    )


def _word(toggles: Toggles, name: str) -> str:
    value = toggles.as_dict()[name]
    return f"{name.replace('_', ' ')} {'off' if value is False else value}"
