"""A follower waits for a log entry, but not for ever."""

from __future__ import annotations

import asyncio

from core.node.log_progress import LogProgress
from tests.support.state.machine import make_state


def test_a_waiter_wakes_at_its_entry_and_gives_up_without_it() -> None:
    async def work() -> None:
        state = make_state()
        progress = LogProgress(state)
        waiter = asyncio.create_task(progress.reached(2, 60))
        for index in (1, 2):
            await asyncio.sleep(0.001)
            assert not waiter.done()
            state.applied_index = index
            progress.advanced()
        assert await waiter
        assert not await progress.reached(3, 0.001)

    asyncio.run(work())


def test_an_action_runs_as_its_entry_is_applied_unless_that_is_too_late() -> None:
    state, ran = make_state(), []
    progress = LogProgress(state)
    for name, index, timeout_s in (("now", 0, 60), ("later", 2, 60), ("too late", 1, -1)):
        progress.when_reached(index, timeout_s, lambda name=name: ran.append((name, state.applied_index)))
    for state.applied_index in (1, 2, 3):
        progress.advanced()
    assert ran == [("now", 0), ("later", 2)]
