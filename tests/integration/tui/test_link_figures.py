"""The figures that the verdicts on multiplexing and 0-RTT take from a swarm's links."""

from __future__ import annotations

import asyncio

import pytest

from core.model.toggles import pressed
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until
from tui.view import ViewBuilder

pytestmark = [pytest.mark.slow, pytest.mark.virtual]


@pytest.mark.quic
@pytest.mark.full  # In CI, `swarm/test_toggles_on_the_wire.py` checks the streams and handshakes.
def test_x_changes_the_streams_in_use_and_z_the_resumed_handshakes(tmp_path):
    async def trade():
        async with virtual_swarm(tmp_path, toggles="b,m", pace="4/s", pattern_count=50) as swarm:
            builder = ViewBuilder()

            def change():
                snapshot = swarm.snapshot()
                return builder.update(snapshot, snapshot.taken_ns).change

            async def press(key):
                await swarm.cycles(8)
                change()
                builder.note_own_change()
                toggles = pressed(swarm.snapshot().toggles, key)
                await swarm.client.set_toggles(toggles)
                await until(lambda: change() and change().after == toggles, what=f"a verdict on {key}")

            async def reconnect():
                swarm.kill("gateway")
                await until(lambda: change().links.after.reconnects == 4, what="every node's reconnect")

            await press("x")
            assert change().links.before.streams == 1
            await until(lambda: change().links.after.streams > 2, what="several streams")
            await press("x")
            await until(lambda: change().links.after.streams == 1, what="one stream")
            await reconnect()
            await press("z")
            await reconnect()
            return change().links

    before, after = asyncio.run(trade())
    assert (before.resumed, after.resumed) == (0, 4)
