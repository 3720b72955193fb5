"""`d` reaches every fast DTW kernel, and plain Python only after a confirmation."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.model.toggles import DtwKernel
from tests.support.tui.pilot import SIZES, drive, settle
from tui.dialogs.new_code import PlainPythonDialog

pytestmark = pytest.mark.slow


async def kernel_after(app, client, pilot, *keys: str) -> DtwKernel:
    await pilot.press(*keys)
    await asyncio.get_running_loop().pass_time(3.0, 0.0)
    await settle(app, pilot)
    return client.session.toggles.dtw_kernel


def test_pressing_d_again_and_again_skips_plain_python():
    async def body(app, client, pilot):
        kernels = [await kernel_after(app, client, pilot, "d") for _ in range(5)]
        assert kernels == ["topk", "auto", "auto", "numba", "batch"]

    drive(SIZES[0], body)


@pytest.mark.parametrize(("answer", "kernel"), [("y", "python"), ("enter", "numba"), ("escape", "auto")])
def test_presses_that_are_still_waiting_lead_to_the_question(answer, kernel):
    async def body(app, client, pilot):
        for _ in range(3):
            app.action_press("d")
        assert await kernel_after(app, client, pilot) == "auto"
        assert "The next DTW kernel is plain Python" in await settle(app, pilot)
        assert await kernel_after(app, client, pilot, answer) == kernel

    drive(SIZES[0], body)


def test_an_experiment_with_plain_python_asks_first():
    async def body(app, client, pilot):
        client.session.toggles = replace(client.session.toggles, dtw_kernel=DtwKernel.AUTO)
        await settle(app, pilot)
        app.action_experiment("d")
        assert "[SIMD] → [auto]" in await settle(app, pilot)
        await kernel_after(app, client, pilot, "right", "enter")
        assert isinstance(app.screen, PlainPythonDialog)
        assert await kernel_after(app, client, pilot, "enter") == "auto"
        assert app._experiments.running is None

    drive(SIZES[0], body)
