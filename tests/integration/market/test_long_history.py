"""A live strategy gets a `history` that is longer than the bars that a session fetches by default."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.commands.launch.preflight import check_new_session
from core.session.settings import load_settings
from core.strategy.trial.patience import Patience
from tests.support.market.in_turn import flat_market
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class Slow(Strategy):
    history = 2_400

    def signals(self, market):
        is_whole = market.known[:, -2_400:].all(axis=1)
        return Targets(is_whole.astype(float), sizes=0.01 + 0.01 * (market.step % 2))
"""


@pytest.mark.virtual
def test_a_swarm_trades_its_first_bar_on_the_whole_history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    strategy = tmp_path / "slow.py"
    strategy.write_text(STRATEGY, encoding="utf-8")
    flags = "--bar", "1m", "--data", str(flat_market(tmp_path)), "--from", "2500"

    async def trade() -> None:
        async with running_exchange(tmp_path / "exchange", *flags) as (_, address):
            market = {"market": "binance:S00,S01", "market_address": f"http://{address}", "step": "1m"}
            settings = load_settings(strategy=str(strategy), **market)
            _, readiness = await asyncio.to_thread(check_new_session, settings, Patience())
            assert readiness.accept() == ()
            async with virtual_swarm(tmp_path, strategy=str(strategy), **market) as swarm:
                await until(lambda: swarm.snapshot().orders_filled_total == 2, what="a fill of each symbol")
                assert swarm.last_cycle == 1

    asyncio.run(trade())
