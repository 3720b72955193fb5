"""A live step takes one round only if the leader's bars are known to be those of a quorum."""

from __future__ import annotations

import asyncio

import numpy as np
import pytest

from core.model.proposals import BAR_DTYPE
from core.node.optimistic.bar_check import BarCheck
from tests.support.state.machine import make_state


@pytest.mark.parametrize(
    ("step", "closes", "is_confirmed"),
    [
        (0, {1: 7, 2: 7}, True),
        (0, {1: 7, 2: 8}, False),
        (0, {1: 7}, False),
        (0, {1: 7, 9: 7}, False),
        (1, {1: 7, 2: 7}, False),
    ],
    ids=["same", "different", "too few", "no voter", "a step was missed"],
)
def test_bars_are_confirmed_by_the_same_bars_at_enough_voters(
    step: int, closes: dict[int, int], is_confirmed: bool
) -> None:
    def node(close: int) -> BarCheck:
        return BarCheck(make_state(), lambda step: np.array([(step, close, close, close, close, 1, 0)], BAR_DTYPE))

    leader = node(7)
    for peer, close in closes.items():
        leader.deliver(peer, node(close).message(step))
    assert asyncio.run(leader.is_confirmed(step)) is is_confirmed
