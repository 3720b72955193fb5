"""Only repeated differences from honest nodes make a node distrust its own results."""

import pytest

from core.node.plans.erratic import WINDOW_STEPS, ErraticResults
from core.node.plans.poll import Outcome


@pytest.mark.parametrize(
    ("outcome", "steps", "is_erratic"),
    [
        (Outcome.OUTVOTED, [0, 2, 4], True),
        (Outcome.DIVERGENT, [0, 1, 2], True),
        (Outcome.OUTVOTED, range(20), False),
        (Outcome.OUTVOTED, [0, 2, WINDOW_STEPS], False),
        (Outcome.DIVERGENT, [1, 1, 1], False),
        (Outcome.LEADER_DIFFERS, [0, 2, 4], False),
        (Outcome.PRICES_DIFFER, [0, 2, 4], False),
    ],
)
def test_three_separate_occasions_are_needed(outcome, steps, is_erratic):
    results = ErraticResults()
    for step in steps:
        results.note(step, outcome)
    assert results.holds_at(steps[-1]) is is_erratic
