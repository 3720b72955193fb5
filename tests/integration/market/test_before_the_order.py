"""Work that a live step's orders do not need stays out of their way."""

from __future__ import annotations

import asyncio

import pytest

from core.strategy.memory.bank import ReasoningBank
from tests.support.agreement.rig import AUTO, BYZANTINE, HEALTHY_BARS, LONG_ABOVE_98, falling, trading

pytestmark = pytest.mark.virtual


def note_calls(patch, owner, name, note):
    function = getattr(owner, name)

    def noted(*arguments, **options):
        note(name)
        return function(*arguments, **options)

    patch.setattr(owner, name, noted)


def test_an_order_waits_for_no_screen_and_no_needless_search(tmp_path, monkeypatch):
    async def trade():
        # In this mode the opinions precede the commit, so the leader has nothing else to wait for.
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, BYZANTINE) as rig:
            leader = rig.begin_fault()
            calls = []
            note_calls(monkeypatch, ReasoningBank, "vector_search", calls.append)
            note_calls(monkeypatch, leader._orders, "_messages", calls.append)
            note_calls(monkeypatch, leader._endpoint, "_on_flushed", calls.append)
            note_calls(monkeypatch, leader._results, "_decided", calls.append)
            await rig.trade_bars()
            assert len(rig.orders()) == 1
            assert "vector_search" not in calls
            sent_at = calls.index("_on_flushed", calls.index("_messages"))
            assert calls.index("_decided") > sent_at, " ".join(calls)
            assert leader._results.row().step == rig.first_step + HEALTHY_BARS

    asyncio.run(trade())


def test_a_raft_follower_stores_the_entry_before_it_judges(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, AUTO) as rig:
            follower = next(node for number, node in rig.nodes.items() if number != rig.leader)
            calls = []
            note_calls(monkeypatch, follower._agreement.shell, "_on_synced", calls.append)
            note_calls(monkeypatch, follower._trader, "judge", calls.append)
            await rig.trade_bars()
            assert calls[:2] == ["_on_synced", "judge"]

    asyncio.run(trade())


def test_several_agents_are_weighted_by_the_memory_from_the_first_step(tmp_path, monkeypatch):
    two_agents = "Targets(np.ones((len(market), 2)), sizes=0.1)\n\n    agents = ('one', 'two')"
    searches = []
    note_calls(monkeypatch, ReasoningBank, "vector_search", searches.append)

    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, two_agents, AUTO) as rig:
            assert rig.orders()
            assert len(searches) == rig.swarm.last_cycle

    asyncio.run(trade())
