"""What the subject `cycles` charges to a block of cycles."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from core.lab.bench.speed import stepped
from tests.bench.speed import cycles


def test_a_block_is_charged_for_the_orders_that_outlast_its_last_cycle(monkeypatch: pytest.MonkeyPatch) -> None:
    venue_s = iter([0.0, 1.0, 2.0, 3.0])
    record = Mock(cycle=6, leader=0, started_ns=0, wall_ms=1.0, orders_sent=1, decisions_denied=0)
    monkeypatch.setattr(stepped, "SETTLE_S", 0.0)
    monkeypatch.setattr(cycles, "_stages", lambda records: {})
    for module in (cycles, stepped):
        monkeypatch.setattr(
            module, "cpu_by_process", lambda session: {"node-0": 0.0, "gateway": 0.0, "venue": next(venue_s, 3.0)}
        )
    side = stepped.SteppedSwarm(
        Mock(), Mock(cycles=[record], trade_on=AsyncMock(), snapshot=lambda: Mock(cycles_total=6))
    )
    assert asyncio.run(cycles.measure_block(side, 1))["processor_ms"] == 3_000.0
