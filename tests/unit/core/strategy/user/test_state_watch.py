"""A strategy that changes `self` between steps is warned, and any other is not."""

from __future__ import annotations

import math
from pathlib import Path

import pytest

from core.model.node_status import strategy_warnings
from tests.support.state.own_strategy import THREE, run_strategy, write_strategy

BODY = """
steps = parameter(3)
fast = switch("fast")
shared = []

def start(self, market):
    self.count, self.seen, self.state = 0, [], {{"last": np.zeros(3)}}
    self.random, self.model, self.rule = np.random.default_rng(0), np.ones((500, 500)), lambda: 0

def signals(self, market):
    with self.span("part"):
        {}
    return np.zeros(3)
"""


@pytest.mark.parametrize(
    ("statement", "attribute"),
    [
        ("self.count += 1", "count"),
        ("self.last = market.step", "last"),
        ("self.seen.append(1)", "seen"),
        ("self.shared.append(1)", "shared"),
        ("self.state['last'][1] += 1", "state"),
        ("self.random.normal()", "random"),
        ("self.model *= 0.5", "model"),
    ],
)
def test_a_change_is_reported_and_the_strategy_goes_on(tmp_path: Path, statement: str, attribute: str) -> None:
    strategy, signals = run_strategy(write_strategy(tmp_path, BODY.format(statement)))
    assert signals == [[0.0] * 3]
    (warning,) = strategy_warnings([type("Node", (), {"strategies": (strategy.status,)})] * 4)
    assert warning.startswith(f"mine.py changes self.{attribute} between steps. Each node runs its own instance")


def test_an_assignment_is_noticed_even_if_the_next_step_undoes_it(tmp_path: Path) -> None:
    head_start = BODY.format("self.count = int(next(CALLS) == 20)")
    file = write_strategy(tmp_path, head_start)
    file.write_text(file.read_text(encoding="utf-8") + "CALLS = iter(range(99))\n", encoding="utf-8")
    assert "self.count" in run_strategy(file, [THREE] * 25, math.inf)[0].status.warnings[0]


def test_reading_spans_parameters_and_equal_values_cause_no_warning(tmp_path: Path) -> None:
    file = write_strategy(tmp_path, BODY.format("self.seen = []; self.model.sum(); self.steps; self.fast"))
    strategy, _ = run_strategy(file, [THREE] * 40)
    assert (strategy.status.warnings, strategy.status.silent) == ((), 0)
