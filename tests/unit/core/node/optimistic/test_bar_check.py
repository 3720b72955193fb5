"""A live step takes one round only if the leader's bars are known to be those of a quorum."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import numpy as np
import pytest

from core.model.instrument_state import Cause
from core.model.proposals import BAR_DTYPE, absent_bar
from core.node.optimistic.bar_check import BINDING_S, BarCheck
from core.node.wakeup import Wakeup
from tests.support.state.machine import make_state


def node(close: int) -> BarCheck:
    return BarCheck(make_state(), lambda step: np.array([(step, close, close, close, close, 1, 0)], BAR_DTYPE))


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


def test_a_follower_counts_the_leader_and_itself_once_each() -> None:
    follower = node(7)

    def is_seen() -> bool:
        follower._arrived = Wakeup()  # Each call has its own event loop.
        return asyncio.run(follower.until_quorum_has(0, node(7).digest(0), 0.0, leader=0))

    follower.message(0)
    follower.deliver(0, node(7).message(0))
    follower.deliver(2, node(8).message(0))
    assert not is_seen()
    follower.deliver(3, node(7).message(0))
    assert is_seen()


@pytest.mark.parametrize("obstacle", [None, "wrong", "adopted", "late", "missed", "halt", "dissent"])
def test_digests_are_expected_only_after_a_step_that_was_promptly_confirmed(
    monkeypatch: pytest.MonkeyPatch, obstacle: str | None
) -> None:
    clock = Mock(return_value=0.0)
    monkeypatch.setattr("core.node.optimistic.bar_check.time", Mock(monotonic=clock))
    leader = node(8 if obstacle in ("wrong", "adopted") else 7)
    assert not leader.begin_step(0, 0.0)
    clock.return_value = 0.5 if obstacle == "late" else 0.1
    for peer in (1, 2):
        leader.deliver(peer, node(7).message(0))
    if obstacle == "adopted":
        leader._bars_at = node(7)._bars_at
        assert not leader.begin_step(0, 0.0)
    if obstacle != "missed":
        leader._state.decided_step[:] = 0
    if obstacle == "halt":
        leader.doubt(1)
    if obstacle == "dissent":
        leader.deliver(1, node(8).message(1))
    assert leader.begin_step(1, 0.0) is (obstacle is None)


def test_a_clock_is_shared_only_with_a_quorum() -> None:
    hour_ms = 3_600_000
    leader = node(7)
    for peer, hours in {1: 5, 2: 5, 3: 6}.items():
        leader.deliver(peer, node(7).message(0, hours * hour_ms))
    assert [leader.shares_clock(hours * hour_ms, hour_ms // 2) for hours in (4, 5, 6)] == [False, True, False]
