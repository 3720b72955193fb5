"""Backspace takes back this monitor's toggle changes, and no others."""

from __future__ import annotations

import asyncio

import pytest

from core.model.toggles import BASELINE, OPTIMISED, DtwKernel, parse_toggles, pressed
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.actions.undo import UndoStack
from tui.keys import UNBOUND, parse_keys


async def agree(_):
    return True


def stack_after(keys: str) -> tuple[UndoStack, FakeClient]:
    """Return the stack after `keys` were sent, none of which the snapshots show yet."""
    client = FakeClient(FakeSession(cycles=1))
    stack = UndoStack(client, lambda: 0, reported_s=0.0001)
    for key in keys:
        stack.add(stack.expected(), pressed(stack.expected(), key))
    return stack, client


def test_undo_waits_for_the_report_of_quick_keys():
    stack, client = stack_after("bm")

    async def undo():
        asyncio.get_running_loop().call_soon(setattr, client.session, "toggles", parse_toggles("b,m=raft"))
        await stack.undo(agree)

    asyncio.run(undo())
    assert client.session.toggles == parse_toggles("b")


def test_a_refused_key_is_skipped():
    stack, client = stack_after("bm")
    client.session.press("b")
    asyncio.run(stack.undo(agree))
    assert client.session.toggles == BASELINE


def test_another_operators_toggles_stay():
    stack, client = stack_after("b")
    client.session.toggles = OPTIMISED
    assert asyncio.run(stack.undo(agree)).startswith("nothing to undo")
    assert client.session.toggles == OPTIMISED


def test_undo_is_offered_only_for_an_own_change():
    stack, client = stack_after("b")
    assert stack.can_undo(parse_toggles("b"))
    assert not stack.can_undo(OPTIMISED)
    client.read_only = True
    assert not stack.can_undo(parse_toggles("b"))


def test_a_stored_binding_of_backspace_wins():
    assert parse_keys("help=backspace") == {"help": "backspace", "undo": UNBOUND}


@pytest.mark.slow
def test_backspace_undoes_presets_and_choices_and_asks_before_plain_python():
    async def body(app, client, pilot):
        client.session.toggles = parse_toggles("d=python")
        await pilot.press("d", "m", "9", "9")
        for expected in ("d=numba,m=raft", "d=numba"):
            await pilot.press("backspace")
            await settle(app, pilot)
            assert client.session.toggles == parse_toggles(expected)
        for answer, kernel in (("n", DtwKernel.NUMBA), ("y", DtwKernel.PYTHON)):
            await pilot.press("backspace")
            assert "Slow down trading?" in await settle(app, pilot)
            await pilot.press(answer)
            await settle(app, pilot)
            assert client.session.toggles.dtw_kernel is kernel
        await pilot.press("backspace")
        assert "nothing to undo" in await settle(app, pilot)

    drive(SIZES[0], body, cycles=5)
