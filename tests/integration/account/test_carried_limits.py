"""A limit that the operator has lowered lasts until the user edits its setting."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.stops.situation import Stage

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


def test_a_halt_and_a_lowered_limit_last_until_the_user_changes_them(tmp_path, monkeypatch) -> None:
    async def play() -> None:
        async with Stage(tmp_path, monkeypatch, "raft").situation(kept=0) as swarm:
            await swarm.command("limits", "position_notional_max=3000")
            await swarm.command("kill", "--reason", "wrong orders")
            await swarm.account.stop(swarm.rig.swarm)
            await swarm.account.create()
            await swarm.start_new_session()
            assert "keeping position_notional_max = 3,000" in swarm.account.printed
            assert swarm.rig.swarm.snapshot().trading_reason.endswith("wrong orders")
            await swarm.command("resume")
            await swarm.buy()
            assert 25 < swarm.exchange.owned() <= 30

            await swarm.account.stop(swarm.rig.swarm)
            swarm.rig.follow(await swarm.account.start(position_notional_max=20_000))
            swarm.sessions.append(swarm.rig.swarm.session)
            assert "your edited settings replace position_notional_max = 3,000" in swarm.account.printed
            assert swarm.rig.swarm.snapshot().limits["position_notional_max"] == pytest.approx(20_000)

    asyncio.run(play())
