"""A profile names the toggles under which it was sampled, waits for a distant cycle, and finds a folder."""

from __future__ import annotations

import asyncio

import pytest

from core.model.toggles import BASELINE, OPTIMISED
from tests.support.cycle_profile import write_profile
from tests.support.tui.pilot import SIZES, drive, settle
from tui.actions.profile import profile_shown


def test_a_profile_has_the_toggles_of_its_cycles_and_not_those_of_the_moment(tmp_path):
    write_profile(tmp_path, {"orders;gateway;check": 1}, toggles=OPTIMISED.as_dict())
    assert profile_shown(tmp_path, None, BASELINE).title.endswith("all on")


@pytest.mark.slow
def test_on_long_bars_the_profile_says_when_it_is_due_and_can_be_cancelled(monkeypatch):
    monkeypatch.setattr("tui.actions.profile.next_cycle_s", lambda snapshot, now_ns: 1_800.0)

    async def body(app, client, pilot):
        client.export_gate = asyncio.Event()
        await pilot.press("e")
        text = await settle(app, pilot)
        assert "profile in 30 min" in text
        assert "waits for the next cycle, due in 30 min" in text
        await pilot.press("e")
        assert "the profile was cancelled" in await settle(app, pilot)
        assert app.unsettled == []

    drive(SIZES[0], body)


@pytest.mark.slow
def test_an_export_that_cannot_be_written_goes_to_the_sessions_folder(tmp_path):
    (tmp_path / "file").touch()

    async def body(app, client, pilot):
        app.profiles.directory = tmp_path / "file" / "profiles"
        client.session.directory = tmp_path
        await pilot.press("e")
        await settle(app, pilot)
        assert client.exports == [(tmp_path / "profiles", 2.0)]
        assert any("goes to the session's folder" in each.message for each in app._notifications)

    drive(SIZES[0], body)
