"""Drives the monitor with Textual's pilot and reads its screen."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
from rich.cells import cell_len

from core.observe.analysis.interleaved import InterleavedExperiment
from tests.support.tui import fixtures
from tests.support.tui.fixtures import FakeClient, FakeSession
from tui.app import MonitorApp

SNAPSHOTS = Path(__file__).parents[2] / "tui" / "snapshots"
SIZES = ((80, 24), (120, 40), (200, 50))
EACH_SIZE = [
    SIZES[0],
    pytest.param(SIZES[1], marks=pytest.mark.full),
    pytest.param(SIZES[2], marks=[pytest.mark.slow, pytest.mark.full]),
]
"""CI draws the smallest size, where most can go wrong. The test of the stored screens draws all three there too."""


@cache
def _pickled_session(cycles: int, symbols: tuple[str, ...]) -> bytes:
    """Invent a session once for all tests that use the same symbols. Unpickling it is several times as fast."""
    return pickle.dumps(FakeSession(seed=11, cycles=cycles))


def monitor(cycles: int = 120, owns_swarm: bool = True) -> tuple[MonitorApp, FakeClient]:
    session = pickle.loads(_pickled_session(cycles, tuple(fixtures.PRICES)))
    client = FakeClient(session, owns_swarm)
    return MonitorApp(client, Path("profiles"), clock_ns=lambda: session.now_ns, tick_s=0.0), client


def screen_text(app: MonitorApp) -> str:
    """The characters on the screen, line by line."""
    width, height = app.size
    lines = app.screen._compositor.render_strips()
    text = "\n".join("".join(segment.text for segment in line) for line in lines[:height])
    assert all(cell_len(line) == width for line in text.split("\n")), "a line is not as wide as the screen"
    return text


def is_as_stored(name: str, size: tuple[int, int], text: str) -> None:
    path = SNAPSHOTS / f"{name}-{size[0]}x{size[1]}.txt"
    lines = "\n".join(line.rstrip() for line in text.split("\n")) + "\n"
    if os.environ.get("UPDATE_SNAPSHOTS"):
        SNAPSHOTS.mkdir(exist_ok=True)
        path.write_text(lines, encoding="utf-8")
    assert lines == path.read_text(encoding="utf-8"), f"{path.name} has changed"


@contextlib.contextmanager
def utc() -> Iterator[None]:
    """Show times of day in UTC, as the stored screens have them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        time.tzset()
        yield
    time.tzset()


async def settle(app: MonitorApp, pilot) -> str:
    """Let workers and layout finish, draw once more, and read the screen."""
    for _ in range(2):
        await pilot.pause()
        app.tick()
    await pilot.pause()
    return screen_text(app)


def drive(size, body, **options):
    """Run `body(app, client, pilot)` in a monitor of `size`; returns the app after it ended."""

    async def session():
        app, client = monitor(**options)
        async with app.run_test(size=size, notifications=True) as pilot:
            await settle(app, pilot)
            await body(app, client, pilot)
        return app

    return asyncio.run(session())


def play(app: MonitorApp, client: FakeClient, keys: tuple[str, ...]) -> InterleavedExperiment:
    """Run an experiment on the invented session, to its end, without waiting for a clock."""
    session = client.session
    experiment = app._experiments.start(app.live, keys, session.now_ns).experiment
    while not experiment.finished:
        session.toggles = experiment.wanted
        session.advance(1)
        experiment.observe(session.cycles[-1])
    session.toggles = experiment.design.cells[0]
    app._experiments.end(session.now_ns)
    return experiment
