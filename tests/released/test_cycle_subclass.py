"""A subclass of the released `Cycle` sees every cycle in its `run`."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

from core.model.toggles import BASELINE
from core.node.cycle import Cycle, CycleRunner
from core.runtime.settings import load_settings


def test_an_override_of_run_is_called_in_lockstep_too(monkeypatch):
    steps = []

    class Counting(Cycle):
        async def run(self, step, toggles):
            steps.append(step)
            return await super().run(step, toggles)

    in_lockstep = AsyncMock()
    monkeypatch.setattr(CycleRunner, "run_in_lockstep", in_lockstep)
    parts = {name: Mock() for name in ("state", "trader", "opinions", "orders", "agreement", "tracer", "prices")}
    cycle = Counting(0, load_settings(), overlimit=lambda: False, **parts)
    settlement = Mock()
    asyncio.run(cycle.run_in_lockstep(7, BASELINE, settlement))
    assert steps == [7]
    in_lockstep.assert_awaited_once_with(7, BASELINE, settlement)
