"""Cycles are found rarely, and in the monitor often enough that a sitting of changing screens does not grow."""

from __future__ import annotations

import asyncio
import gc
import subprocess
import sys
import weakref
from math import prod

import pytest

from core.session.process import process_care
from core.session.process.process_care import SCREENS

CHANGES_OF_SCREENS = """
import asyncio, gc, sys
from core.session.process.process_care import SELDOM, SCREENS, tune_garbage_collection
from tests.support.tui.pilot import monitor
from tui.screens import SCREENS as MODES

async def sitting():
    app, client = monitor(cycles=20)
    async with app.run_test(size=(120, 40)) as pilot:
        tune_garbage_collection(SCREENS if sys.argv[1] == "screens" else SELDOM)
        # The first visits build each screen's widgets and caches, which are not garbage.
        for mode in [*MODES] * 3:
            app.action_show(mode)
            await pilot.pause()
        gc.collect()
        before = len(gc.get_objects())
        most = 0
        for _ in range(25):
            for mode in MODES:
                app.action_show(mode)
                await pilot.pause()
            most = max(most, len(gc.get_objects()) - before)
    print(most)

asyncio.run(sitting())
"""


@pytest.mark.slow
def test_what_was_frozen_is_not_reported_as_leaked_at_the_end() -> None:
    code = (
        "import duckdb; from core.session.process.process_care import *;"
        " duckdb.connect().close(); tune_garbage_collection()"
    )
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, check=True)
    assert ended.stderr == b""


def most_objects(thresholds: str) -> int:
    """Return the largest growth in objects over 25 visits to every screen, in a process of its own."""
    done = subprocess.run(
        [sys.executable, "-c", CHANGES_OF_SCREENS, thresholds],
        capture_output=True,
        text=True,
        check=True,
        encoding="utf-8",
    )
    return int(done.stdout)


def test_a_quarter_of_a_million_objects_wait_at_most() -> None:
    assert prod(SCREENS) <= 250_000


@pytest.mark.slow
@pytest.mark.full  # It measures the effect of the thresholds that the test above checks.
def test_a_sitting_of_changing_screens_leaves_less_that_waits() -> None:
    # The count is a sawtooth: a young generation, and its survivors until the next full collection.
    assert most_objects("screens") < 2 * SCREENS[0] < most_objects("seldom")


@pytest.mark.slow
def test_small_steps_free_young_garbage_at_once_and_old_garbage_when_memory_grows(monkeypatch) -> None:
    class Loop:
        def __init__(self) -> None:
            self.itself = self

    async def steps() -> None:
        for _ in range(3 * process_care.GROWTH_CHECK_STEPS):
            await asyncio.sleep(0)

    async def run() -> None:
        collector, kept = asyncio.create_task(process_care.collect_in_small_steps()), Loop()
        young, old = weakref.ref(Loop()), weakref.ref(kept)
        await steps()
        del kept
        await steps()
        assert (young(), type(old())) == (None, Loop)
        ballast = [object() for _ in range(2 * process_care.GROWTH_BLOCKS_MAX)]
        await steps()
        assert old() is None, len(ballast)
        collector.cancel()

    monkeypatch.setattr(process_care, "COLLECT_INTERVAL_S", 0)
    gc.collect()
    gc.disable()
    try:
        asyncio.run(run())
    finally:
        gc.enable()
