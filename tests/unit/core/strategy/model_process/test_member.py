"""A fitted strategy behaves like any other member of a node's ensemble."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.node_status import FitState
from core.model.toggles import parse_toggles
from tests.support.state.model_desk import model, model_desk

pytestmark = pytest.mark.usefixtures("models")


def test_parameters_switches_spans_prints_and_faults(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    code = model("""
        size = parameter(0.1)
        short = switch("short")
        def start(self, market):
            print("fitting with", self.size)
        def signals(self, market):
            with self.span("inference"):
                return np.full(len(market), (-self.size if self.short else self.size) / (1 - market.step))
    """)

    async def run() -> None:
        async with model_desk(tmp_path, code, strategy_parameters="size=0.2") as desk:
            desk.state.parameters = {"size": 0.5}
            desk.state.toggles = parse_toggles("baseline,t=on")
            assert set((await desk.fit_and_consult(0)).said.votes.ravel()) == {-0.5}
            assert [name for name, _, _ in desk.trader._ensemble.parts] == ["model", "model/inference"]
            assert "model.py prints: fitting with 0.2" in desk.events
            assert (await desk.fit_and_consult(1)).said.is_silent
            assert desk.status.fault.startswith("model.py, line 14: ZeroDivisionError")
            assert (desk.status.steps, desk.status.silent, desk.status.parameters[0].value) == (2, 1, 0.5)

    asyncio.run(run())
    assert "model.py failed at step 1:\nTraceback" in capsys.readouterr().err


def test_a_held_step_depends_on_no_earlier_call(tmp_path: Path) -> None:
    async def run() -> None:
        async with model_desk(tmp_path, model("signals = lambda self, m: Targets([1] * 20, stop_loss=0.1)")) as desk:
            await desk.fit_and_consult(0)
            held = await desk.consult(0, held=True)
            assert (held.is_held, held.said.is_silent, held.said.options) == (True, True, None)
            assert not held.said.votes.any()
            assert (await desk.consult(0)).said.votes.all()

    asyncio.run(run())


def test_the_imported_class_decides_where_each_of_several_strategies_runs(tmp_path: Path) -> None:
    fitted = model("fast = switch('fast')")
    plain = fitted + "Model.fit_history = Model.refit_every = 0"
    hidden = fitted.replace("= 30", "= int(30)").replace("= 10", "= int(10)")

    async def run() -> None:
        async with model_desk(tmp_path, fitted, plain, hidden) as desk:
            assert [each.fit is not None for each in desk.trader.strategies] == [True, False, True]
            assert [each.switches[0].key for each in desk.trader.strategies] == ["t", "u", "v"]
            assert (await desk.consult(0)).said.votes[0].tolist() == [0, 1, 0]
            await desk.trader.models.wait(1)
            assert desk.trader.takes_time
            await desk.trader.foresee(1)
            assert desk.trader._user.follower_signals().votes[0].tolist() == [1, 1, 1]

    asyncio.run(run())


def test_a_recording_that_is_too_short_for_the_fit_is_reported(tmp_path: Path) -> None:
    async def run() -> None:
        async with model_desk(tmp_path, model(f"fit_history = {10**6}")) as desk:
            assert (await desk.fit_and_consult(0)).is_held
            assert desk.fit.state is FitState.TOO_FEW_BARS
            assert "not called at 1 of 1 steps, because there were too few bars" in desk.status.warnings[0]

    asyncio.run(run())


def test_a_failed_import_disables_the_strategy(tmp_path: Path) -> None:
    async def run() -> None:
        async with model_desk(tmp_path, model("1 / 0")) as desk:
            assert not desk.trader.is_loaded
            assert (await desk.fit_and_consult(0)).said.is_silent
            assert desk.events[0].startswith("model.py, line 8: ZeroDivisionError")

    asyncio.run(run())
