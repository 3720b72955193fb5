"""What a node reports about positions."""

from dataclasses import fields
from types import SimpleNamespace

import numpy as np

from core.node.telemetry import NodeReporter
from tests.support.state.machine import make_state


def test_before_its_first_step_a_restarted_node_values_positions_at_the_prices_in_the_log():
    state = make_state()
    state.marks[:] = 5_000
    trader = SimpleNamespace(marks=np.zeros_like(state.marks))
    reporter = NodeReporter(**{field.name: None for field in fields(NodeReporter)} | {"state": state, "trader": trader})
    assert reporter._positions()[0].mark_price == 5_000 * state.spec.tick_sizes[0]
    trader.marks += 6_000
    assert reporter._positions()[0].mark_price == 6_000 * state.spec.tick_sizes[0]
