"""Screen 3 on a swarm: two modes on one scale, a slow node, and the loss of the leader."""

from __future__ import annotations

import asyncio
import re
import time

import pytest

from core.model.records import Fault
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until
from tui.cli.running import new_app

pytestmark = [pytest.mark.slow, pytest.mark.virtual]


def test_a_change_of_mode_a_slow_node_and_an_election_are_drawn(tmp_path):
    async def watch():
        async with virtual_swarm(tmp_path, toggles="b", pace="4/s", pattern_count=50) as swarm:
            app = new_app(swarm.client, clock_ns=time.time_ns)

            def text():
                """Read the screen even during a change of layout, which `screen_text` refuses."""
                return "\n".join(strip.text for strip in app.screen._compositor.render_strips())

            async def shows(pattern):
                await until(lambda: re.search(pattern, text(), re.S), 30, text, every_s=0.25)
                await until(lambda: {len(line) for line in text().split("\n")} == {120}, 1, text)

            async with app.run_test(size=(120, 40)):
                app.simulate_key("3")
                await shows(
                    "4 of 4 nodes vote, and 3 are needed: the swarm can lose 1 more.*Byzantine  6 message delays"
                )
                app.simulate_key("m")
                await shows("4 message delays instead of 6.*Byzantine  6 .*✓ committed.*Raft  4 .*✓ committed")
                leader = await swarm.leader()
                slow = (leader + 1) % 4
                await swarm.client.set_fault(slow, Fault.SLOW)
                await shows(rf"node {slow} [^\n]*slow: \+")
                with swarm.cut(f"node-{leader}"):
                    await shows(r"3 of 4 nodes vote, and 3 are needed: one more loss.*Election of node \d.*✓ elected")

    asyncio.run(watch())
