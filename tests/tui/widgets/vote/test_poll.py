"""Rounds are requested only while screen 3 is open, and stay long enough to be read."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from tests.support.tui.pilot import SIZES, drive, settle
from tui.widgets.vote.poll import HOLD_NS, SAMPLED_NS


@pytest.mark.slow
def test_requests_follow_the_screen_the_clock_and_the_toggles():
    async def body(app, client, pilot):
        client.rounds = AsyncMock(wraps=client.rounds)

        async def requests_after(duration_ns, *keys):
            await pilot.press(*keys)
            await settle(app, pilot)
            client.session.now_ns += duration_ns
            await settle(app, pilot)
            return client.rounds.await_count

        assert await requests_after(HOLD_NS - 1, "3") == 1
        assert await requests_after(1) == 2
        assert await requests_after(SAMPLED_NS, "m") == 3
        assert await requests_after(3 * HOLD_NS, "space") == 3
        assert "Raft  4 message delays" in await settle(app, pilot)
        assert await requests_after(HOLD_NS, "1", "space") == 3
        client.rounds.side_effect = OSError("disk gone")
        await pilot.press("3")
        assert "cannot read the votes: disk gone" in await settle(app, pilot)

    drive(SIZES[0], body)
