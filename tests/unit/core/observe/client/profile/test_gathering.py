from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from core.observe.client.profile import gathering
from core.observe.client.profile.gathered import Gathered


@pytest.mark.parametrize(("next_leader", "former_leader"), [(0, ""), (1, "node-0")])
def test_a_profile_that_restarts_under_another_leader_names_the_first(monkeypatch, next_leader, former_leader):
    names = {0: "node-0", 1: "node-1"}
    empty = {"toggles": {}, "cycles": [], "usual": None, "clocks": {}, "excerpts": [], "samples": {}, "unsampled": {}}
    outcomes = [
        gathering._LeaderLostError("no response"),
        Gathered(leader=next_leader, gateway=100, names=names, **empty),
    ]
    monkeypatch.setattr(gathering._Attempt, "__init__", lambda *_: None)
    monkeypatch.setattr(gathering._Attempt, "run", AsyncMock(side_effect=outcomes))
    monkeypatch.setattr(gathering, "RENEW_S", 0.0)
    news = Mock(snapshot=lambda: Mock(leader=0))
    assert asyncio.run(gathering._gather_now(news, Mock(), Mock(), 2.0)).former_leader == former_leader
