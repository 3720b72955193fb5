"""`tradetui bench toggles`: measures each toggle under the condition that it is designed for."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from core.lab.bench.harness import Rows, Run
from core.lab.bench.published.comparisons import run_task
from core.lab.bench.published.plan import FULL, QUICK, VENUE_LATENCY_MS, Comparison, Task
from core.lab.bench.quic.measure import BAD_LINK, PACED_PER_S, multiplexing, reconnects
from core.lab.bench.rows import ROUNDS_MIN
from core.model import conditions
from core.model.toggles import BASELINE, FIELD_OF_KEY, OPTIMISED, DtwKernel, Toggles, differences, key_of
from core.session.settings import ConfigError


@dataclass(frozen=True, slots=True)
class Condition:
    """The swarm on which one toggle is measured. `toggles` has that toggle on; the comparison turns it off."""

    text: str
    settings: dict[str, Any] = field(default_factory=dict)
    instruments: int = 0
    patterns: int = 0
    toggles: Toggles = OPTIMISED


_NARROW_MBIT_PER_S: Final = conditions.Condition.NARROW_LINK.effect.rate_mbit_per_s
IN_A_SWARM: Final = {
    "b": Condition("20 instruments"),
    "s": Condition(f"link rate {_NARROW_MBIT_PER_S:g} Mbit/s", {"link": f"rate={_NARROW_MBIT_PER_S:g}Mbit"}),
    "m": Condition("link delay 4 ms", {"link": "delay=4ms"}),
    "o": Condition("link delay 4 ms", {"link": "delay=4ms"}),
    "p": Condition("venue latency 20 ms", {"venue_latency_ms": 20.0}),
    "c": Condition("venue latency 3 ms", {"venue_latency_ms": 3.0}),
    "d": Condition("40,000 patterns", patterns=40_000, toggles=replace(OPTIMISED, dtw_kernel=DtwKernel.TOPK)),
}
"""Conditions by toggle key. Multiplexing (`x`) and 0-RTT (`z`) are measured on bare links instead, because a steady
cycle has few rounds in flight and no reconnects."""
ALL_ON: Final = "9"
"""The monitor's key for all optimisations, which are compared with all off."""
KEYS: Final = (*IN_A_SWARM, "x", "z", ALL_ON)
SLOW_LINK: Final = "delay=20ms"
ROUNDS_FULL: Final = 11


def task_of(key: str, short: bool) -> Task:
    """Return the task for `ALL_ON` or a key of `IN_A_SWARM`."""
    plan = QUICK if short else FULL
    seconds_max = 8.0 if short else 45.0
    if key == ALL_ON:
        title = f"{key}: cycle, venue latency {VENUE_LATENCY_MS:g} ms"
        return Task(
            name=title,
            comparisons=(Comparison(title, BASELINE, OPTIMISED, "all off"),),
            settings={"toggles": "optimised", "venue_latency_ms": VENUE_LATENCY_MS},
            plan=plan,
            seconds_max=seconds_max,
        )
    condition, name = IN_A_SWARM[key], FIELD_OF_KEY[key]
    without = replace(condition.toggles, **{name: getattr(BASELINE, name)})
    title = f"{key}: cycle, {condition.text}"
    return Task(
        title,
        (Comparison(title, without, condition.toggles, differences(without, condition.toggles)[0]),),
        {"toggles": "optimised"} | condition.settings,
        condition.instruments,
        condition.patterns,
        plan,
        seconds_max,
    )


async def bench_toggles(run: Run, keys: Sequence[str], short: bool) -> Rows:
    if unknown := [key for key in keys if key_of(key) not in KEYS]:
        raise ConfigError(f"bench toggles: {unknown[0]!r} is not the key of a toggle; choose from {' '.join(KEYS)}")
    keys, rounds = list(dict.fromkeys(map(key_of, keys or KEYS))), ROUNDS_MIN if short else ROUNDS_FULL
    run.title = "Speed-up of each toggle (above 1: faster when on); delays, loss and rates are injected"
    run.settings = {"form": "short" if short else "full", "keys": keys}
    for key in keys:
        run.say(f"measuring toggle {key}")
        if key == "x":
            condition, rows = f"{PACED_PER_S:g} rounds/s, {BAD_LINK}", await multiplexing(run, rounds)
            yield [replace(row, name=f"x: {row.name.rpartition('_')[2]} of a round, {condition}") for row in rows]
        elif key == "z":
            (row,) = await reconnects(run, rounds, SLOW_LINK)
            yield [replace(row, name=f"z: first response after a restart, {SLOW_LINK}")]
        else:
            async for batch in run_task(task_of(key, short)):
                yield batch
