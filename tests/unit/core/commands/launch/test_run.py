"""How `tradetui run` ends."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest

from core.commands.launch import run


@dataclass
class Snapshot:
    cycles: list[Any]
    results: Any
    orders_sent_total: int
    orders_filled_total: int
    orders_rejected_total: int


def polls_until_settled(ordered: int, told: list[tuple[int, int, int]], results: Any = None) -> int:
    """How often it asks before it ends: cycles ordered so much, and `told` are the totals sent, filled and rejected."""
    asked = 0

    def snapshot() -> Any:
        nonlocal asked
        sent, filled, rejected = told[min(asked, len(told) - 1)]
        asked += 1
        totals = {"orders_sent_total": sent, "orders_filled_total": filled, "orders_rejected_total": rejected}
        return Snapshot(cycles=[SimpleNamespace(orders_sent=ordered, step=0)], results=results, **totals)

    client = SimpleNamespace(snapshot=snapshot, ask_gateway_to_report=lambda: None)
    asyncio.run(run._settle(client, run.EarlierTotals()))
    return asked


def test_it_waits_for_orders_under_way_and_for_none_that_nobody_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "POLL_S", 0.0)
    monkeypatch.setattr(run, "SETTLE_S", float("inf"))
    assert polls_until_settled(0, [(0, 0, 0)]) >= 2
    assert polls_until_settled(2, [(0, 0, 0), (0, 0, 0), (0, 0, 0), (2, 1, 0), (2, 1, 1)]) >= 6


def test_it_ends_at_once_only_when_the_gateway_has_reported_every_decided_order(monkeypatch):
    monkeypatch.setattr(run, "POLL_S", 0.0)
    booked = SimpleNamespace(orders_open=0, step=0)
    assert polls_until_settled(2, [(1, 1, 0), (2, 1, 0), (2, 2, 0)], booked) == 3
    assert polls_until_settled(2, [(1, 1, 0)], booked) >= 2
