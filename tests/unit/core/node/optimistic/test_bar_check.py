"""A live step takes one round only if the leader's bars are known to be those of a quorum."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import numpy as np
import pytest

from core.model.instrument_state import Cause
from core.model.proposals import BAR_DTYPE, absent_bar
from core.node.optimistic.bar_check import BINDING_S, BarCheck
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


def test_a_digest_binds_only_to_its_own_states_and_for_longer_than_the_leader_relies_on_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = Mock(return_value=0.0)
    monkeypatch.setattr("core.node.optimistic.bar_check.time", Mock(monotonic=clock))
    bars = np.array([(0, 7, 7, 7, 7, 1, 0), (0, *absent_bar(Cause.DELISTED), 1)], BAR_DTYPE)
    leader = BarCheck(make_state(), lambda step: bars)
    follower = BarCheck(make_state(), lambda step: bars)
    for peer in (1, 2):
        leader.deliver(peer, follower.message(0))
    assert asyncio.run(leader.is_confirmed(0))

    clock.return_value = 0.6 * BINDING_S
    assert not asyncio.run(leader.is_confirmed(0))
    cases = [(step, instrument, cause) for step in (0, 1) for instrument in (0, 1) for cause in Cause]
    assert [each for each in cases if follower.has_confirmed(*each)] == [(0, 0, Cause.NONE), (0, 1, Cause.DELISTED)]

    clock.return_value = 1.1 * BINDING_S
    assert not follower.has_confirmed(0, 0, Cause.NONE)
