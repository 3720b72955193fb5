"""The kinds of gateway simulation that `tradetui sim` runs, and the results of a range of seeds for one kind."""

from __future__ import annotations

import time
from typing import Final

from core.lab.simulation.scenario import GatewayKind, Scenario
from core.lab.simulation.stops.scenario import StopScenario
from net.simulation.families import Tally, Violation

GATEWAY_FAMILY: Final = "gateways"
GATEWAY_KINDS: Final = {
    "gateways, no standby": GatewayKind(1),
    "gateways, a standby": GatewayKind(2),
    "gateways, single round": GatewayKind(2, has_vetoes=True),
    "gateways, judged again": GatewayKind(2, has_vetoes=True, judges_again=True),
    "gateways, shared account": GatewayKind(2, has_owner=True),
    "gateways, stops": GatewayKind(2, has_stops=True),
}


def run_gateway_seed(name: str, seed: int) -> tuple[Scenario, str]:
    """Run the scenario `GATEWAY_KINDS[name]` with `seed`. Return it and its failure message, empty if it passed."""
    kind = GATEWAY_KINDS[name]
    scenario = StopScenario(seed, kind) if kind.has_stops else Scenario(seed, kind)
    try:
        scenario.run()
    except Exception as error:  # a violated guarantee, or a product bug to report with its seed
        return scenario, f"{type(error).__name__}: {error}"
    return scenario, ""


def run_gateway_seeds(name: str, first: int, count: int, trace_lines: int = 40) -> Tally:
    tally, began = Tally(), time.perf_counter()
    for seed in range(first, first + count):
        scenario, error = run_gateway_seed(name, seed)
        world, events = scenario.world, scenario.world.scheduler.events
        violations = [Violation(name, seed, error, tuple(world.trace[-trace_lines:]), ())] if error else []
        tally.add(Tally(1, events, events, scenario.log.state.decisions_committed, 0.0, world.counts, violations))
    tally.seconds = time.perf_counter() - began
    return tally
