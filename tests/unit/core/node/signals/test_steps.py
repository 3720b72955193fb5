"""A sampled step has the positions of its own time, and only the exits that followed it."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np

from core.model.proposals import PROPOSAL_DTYPE
from core.node.signals.steps import KeptSteps
from core.state.entries import DecisionBatch, ExitBatch
from core.state.portfolio import Portfolio
from tests.support.state.trader import DATA

COUNT = len(DATA.spec.symbols)


def entry(kind, step, order):
    batch = Mock(kind, step=step, proposer=0, proposals=np.zeros(1, PROPOSAL_DTYPE), cuts=())
    accepted = SimpleNamespace(position=0, instrument=0, side=-1, quantity=1, client_order_id=order)
    return SimpleNamespace(parts=[(0, SimpleNamespace(payload=batch, vetoes=[0], accepted=[accepted]))])


def test_a_sample_takes_nothing_from_later_steps():
    steps = KeptSteps(0, SimpleNamespace(spec=DATA.spec, portfolio=Portfolio(COUNT, 0)), DATA, keeps_all=False)
    books = SimpleNamespace(held_lots=[7] * COUNT, expected_lots=[9] * COUNT)
    steps.keep(SimpleNamespace(plan=SimpleNamespace(step=3), books=books), [entry(DecisionBatch, 3, "a")])
    for later in (entry(ExitBatch, 3, "b"), entry(DecisionBatch, 4, "c"), entry(ExitBatch, 4, "d")):
        steps.apply(later)
    (kept,) = steps.take_changed()
    row = kept.instruments[0]
    assert (row.held_lots, row.pending_lots) == (7, 2)
    assert [each.client_order_id for each in row.exits] == ["b"]
