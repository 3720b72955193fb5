"""The guided tour on a swarm."""

from __future__ import annotations

import asyncio

import pytest

from core.model.conditions import Condition
from core.model.toggles import parse_toggles
from core.observe.analysis.results.change import Context
from core.observe.analysis.results.measures import Figures
from core.observe.analysis.statistics import by_toggles
from core.observe.analysis.tour import STEPS, Tour
from tests.support.processes.swarm import running_swarm
from tests.support.tiers import sized
from tui.results import ResultTracker

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(300)]


@pytest.mark.full
def test_each_step_shows_in_the_counts_and_the_swarm_outlives_its_leader(tmp_path):
    async def session():
        async with running_swarm(tmp_path, toggles="p", pattern_count=50) as swarm:
            tour, told = Tour(swarm.client, step_s=sized(1.0, full=2.0)), []
            await tour.run(told.append)
            assert (told, swarm.snapshot().toggles) == ([], parse_toggles("p"))
            tracker = ResultTracker()
            return tour, tracker.update(swarm.snapshot(), (), at_once=True), swarm.snapshot().cycles

    tour, table, cycles = asyncio.run(session())
    rows = {row.toggles: row for row in table.present.rows if not row.is_continuation}
    assert all(rows[step.toggles].gain is not None for step in STEPS[1:5])
    narrow = table.table_of(Context(Condition.NARROW_LINK))
    assert narrow.row_between(STEPS[5].toggles, STEPS[6].toggles).gain is not None
    off, batched, compact, *_ = (rows[step.toggles].figures for step in STEPS[:5])
    byzantine, raft = (Figures.of(by_toggles(cycles)[step.toggles], 1.0) for step in STEPS[2:4])
    assert off.rounds >= 20 > 2 >= batched.rounds
    assert compact.bytes_on_wire < batched.bytes_on_wire
    assert raft.messages < byzantine.messages
    assert tour.pause_s > 0.0
