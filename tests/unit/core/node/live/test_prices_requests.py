"""How one node sends and judges requests for opinions on a live market."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from core.model.instrument_state import Cause
from core.model.proposals import Side
from core.node.live.prices import LivePrices
from tests.support.node_context import node_context
from tests.support.state.machine import SPEC, make_state, proposals


def live_prices(*, is_awaited: bool = True, was_on_time: bool = True) -> LivePrices:
    """Return the prices of a node that has every bar."""
    feed = MagicMock(listings=None)
    feed.is_ready.return_value = True
    feed.punctuality.is_awaited.return_value = is_awaited
    feed.punctuality.was_on_time.return_value = was_on_time
    state = make_state(replace(SPEC, step_ms=1_000))
    return LivePrices(
        node_context(state=state),
        market=MagicMock(step_ms=1_000),
        feed=feed,
        bars=MagicMock(),
        trader=Mock(),
        wire=Mock(),
        pause=Mock(),
    )


@pytest.mark.parametrize(
    ("is_awaited", "was_on_time", "cause"),
    [(True, True, Cause.NONE), (True, False, Cause.NO_BAR), (False, True, Cause.NO_BAR)],
)
def test_a_leader_cannot_leave_out_a_punctual_bar(is_awaited: bool, was_on_time: bool, cause: Cause) -> None:
    prices = live_prices(is_awaited=is_awaited, was_on_time=was_on_time)
    assert prices._judged_cause(5, 0, Cause.NO_BAR) is cause


def test_a_later_request_does_not_wait_for_a_first_request_that_was_never_sent() -> None:
    opinions = AsyncMock()
    rows = proposals(5, (0, Side.BUY, 1, 100))
    asking = live_prices().ask(
        opinions, step=5, proposals=rows, bars=None, deadline_ms=9, after_index=0, is_first=False
    )
    assert asyncio.run(asyncio.wait_for(asking, 5)) is opinions.ask.return_value
    opinions.ask.assert_awaited_once_with(5, rows, None, 9)
