"""The key `i`, and the monitor's statistics across a change of the condition."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from core.model.conditions import OUTSIDE_VENUE, Condition
from core.model.records import SwarmSnapshot
from core.observe.analysis.drift import DriftTracker
from core.session.store import SessionError
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.view import ViewBuilder


def changed_after(before: int, after: int) -> SwarmSnapshot:
    snapshot = FakeSession(cycles=before + after).snapshot()
    later = [replace(each, condition=Condition.REGION) for each in snapshot.cycles[before:]]
    return replace(snapshot, cycles=(*snapshot.cycles[:before], *later), condition=Condition.REGION)


@pytest.mark.parametrize("after", [0, 7])
def test_tables_and_percentiles_count_only_the_current_condition(after):
    snapshot = changed_after(50, after)
    view = ViewBuilder().update(snapshot, snapshot.taken_ns, with_percentiles=True)
    assert view.table.cycles == after
    assert view.histogram_cycles == after


def test_a_new_condition_is_not_drift():
    cycles = changed_after(40, 100).cycles
    slowed = [replace(each, wall_ms=10.0 if each.condition is Condition.NONE else 50.0) for each in cycles]
    look = DriftTracker(window_cycles=30).update(slowed)
    assert not look.drifting
    assert look.condition is Condition.REGION


@pytest.mark.parametrize("keys", [("2",), ("down", "down", "enter")])
def test_the_dialog_shows_the_numbers_and_sends_the_choice(keys):
    async def body(app, client, pilot):
        client.set_condition = AsyncMock(return_value="done")
        await pilot.press("i")
        text = " ".join((await settle(app, pilot)).split())
        for each in Condition:
            assert f"{each} {each.effect} {' '.join(each.effect.favours)}" in text
        await pilot.press(*keys)
        client.session.captions += Condition.REGION.captions
        assert f"Runs with  {Condition.REGION.description}" in await settle(app, pilot)
        client.set_condition.assert_awaited_once_with(Condition.REGION)

    drive(SIZES[0], body)


def test_each_refusal_gives_its_reason():
    async def body(app, client, pilot):
        async def response_to(*keys: str) -> str:
            await pilot.press(*keys)
            await pilot.pause()
            return app.note

        client.set_condition = AsyncMock(side_effect=SessionError("ann is in control"))
        await pilot.press("i", "1")
        await settle(app, pilot)
        assert [each.message for each in app._notifications] == ["ann is in control"]
        client.read_only = True
        assert "read-only" in await response_to("i")
        client.read_only = False
        app._experiments.start(app.shown(), ("b",), client.session.now_ns)
        assert "an experiment is running" in await response_to("i")
        outside = replace(client.snapshot(), settings={"venue_address": "ws://127.0.0.1:9"})
        client.snapshot = lambda: outside
        assert await response_to("i") == OUTSIDE_VENUE
        client.set_condition.assert_awaited_once()

    drive(SIZES[0], body)
