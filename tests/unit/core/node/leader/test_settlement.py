"""The leader waits for earlier orders, sends those that nobody sent, and gives up on those in doubt."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock, Mock, patch

import pytest

from core.model.proposals import Side
from core.node.leader.settlement import Settlement
from tests.support.leader_loop import leader_loop
from tests.support.node_context import node_context
from tests.support.state.machine import committed, encoded, judged, make_state, proposals


class Gateway:
    """Ends one sent order at every `polls`-th request for reports; each request takes a second."""

    def __init__(self, polls: int, *, sent: bool = True) -> None:
        self.state = make_state()
        rows = proposals(4, (0, Side.BUY, 1, 100), (1, Side.BUY, 1, 100))
        self.state.apply(committed(1, encoded(judged(self.state, rows))))
        self.polls, self.sent, self.now_s, self.resends = polls, sent, 0, 0
        self.events: list[str] = []
        orders = cast(Any, SimpleNamespace(until_ended=self.until_ended))
        self.settlement = Settlement(
            node_context(state=self.state, settings=Mock(gateway_drain_s=10), event=self.event),
            orders,
            reports=Mock(commit_next=self.book),
            stops=Mock(),
            resend_open_orders=self.resend_open_orders,
        )

    def settle(self, step: int) -> None:
        with patch("core.node.leader.settlement.time", SimpleNamespace(monotonic=lambda: self.now_s)):
            asyncio.run(self.settlement.settle(step))

    async def until_ended(self, names: Sequence[str], timeout_s: float) -> bool:
        return self.sent

    async def book(self) -> None:
        self.now_s += 1
        if self.sent and self.now_s % self.polls == 0:
            self.state.open_decisions.popitem()
            self.state.last_report += 1

    async def resend_open_orders(self) -> None:
        self.sent, self.resends = True, self.resends + 1

    def event(self, _: object, text: str) -> None:
        self.events.append(text)


@pytest.mark.parametrize("sent", [True, False])
def test_the_wait_lasts_while_reports_keep_coming(sent: bool) -> None:
    gateway = Gateway(polls=8, sent=sent)
    gateway.settle(5)
    assert (gateway.now_s, gateway.state.open_decisions, gateway.events) == (16, {}, [])
    assert gateway.resends == (not sent)


def test_orders_of_the_same_step_are_not_awaited() -> None:
    gateway = Gateway(polls=1)
    gateway.settle(4)
    assert gateway.now_s == 0


def test_an_order_without_a_result_delays_one_step_only_and_is_reported() -> None:
    gateway = Gateway(polls=1_000)
    for step in (5, 6):
        gateway.settle(step)
    assert gateway.now_s == 11
    (warning,) = gateway.events
    assert "trading step 5 although 2 earlier orders have had no result for 10 s" in warning


@pytest.mark.parametrize(("order", "requests"), [("awaited", 0), ("in doubt", 1), ("abandoned", 1)])
def test_the_leader_asks_for_the_reports_of_orders_that_no_step_waits_for(order: str, requests: int) -> None:
    """Without a new order nothing else asks, so the log would keep the instruments blocked."""
    state = Gateway(polls=1).state
    cycle, orders = Mock(), Mock(awaits_journal=False, given=set(), journalled=AsyncMock())
    settings = Mock(strategy="own.py", pace="max", cycles=0, gateway_drain_s=-1.0)
    leader = leader_loop(settings, state, cycle=cycle, orders=orders)
    if order == "in doubt":
        state.generations.in_doubt.update({name: each.instrument for name, each in state.open_decisions.items()})
    if order != "awaited":
        asyncio.run(leader._settlement.settle(5))
    asyncio.run(leader._after_cycle())
    assert orders.request_reports.call_count == requests
