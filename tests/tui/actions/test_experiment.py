"""The key that settles the last toggle change, and the ways in which an experiment ends."""

import re
from dataclasses import replace

import pytest

from core.model.toggles import BASELINE, OPTIMISED, DtwKernel, pressed
from tests.support.sessions.interleaved import BATCHED, ended, record, with_late_fills
from tests.support.tui.pilot import SIZES, drive, settle
from tui.dialogs.new_code import PlainPythonDialog

pytestmark = pytest.mark.slow


def test_settling_alternates_before_and_after_until_the_monitor_closes():
    async def body(app, client, pilot):
        await pilot.press("A")
        assert "nothing to settle" in await settle(app, pilot)
        await pilot.press("m")
        await settle(app, pilot)
        client.session.advance(20)
        await settle(app, pilot)
        await pilot.press("A")
        assert "Byzantine → Raft" in await settle(app, pilot)
        assert app._experiments.running.experiment.design.cells == (BASELINE, pressed(BASELINE, "m"))
        await pilot.press("A")
        assert "already running" in await settle(app, pilot)
        await app.settle()
        assert client.kept[0]["failure"] == "the monitor was closed"
        assert client.session.toggles == pressed(BASELINE, "m")

    drive(SIZES[1], body)


def test_settling_asks_before_it_returns_to_the_plain_python_kernel():
    async def body(app, client, pilot):
        for kernel in (DtwKernel.PYTHON, DtwKernel.NUMBA):
            client.session.toggles = replace(BASELINE, dtw_kernel=kernel)
            client.session.advance(20)
            await settle(app, pilot)
        await pilot.press("A")
        assert isinstance(app.screen, PlainPythonDialog)

    drive(SIZES[1], body)


@pytest.mark.parametrize("size", SIZES[:2])
@pytest.mark.ci_cases("size0")
def test_enter_asks_before_it_keeps_worse_fills(size):
    async def body(app, client, pilot):
        ended(app._experiments.start(app.live, ("b",), 1).experiment, with_late_fills)
        app._experiments.end(2)
        await pilot.press("2")
        text = " ".join((await settle(app, pilot)).replace("│", "").split())
        for words in ("but fills come 7.00× later", "expired 0 → 192", "keep on despite its fills"):
            assert words in text
        await pilot.press("enter")
        assert "shortens the cycle, but fills" in await settle(app, pilot)
        await pilot.press("enter")
        await settle(app, pilot)
        assert client.session.toggles == BASELINE
        await pilot.press("enter", "y")
        await settle(app, pilot)
        assert client.session.toggles == BATCHED
        await pilot.press("backspace")
        await settle(app, pilot)
        assert client.session.toggles == BASELINE

    drive(size, body)


def test_enter_also_asks_while_the_experiment_runs():
    async def body(app, client, pilot):
        experiment = app._experiments.start(app.live, ("b",), 1).experiment
        for cycle in range(200):
            experiment.observe(with_late_fills(cycle, experiment.wanted))
        await pilot.press("2", "enter")
        assert experiment.accepted is None
        await pilot.press("y")
        await settle(app, pilot)
        assert experiment.accepted == BATCHED

    drive(SIZES[1], body)


def test_settling_two_opposite_keys_reads_from_before_to_after():
    async def body(app, client, pilot):
        after = pressed(BASELINE, "p")
        for toggles in (BATCHED, after):
            client.session.toggles = toggles
            client.session.advance(20)
            await settle(app, pilot)
        await pilot.press("A")
        assert "batching on → off, parallel orders off → on" in await settle(app, pilot)
        await app.settle()
        assert client.session.toggles == after

    drive(SIZES[0], body)


def test_both_values_can_be_chosen_and_the_third_is_restored():
    async def body(app, client, pilot):
        client.session.toggles = OPTIMISED
        client.session.advance(20)
        await settle(app, pilot)
        await pilot.press("a", "s")
        assert "[MessagePack] → [Cap'n Proto]" in await settle(app, pilot)
        await pilot.press("left")
        assert "[MessagePack columns] → [Cap'n Proto]" in await settle(app, pilot)
        await pilot.press("right", "enter")
        await settle(app, pilot)
        cells = app._experiments.running.experiment.design.cells
        assert [cell.serialization for cell in cells] == ["msgpack-columns", "msgpack"]
        assert client.session.toggles in cells
        await app.settle()
        assert client.session.toggles == OPTIMISED

    drive(SIZES[0], body)


def test_choosing_the_plain_python_kernel_asks_first():
    async def body(app, client, pilot):
        await pilot.press("a", "d", "right", "right", "enter")
        assert isinstance(app.screen, PlainPythonDialog)

    drive(SIZES[0], body)


def test_a_setting_that_was_accepted_early_can_be_undone():
    async def body(app, client, pilot):
        await pilot.press("a", "b", "enter")
        await settle(app, pilot)
        experiment = app._experiments.running.experiment
        for cycle in range(200):
            experiment.observe(with_late_fills(cycle, experiment.wanted))
        await pilot.press("enter", "y", "1")
        await app._experimenting.work.wait()
        assert "undoes" in await settle(app, pilot)
        assert client.session.toggles == BATCHED
        await pilot.press("backspace")
        assert "undoes" not in await settle(app, pilot)
        assert client.session.toggles == BASELINE

    drive(SIZES[1], body)


def test_the_dialog_reads_from_off_to_on_gives_a_duration_and_keeps_its_size():
    async def body(app, client, pilot):
        client.session.toggles = replace(OPTIMISED, batching=False)
        client.session.advance(20)
        await settle(app, pilot)
        await pilot.press("a")
        regions = set()
        for key in "bsp":
            await pilot.press(key)
            text = await settle(app, pilot)
            assert re.search(r"parallel orders +off → on", text)
            assert re.search(r"Takes about \d", text)
            regions.add(app.screen.query_one("Vertical").region)
        assert len(regions) == 1
        await pilot.press("enter")
        await settle(app, pilot)
        design = app._experiments.running.experiment.design
        assert not design.cells[0].parallel_orders
        assert design.restored.parallel_orders

    drive(SIZES[0], body)


def test_enter_offers_the_faster_of_two_values_while_a_third_is_in_use():
    async def body(app, client, pilot):
        raft = pressed(BASELINE, "m")
        started = app._experiments.start(app.live, ("m",), 1, {"m": (raft, pressed(raft, "m"))})
        ended(started.experiment, lambda n, each: record(n, 3.0 if each == raft else 9.0, each))
        assert app._experiments.end(2).offers(BATCHED) is None, "that would also turn batching off"
        await pilot.press("2")
        assert "keep Raft   now: Byzantine, not compared" in await settle(app, pilot)
        await pilot.press("enter")
        await settle(app, pilot)
        assert client.session.toggles == raft

    drive(SIZES[0], body)
