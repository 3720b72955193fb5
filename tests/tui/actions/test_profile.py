"""A profile names the toggles under which it was sampled, and warns if its process hardly had a CPU."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from core.client.client import SwarmClient
from core.model.toggles import BASELINE, OPTIMISED
from core.tracing.cycle_trace import SwarmTrace
from tests.support.tui.fixtures import FOLDED_A, FakeSession
from tui.actions.profile import profile_shown


def test_the_export_has_the_leaders_toggles_and_not_those_of_an_older_snapshot(tmp_path):
    client = Mock(read_only=False, snapshot=FakeSession(cycles=3).snapshot, _known_settings=lambda: None)
    client.trace = AsyncMock(return_value=SwarmTrace(()))
    client.profile = AsyncMock(return_value={"files": {"profile.folded": FOLDED_A}, "toggles": OPTIMISED.as_dict()})
    folder = asyncio.run(SwarmClient.export_profile(client, tmp_path, "", 0.0))
    assert json.loads((folder / "toggles.json").read_bytes())["toggles"] == OPTIMISED.as_dict()
    assert profile_shown(folder, None, BASELINE).title.endswith("all on")


@pytest.mark.parametrize(("cpu_s", "is_warned"), [(0.16, True), (1.5, False), (0.0, False)])
def test_samples_without_a_cpu_are_not_called_work(tmp_path, cpu_s, is_warned):
    (tmp_path / "profile.folded").write_bytes(FOLDED_A)
    (tmp_path / "profile.pyisession").write_text(json.dumps({"cpu_time": cpu_s}))
    assert bool(profile_shown(tmp_path, None, BASELINE, is_swarm=False).overload_warning) is is_warned
