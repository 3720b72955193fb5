"""An invented swarm for the tuner, whose cycle times are a function of the toggles. Nothing here is a measurement."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from core.model.node_status import StrategyStatus
from core.model.order_times import OrderTimes
from core.model.records import SwarmSnapshot
from core.model.toggles import BASELINE, OwnSwitch, Toggles, changed_keys
from core.observe.analysis.tuning.tuner import Tuner
from tests.support.sessions.interleaved import record
from tests.support.tui.fixtures import START_NS, FakeSession

Cost = Callable[[Toggles], float]


def planted(first_ms: float, **gains: float) -> Cost:
    """Return cycle times in which each group of keys, such as `tu`, has its gain once all of its keys are on."""

    def cycle_ms(toggles: Toggles) -> float:
        on = set(changed_keys(BASELINE, toggles))
        return first_ms / float(np.prod([gain for keys, gain in gains.items() if on >= set(keys)]))

    return cycle_ms


def snapshot_with(first: Toggles, switches: str = "") -> SwarmSnapshot:
    snapshot = FakeSession(toggles=first).snapshot()
    own = tuple(OwnSwitch(key, f"switch {key}", "off", "on") for key in switches)
    strategy = StrategyStatus(name="own", digest="", steps=0, silent=0, fault="", printed_lines=0, switches=own)
    nodes = tuple(replace(node, strategies=(strategy,)) for node in snapshot.nodes)
    return replace(snapshot, nodes=nodes, settings={"pattern_count": 1_000})


def tune(
    cycle_ms: Cost,
    *,
    first: Toggles = BASELINE,
    switches: str = "",
    tries_switches: bool = True,
    seed: int = 0,
    spread: float = 0.15,
    load: Callable[[float], float] = lambda _: 1.0,
    step_s: float = 0.0,
    orders: Callable[[Toggles], OrderTimes] | None = None,
    until: Callable[[Tuner], bool] = lambda tuner: tuner.finished,
) -> Tuner:
    """Run a tuner. The records blame consensus for everything, so the adviser's predictions are wrong.

    `load` gives the factor by which the machine is slowed at each second. Without a `step_s`, the next cycle has
    begun when a record arrives, so a switch takes effect one cycle late, as in a real swarm.
    """
    random = np.random.default_rng(seed)
    tuner = Tuner(snapshot_with(first, switches), step_s=step_s, seed=seed, tries_switches=tries_switches)
    running = first
    now_s = 0.0
    cycle = 0
    while not until(tuner):
        cycle += 1
        wall_ms = cycle_ms(running) * load(now_s) * random.lognormal(0.0, spread)
        ran = replace(record(cycle, wall_ms, running), started_ns=START_NS + round(now_s * 1e9))
        if step_s:
            ran = replace(ran, late_ms=0.0)
        if orders is not None:
            ran = replace(ran, orders_sent=1, order_times=orders(running))
        now_s += max(step_s, wall_ms / 1e3)
        requested = tuner.wanted
        tuner.observe(ran)
        running = tuner.wanted if step_s else requested
    return tuner
