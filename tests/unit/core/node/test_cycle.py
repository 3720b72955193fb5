"""What a cycle asks of the peers after the previous step's fills."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from core.model.rules import RULES_OF_STRATEGY_STATE
from core.node.cycle import CycleRunner
from tests.support.state.machine import make_state


@pytest.mark.parametrize(("rules", "after_index"), [(RULES_OF_STRATEGY_STATE - 1, 0), (RULES_OF_STRATEGY_STATE, 7)])
def test_peers_are_asked_to_wait_for_fills_only_if_the_rules_have_that_request(rules: int, after_index: int) -> None:
    state = make_state(rules=rules)
    state.applied_index = 7
    opinions = Mock(after_index=0)
    runner = CycleRunner(
        node=0,
        parts=Mock(state=state, single_round=None),
        trader=Mock(),
        opinions=opinions,
        tracer=Mock(),
        overlimit=lambda: False,
        record_activity=Mock(),
    )
    asyncio.run(runner._wait_for_fills(1, Mock()))
    assert opinions.after_index == after_index
