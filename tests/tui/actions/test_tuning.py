"""The key T on the invented session: its progress, its end, how it stops, and where it is refused."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.model.toggles import BASELINE, Consensus
from tests.support.tui.pilot import SIZES, drive, settle

pytestmark = pytest.mark.slow


async def trade_until(app, client, is_done):
    session = client.session
    while not is_done():
        session.advance(8)
        await asyncio.sleep(0.02)


def messages(app) -> str:
    return " ".join(each.message for each in app._notifications)


def test_a_tuning_shows_its_progress_and_ends_on_the_conclusion_in_byzantine_mode(monkeypatch):
    monkeypatch.setattr("core.observe.analysis.tuning.tuner._built_in_keys", lambda _: ["b"])
    monkeypatch.setattr("core.observe.analysis.tuning.tuner.TOTAL_S", 0.0)

    async def body(app, client, pilot):
        await pilot.press("3", "space", "T")
        assert "Timing the first setting." in await settle(app, pilot)
        await trade_until(app, client, lambda: client.session.toggles.consensus is Consensus.RAFT)
        text = await settle(app, pilot)
        assert "Trying Raft, which trusts every node." in text
        assert "Last trial: batching on:" in text
        assert all(f"\n{bar} " in text for bar in ("first", "best"))
        await trade_until(app, client, lambda: not app.tuning.is_running)
        await settle(app, pilot)
        assert app.current_mode == "compare"
        assert "--toggles b,m=raft" in messages(app)
        assert "The swarm now runs with b." in messages(app)
        assert client.session.toggles == replace(BASELINE, batching=True)
        assert len(client.kept) == len(app.live.results) == 4

    drive(SIZES[0], body)


@pytest.mark.parametrize("keys", [("s",), ("T",), ("K", "K")])
def test_any_key_ends_the_tuning_and_the_trial_is_taken_back(keys):
    async def body(app, client, pilot):
        await pilot.press("T")
        await trade_until(app, client, lambda: client.session.toggles != BASELINE)
        await pilot.press(*keys)
        await app.tuning.work.wait()
        await settle(app, pilot)
        assert ("trading is halted" if "K" in keys else "first result (stopped by hand)") in messages(app)
        assert (client.session.toggles, client.pressed, app.current_mode) == (BASELINE, [], "monitor")

    drive(SIZES[0], body)


def test_leaving_the_monitor_takes_the_trial_back():
    async def body(app, client, pilot):
        await pilot.press("T")
        await trade_until(app, client, lambda: client.session.toggles != BASELINE)
        assert await app.settle() == []
        assert client.session.toggles == BASELINE

    drive(SIZES[0], body)


def test_a_swarm_that_may_trade_for_real_is_not_tuned():
    cases = [
        ({"settings": {"venue_address": "ws://127.0.0.1:1"}}, {}, "trades at an outside venue"),
        ({"hosts": {"node-0": "a:1"}}, {}, "several hosts"),
        ({"trading": "reducing"}, {}, "Trading is reducing"),
        ({}, {"may_stop": False}, "another machine"),
        ({}, {"read_only": True}, "read-only"),
    ]

    async def body(app, client, pilot):
        for changes, attributes, reason in cases:
            client.fixed = replace(client.session.snapshot(), **changes)
            vars(client).update(attributes)
            await pilot.press("T")
            await settle(app, pilot)
            assert reason in messages(app)
            assert app.tuning.work is None

    drive(SIZES[0], body)
