"""A leader that waits for the user's strategy names the strategy's line, and one that warms up is not overdue."""

from __future__ import annotations

import asyncio
import threading
from contextlib import closing
from unittest.mock import MagicMock

import pytest

from core.model.hangs import HangState
from core.observe.client.hangs.description import hang_text
from core.strategy.guarded import GuardedStrategy
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.hangs.leader import WARM_UP_S, LeaderHangs
from tests.support.waiting import until


def test_a_strategy_that_hangs_in_its_thread_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FLIGHT_RECORDER, "_loop", MagicMock())
    monkeypatch.setattr("core.timing.hangs.log.OVERDUE_MIN_MS", 0.0)
    monkeypatch.setattr("core.timing.hangs.leader.LOOK_NS", 0)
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
    assert "was then abandoned" in hang_text(hangs.latest(2)[0])


@pytest.mark.parametrize(("earlier", "limit_s"), [(None, WARM_UP_S), ("optimised", WARM_UP_S), ("baseline", 1.0)])
def test_the_first_cycle_of_a_setup_may_warm_up(
    earlier: str | None, limit_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = MagicMock(return_value=0.0)
    monkeypatch.setattr("core.timing.hangs.leader.time", MagicMock(monotonic=clock))
    hangs = LeaderHangs()
    if earlier:
        hangs.latest(0, earlier)
        hangs.note_success()
    with closing(hangs.watch(asyncio.sleep(0, MagicMock()), 2)):
        clock.return_value = limit_s - 0.5
        assert not hangs.latest(0, "baseline")
        clock.return_value = limit_s
        assert [each.cycle for each in hangs.latest(0, "baseline")] == [2]


def test_a_long_warm_up_does_not_become_the_usual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = MagicMock(return_value=100.0)
    monkeypatch.setattr("core.timing.hangs.leader.time", MagicMock(monotonic=clock))
    hangs = LeaderHangs()
    hangs.note_success()
    with closing(hangs.watch(asyncio.sleep(0, MagicMock()), 2)):
        clock.return_value += WARM_UP_S
        assert [(each.cycle, each.usual_ms) for each in hangs.latest(0)] == [(2, None)]


def test_a_profiled_cycle_is_neither_usual_nor_a_hang_unless_it_stays_overdue_afterwards(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = MagicMock(return_value=100.0)
    profiles: list[object] = []
    monkeypatch.setattr("core.timing.hangs.leader.time", MagicMock(monotonic=clock))
    monkeypatch.setattr("core.timing.hangs.leader.running_profiles", profiles)
    hangs = LeaderHangs()
    for cycle, seconds in enumerate([0.25, 6.0, 6.0], 1):
        with closing(hangs.watch(asyncio.sleep(0, MagicMock()), cycle)):
            clock.return_value += seconds
            assert not hangs.latest(0)
            hangs.note_success()
        profiles[:] = [[]]
    with closing(hangs.watch(asyncio.sleep(0, MagicMock()), 4)):
        clock.return_value += 6.0
        assert not hangs.latest(0)
        profiles.clear()
        clock.return_value += 0.75
        assert not hangs.latest(0)
        clock.return_value += 0.75
        assert [(each.cycle, each.usual_ms) for each in hangs.latest(0)] == [(4, 250.0)]
