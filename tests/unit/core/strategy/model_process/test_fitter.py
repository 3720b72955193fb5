"""Fits are begun, abandoned, repeated and reported, in virtual time."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import numpy as np
import pytest

from core.model.fit_events import fitted_text
from core.model.node_status import FitState
from tests.support.state.model_desk import live_data, model, model_desk
from tests.support.state.trader import DATA
from tests.support.strategy_models import VirtualModels

pytestmark = pytest.mark.virtual


def test_each_period_of_each_lap_gets_one_fit_on_the_bars_before_it(tmp_path: Path, models: VirtualModels) -> None:
    async def run() -> None:
        models.fit_s = lambda node: 600.0
        async with model_desk(tmp_path, model("def start(self, market): self.seen = market.closes")) as desk:
            fits = desk.trader.models
            first = fits.model_id(20)
            assert (await desk.consult(0)).is_held
            for step in (first, first + 9, first + 10, first + DATA.layout.steps_per_lap):
                assert not (await desk.fit_and_consult(step)).is_held
                row = DATA.layout.row_of(fits.model_id(step))
                np.testing.assert_array_equal(models.strategy().seen, DATA.closes(row - 30, row))
            assert desk.fit.fits == 3
            last_bar_ns = DATA.time_ns(DATA.layout.row_of(first) - 1)
            assert desk.events[0] == fitted_text("model.py", bars=30, last_bar_ns=last_bar_ns, duration_s=600.0)
            assert f"{desk.events[0]}, lap 2" in desk.events

    asyncio.run(run())


def test_a_failed_fit_is_reported_once_and_repeated_with_bounded_back_off(
    tmp_path: Path, models: VirtualModels
) -> None:
    attempts_s: list[float] = []
    models.fit_s = lambda node: attempts_s.append(time.monotonic()) or 0.0

    async def run() -> None:
        code = model("def start(self, market): assert os.path.exists(__file__ + '.ok'), 'no luck'")
        async with model_desk(tmp_path, code) as desk:
            assert await desk.trader.models.wait(0) is FitState.FAILED
            assert (await desk.consult(0)).is_held
            await asyncio.sleep(1_000)
            assert desk.fit.problem == "model.py, line 8: AssertionError: no luck"
            assert (len(desk.events), desk.fit.held_steps, desk.status.silent) == (1, 1, 0)
            (tmp_path / "model.py.ok").touch()
            await asyncio.sleep(300)
            assert not (await desk.consult(0)).is_held
            assert (desk.fit.problem, desk.fit.held_steps) == ("", 0)

    asyncio.run(run())
    assert np.diff(attempts_s).round().tolist() == [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]


def test_live_fits_that_outlast_their_periods_are_abandoned(tmp_path: Path, models: VirtualModels) -> None:
    async def run() -> None:
        models.fit_s = lambda node: 700.0
        async with model_desk(tmp_path, model(), data=live_data()) as desk:
            link = models.links[0]
            for step in (0, 10, 20):
                assert not desk.fit.problem
                desk.trader.models.begin(step)
                await asyncio.sleep(600)
            assert "abandoned after 600.0 s" in desk.events[0]
            assert "cannot catch up: each takes longer than the 600.0 s" in desk.fit.problem
            assert models.links[0] is link
            link.is_interruptible = False
            assert await desk.trader.models.wait(30) is FitState.READY
            assert link.ended.done()
            assert not (await desk.consult(30)).said.is_silent

    asyncio.run(run())


def test_a_slow_call_costs_the_model_only_if_it_cannot_be_interrupted(tmp_path: Path, models: VirtualModels) -> None:
    code = model("signals = lambda self, market: time.sleep([0.5, 999][market.step % 2]) or np.ones(len(market))")

    async def run() -> None:
        async with model_desk(tmp_path, code.replace("refit_every = 10", "")) as desk:
            assert (await desk.fit_and_consult(1)).said.is_silent
            assert "signals took more than 1 s and was stopped" in desk.status.fault
            with pytest.raises(TimeoutError):  # as when the node stops leading
                await asyncio.wait_for(desk.consult(2), 0.1)
            assert not (await desk.consult(4)).said.is_silent
            assert desk.fit.fits == 1
            models.links[0].is_interruptible = False
            await desk.consult(5)
            await desk.consult(6)
            assert "still computing an earlier step" in desk.status.fault
            await asyncio.sleep(35)
            assert "could not be interrupted for 30 s" in desk.events[-2]
            assert not (await desk.consult(8)).said.is_silent

    asyncio.run(run())
