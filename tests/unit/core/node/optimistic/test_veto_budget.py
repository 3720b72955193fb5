"""Late vetoes depose a leader only if it ignores its budget."""

from __future__ import annotations

import itertools
import random
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from core.model.proposals import PROPOSAL_DTYPE, Veto
from core.model.state.entries import Applied, DecisionBatch
from core.node.optimistic.veto_budget import VetoBudget

GOOD = [Veto.NONE]
VETOED = [Veto.MEMORY]


def orders(step: int, vetoes: list[Veto]) -> tuple[Applied, Applied]:
    """Return a single-round batch with one order per item of `vetoes`, and the gateway's reports on it."""
    decision: Any = SimpleNamespace(step=step)
    batch = DecisionBatch(step=step, proposer=0, proposals=np.zeros(0, PROPOSAL_DTYPE), opinions=(), judged_index=0)
    return Applied(batch, (decision,) * len(vetoes)), Applied(vetoed=tuple((decision, each) for each in vetoes if each))


def entry(*parts: Applied) -> Applied:
    return Applied(parts=tuple((b"", part) for part in parts))


@pytest.mark.parametrize(
    ("pattern", "cycles"),
    [
        ([VETOED], 9),
        ([[Veto.NONE, Veto.DAILY_LOSS]], 9),
        ([VETOED, GOOD], 18),
        ([[Veto.NONE, Veto.MEMORY]], None),
        ([VETOED, GOOD, GOOD, GOOD], None),
    ],
)
def test_a_leader_that_never_falls_back(pattern: list[list[Veto]], cycles: int | None) -> None:
    budget = VetoBudget()
    steps = zip(range(1, 200), itertools.cycle(pattern))
    assert next((step for step, each in steps if budget.applied(entry(*orders(step, each)), step)), None) == cycles


@pytest.mark.parametrize("seed", range(10))
def test_a_leader_that_keeps_its_budget_stays_however_late_the_reports_come(seed: int) -> None:
    chance = random.Random(seed)
    leader = VetoBudget()
    follower = VetoBudget()
    unreported: list[Applied] = []
    two_rounds = 0
    for step in range(1, 500):
        parts: list[Applied] = []
        if chance.random() < 1 / (1 + seed):
            parts = unreported
            unreported = []
        if leader.is_spent:
            two_rounds += 1
        else:
            batch, reports = orders(step, chance.choice([GOOD, VETOED, VETOED]))
            parts.append(batch)
            unreported.append(reports)
        leader.applied(entry(*parts), step)
        assert not follower.applied(entry(*parts), step)
    assert two_rounds
