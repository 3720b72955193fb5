"""A leader cannot plan a live step from a state that was outdated when the bar closed."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from core.model.verification import Verification
from core.node.plans.bases import RecentBases
from net.messages import EntryKind
from tests.support.state.machine import SPEC, committed, make_state

STEP = 5
CLOSE_MS = 60_000


@pytest.mark.parametrize(
    ("applied_ms", "recovered", "decided_step", "is_current"),
    [
        (CLOSE_MS, False, STEP, True),
        (CLOSE_MS - 5_000, False, STEP, False),
        (CLOSE_MS, True, STEP, False),
        (CLOSE_MS, False, STEP - 1, False),
    ],
)
def test_a_superseded_state_counts_only_within_its_step(applied_ms, recovered, decided_step, is_current):
    state = make_state(replace(SPEC, step_ms=60_000))
    prices = SimpleNamespace(now_ms=lambda: applied_ms, closing_ms=lambda step: CLOSE_MS)
    bases = RecentBases(state, prices, Mock(verification=Verification.PLANS))
    entry = committed(1, b"", EntryKind.NOOP)
    state.decided_step[0] = decided_step
    bases.on_entry(entry, state.apply(entry), recovered)
    assert (bases.find(STEP, 0) is not None) is is_current
    assert bases.find(STEP, 1).index == 1
