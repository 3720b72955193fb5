"""A profile names the toggles under which it was sampled, waits for a distant cycle, and finds a folder."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from core.client.client import SwarmClient
from core.model.toggles import BASELINE, OPTIMISED
from core.tracing.cycle_trace import SwarmTrace
from tests.support.tui.fixtures import FOLDED_A, FakeSession
from tests.support.tui.pilot import SIZES, drive, settle
from tui.actions.profile import profile_shown


def test_the_export_has_the_leaders_toggles_and_not_those_of_an_older_snapshot(tmp_path):
    client = Mock(read_only=False, snapshot=FakeSession(cycles=3).snapshot, _known_settings=lambda: None)
    client._news = client
    client.trace = AsyncMock(return_value=SwarmTrace(()))
    client.profile = AsyncMock(return_value={"files": {"profile.folded": FOLDED_A}, "toggles": OPTIMISED.as_dict()})
    folder = asyncio.run(SwarmClient.export_profile(client, tmp_path, "", 0.0))
    assert json.loads((folder / "toggles.json").read_bytes())["toggles"] == OPTIMISED.as_dict()
    assert profile_shown(folder, None, BASELINE).title.endswith("all on")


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
