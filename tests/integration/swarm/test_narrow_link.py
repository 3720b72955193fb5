"""The key `s` on a link with a limited rate: what is predicted, against what the swarm then does."""

from __future__ import annotations

import asyncio
from statistics import fmean

import pytest

from core.model.conditions import Condition
from core.model.spans import INDEX
from core.model.state import record_timing
from core.observe.analysis.adviser import Goal, estimate_gains
from core.observe.analysis.statistics import span_table, under
from core.observe.analysis.what_if import what_if
from tests.support.tiers import sized
from tests.support.virtual.swarm import virtual_swarm

pytestmark = pytest.mark.virtual

CYCLES = sized(12, full=40)


async def next_cycles(swarm):
    await swarm.cycles(CYCLES + 2)
    return under(swarm.client.cycles, swarm.snapshot().toggles, CYCLES)


@pytest.mark.parametrize(("toggles", "link"), [("b,m,p", ""), ("b,p,c", ""), ("b,p", "rate=500kbit")])
@pytest.mark.ci_cases("b,m,p-")
@pytest.mark.quic
def test_s_wins_by_as_much_as_was_predicted(tmp_path, toggles, link):
    async def trade():
        async with virtual_swarm(tmp_path, toggles=toggles, link=link, pattern_count=50) as swarm:
            if not link:
                await swarm.client.set_condition(Condition.NARROW_LINK)
            before = await next_cycles(swarm)
            snapshot = swarm.snapshot()
            await swarm.client.press("s")
            return before, snapshot, await next_cycles(swarm)

    before, snapshot, after = asyncio.run(trade())
    gain = fmean(each.wall_ms for each in before) / fmean(each.wall_ms for each in after)
    table = span_table(before)
    limit = what_if(before, snapshot.settings, ["s"])
    assert gain > 1.2
    assert limit.ratio == pytest.approx(gain, rel=0.15)
    assert estimate_gains(before, table, snapshot)["s"][Goal.CYCLE] == pytest.approx(gain, rel=0.15)
    assert any("Mbit/s" in caption or "kbit" in caption for caption in snapshot.captions)


def test_the_serialization_span_counts_the_payloads_of_the_log(tmp_path, monkeypatch):
    async def trade():
        async with virtual_swarm(tmp_path, toggles="b,m,p", pace="4/s", pattern_count=50) as swarm:
            await swarm.cycles(3)
            counted = list(swarm.client.cycles)[-2:]
            monkeypatch.setattr(record_timing, "_count_since", lambda start_ns: None)
            await swarm.cycles(3)
            return counted, list(swarm.client.cycles)[-2:]

    span = INDEX["quic_message_serialization"]
    with_payloads, without = (fmean(each.count[span] for each in cycles) for cycles in asyncio.run(trade()))
    assert with_payloads >= without + 4, "the leader encodes and decodes at least the proposals and one opinion"
