"""A limit that the operator has lowered outlasts a crash."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.stops.situation import Stage

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


def test_a_lowered_limit_lasts_until_the_operator_stops_the_swarm(tmp_path, monkeypatch) -> None:
    async def play() -> None:
        async with Stage(tmp_path, monkeypatch, "raft").situation(kept=0) as swarm:
            await swarm.command("limits", "position_notional_max=3000")
            for _ in range(2):
                await swarm.account.crash(swarm.rig.swarm)
                await swarm.start_new_session()
                assert "this session keeps position_notional_max = 3,000" in swarm.account.printed
            await swarm.buy()
            assert 25 < swarm.exchange.owned() <= 30

            await swarm.account.stop(swarm.rig.swarm)
            await swarm.start_new_session()
            assert "position_notional_max = 3,000, which does not carry over" in swarm.account.printed
            assert swarm.rig.swarm.snapshot().limits["position_notional_max"] > 20_000

    asyncio.run(play())
