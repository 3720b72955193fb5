"""A swarm's cycle that does not end is named while it lasts."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from pathlib import Path
from typing import Any

import pytest

from core.model.hangs import HangState
from core.observe.client.alerts import alerts
from core.strategy.trader import Trader
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


def test_a_waiting_cycle_and_a_frozen_leader_are_named_within_two_seconds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    consult = Trader.consult
    delays_s: list[float] = []

    async def stuck(*arguments: Any, held: bool) -> Any:
        if delays_s:
            await asyncio.sleep(delays_s.pop())
        return await consult(*arguments, held=held)

    async def trade() -> None:
        async with virtual_swarm(tmp_path, toggles="optimised", pace="2/s") as swarm:
            await swarm.cycles(2)
            delays_s.append(3.0)
            await until(lambda: not delays_s, what="the start of the hang")
            await asyncio.sleep(1.9)
            (hang,) = swarm.snapshot().hangs
            assert ".stuck:" in hang.where
            assert f"cycle {hang.cycle} overdue, 1 s so far" in str(alerts(swarm.snapshot(), time.time_ns()))
            await swarm.cycles(2)
            slowest = max(swarm.client.cycles, key=lambda each: each.wall_ms)
            assert [(each.cycle, each.state) for each in swarm.snapshot().hangs] == [(slowest.cycle, HangState.ENDED)]

            leader = f"node-{swarm.snapshot().leader}"
            os.kill(swarm.pid(leader), signal.SIGSTOP)
            await asyncio.sleep(2.0)
            frozen = swarm.snapshot().hangs[-1]
            assert (frozen.process, frozen.cause, frozen.state) == (leader, "stopped", HangState.OPEN)
            swarm.kill(leader)
            await until(lambda: swarm.snapshot().hangs[-1].state is HangState.UNFINISHED, what="the end of the hang")

    monkeypatch.setattr(Trader, "consult", stuck)
    asyncio.run(trade())
