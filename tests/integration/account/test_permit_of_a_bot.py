"""An edited command needs no person while the bot's permit covers it, and takes the permit along."""

from __future__ import annotations

import asyncio

import pytest

from core.exchanges.connectors import live_venue
from core.exchanges.connectors.live_permit import grant_permit, has_permit, permit_files
from core.session.settings import ConfigError
from tests.support.agreement.rig import steady, trading

pytestmark = pytest.mark.virtual


def test_the_permit_passes_to_the_edited_bot(tmp_path, monkeypatch):
    async def play():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, "Targets(ones, sizes=0.5)", capital=10_000) as rig:
            first = rig.swarm.session
            await rig.account.stop(rig.swarm)
            # The exchange stays on loopback, and only counts as another machine.
            monkeypatch.setattr(live_venue, "needs_leave", lambda settings: True)
            monkeypatch.setattr("core.commands.swarm.takeover_questions.needs_leave", lambda settings: True)
            grant_permit(first)
            with pytest.raises(ConfigError, match="no valid permit"):
                await rig.account.repeat(existing_holdings="trade")
            rig.follow(await rig.account.repeat(order_notional_max=9_000))
            second = rig.swarm.session
            assert (has_permit(second, second.settings()), permit_files(first)) == (True, [])

    asyncio.run(play())
