"""A request for opinions is judged with this node's own bars, once the node is ready for it."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import numpy as np
import pytest

from core.model.proposals import BAR_DTYPE
from core.node.judge import Judge
from core.node.log_progress import LogProgress
from core.node.opinions import REQUESTS_IN_FLIGHT_MAX, OpinionKind
from core.node.prices import STEPS_AHEAD_MAX, RecordedPrices
from net.messages import Application, Channel
from tests.support.node_context import node_context
from tests.support.state.machine import make_state
from tests.support.waiting import TIMEOUT_S

OWN_BARS = object()


def request(step: int, after_index: int = 0) -> Application:
    bars = np.zeros(1, BAR_DTYPE)
    bars["step"] = step
    kind = OpinionKind.REQUEST_AFTER if after_index else OpinionKind.REQUEST
    head = after_index.to_bytes(8, "little") if after_index else b""
    return Application(Channel.OPINION, kind, 1, step, 0, b"", head + bytes(8) + bars.tobytes())


class Follower:
    def __init__(self, *, has_strategy: bool = False, prices: Any = None, plans: Any = None) -> None:
        self.state, self.opinions = make_state(), Mock()
        self.tasks: list[asyncio.Task[None]] = []
        self.trader = Mock(takes_time=has_strategy, foresee=AsyncMock(), closing_bars=lambda asked: OWN_BARS)
        context = node_context(
            settings=Mock(strategy="mine.py" if has_strategy else ""),
            spawn=lambda work: self.tasks.append(asyncio.create_task(work)),
        )
        self.judge = Judge(
            context=context,
            trader=self.trader,
            prices=prices or RecordedPrices(self.state, self.trader, has_strategy=has_strategy),
            opinions=self.opinions,
            progress=LogProgress(self.state),
            rounds=Mock(),
            gate=Mock(),
            plans=plans or Mock(is_on=False),
            early_round=None,
        )

    async def receive(self, message: Application) -> None:
        self.judge.deliver(2, message)
        await asyncio.gather(*self.tasks)


@pytest.mark.parametrize("has_strategy", [False, True])
def test_a_request_waits_for_the_entry_that_it_names(has_strategy: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.node.judge.ASK_AGAIN_S", TIMEOUT_S)
    node = Follower(has_strategy=has_strategy)

    async def work() -> None:
        node.judge.deliver(2, request(0, after_index=3))
        await asyncio.sleep(0)
        node.opinions.deliver.assert_not_called()
        node.state.applied_index = 3
        node.judge.progress.advanced()
        await asyncio.gather(*node.tasks)

    asyncio.run(work())
    node.opinions.deliver.assert_called_once_with(2, request(0), OWN_BARS)
    assert node.trader.foresee.called is has_strategy


def test_a_flood_of_requests_gets_a_bounded_number_of_tasks_and_only_the_leaders_are_compared() -> None:
    plans = Mock(is_on=True, follows=lambda sender: False)
    node = Follower(has_strategy=True, plans=plans)

    async def flood() -> None:
        for number in range(2 * REQUESTS_IN_FLIGHT_MAX):
            for _ in range(2):
                node.judge.deliver(2, replace(request(0), request_id=number))
            assert len(node.tasks) == min(number + 1, REQUESTS_IN_FLIGHT_MAX)
        await asyncio.gather(*node.tasks)

    asyncio.run(flood())
    assert not plans.method_calls
    assert not node.opinions.method_calls


def test_a_step_far_ahead_does_not_advance_the_feed() -> None:
    node = Follower(has_strategy=True)
    asyncio.run(node.receive(request(STEPS_AHEAD_MAX + 1)))
    node.trader.foresee.assert_not_called()


@pytest.mark.parametrize("own", [None, OWN_BARS])
def test_a_live_request_is_judged_only_if_the_bars_arrive(own: object) -> None:
    node = Follower(prices=Mock(is_live=True, own_bars=AsyncMock(return_value=own)))
    asyncio.run(node.receive(request(0)))
    assert node.opinions.deliver.called is (own is not None)


def test_a_request_is_dropped_if_its_entry_does_not_arrive_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("core.node.judge.ASK_AGAIN_S", 0.001)
    node = Follower(has_strategy=True)
    asyncio.run(node.receive(request(0, after_index=3)))
    node.trader.foresee.assert_not_called()
    node.opinions.deliver.assert_not_called()


def test_a_request_without_bars_is_judged_on_a_recording() -> None:
    node = Follower(has_strategy=True)
    without_bars = Application(Channel.OPINION, OpinionKind.REQUEST, 1, 0, 0, b"", bytes(8))
    asyncio.run(node.receive(without_bars))
    node.trader.foresee.assert_awaited_once_with(0)
    node.opinions.deliver.assert_called_once_with(2, without_bars, None)
