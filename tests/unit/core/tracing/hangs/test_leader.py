"""A leader that waits for the user's strategy names the strategy's line."""

from __future__ import annotations

import asyncio
import threading
from unittest.mock import MagicMock

import pytest

from core.model.hangs import HangState
from core.strategy.guarded import GuardedStrategy
from core.tracing.causes.flight_recorder import FLIGHT_RECORDER
from core.tracing.hangs.leader import LeaderHangs
from tests.support.waiting import until


def test_a_strategy_that_hangs_in_its_thread_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FLIGHT_RECORDER, "_loop", MagicMock())
    monkeypatch.setattr("core.tracing.hangs.log.OVERDUE_MIN_MS", 0.0)
    monkeypatch.setattr("core.tracing.hangs.leader.LOOK_NS", 0)
    released = threading.Event()
    hangs = LeaderHangs()

    def signals() -> None:
        released.wait()

    async def lead() -> None:
        strategy = GuardedStrategy(MagicMock(), 600.0, MagicMock())
        cycle = asyncio.create_task(hangs.watch(strategy._call(signals, 600.0, "signals"), 1))
        expected = (f"{__name__}:{signals.__qualname__}:{signals.__code__.co_firstlineno + 1}", "lock_or_sleep")
        try:
            await until(lambda: [(each.where, each.cause) for each in hangs.latest(2)] == [expected], what="the hang")
        finally:
            released.set()
        await cycle

    asyncio.run(lead())
    # The cycle is over, and nobody has noted its success.
    assert [(each.process, each.cycle, each.state) for each in hangs.latest(2)] == [("node-2", 1, HangState.FAILED)]
