"""A new session starts with what a bot of release 0.7 really holds and has earned, not with its whole lots."""

from __future__ import annotations

import asyncio
from decimal import Decimal
from pathlib import Path

import pytest

from core.observe.ledger.chain import read_ledger
from core.session.store.takeover import read_opening
from tests.support.sessions.stored import stored_account
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


def test_the_position_its_profit_and_the_days_loss_are_exact(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The stored session bought 99 at about 100. The commission left 98.901, and it booked 98."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))

    async def trade() -> None:
        async with stored_account("0.7-stop", tmp_path) as (account, _):
            paid = float(100_000 - await account.balance("USDT"))
            swarm = await account.start()
            assert "taking over 98.901 AAAUSDT" in account.printed
            loss = paid - 98.901 * read_opening(swarm.session).marks[0] / 100
            assert f"0.01%, which is {loss:.2f} " in account.printed
            await account.trade_bars(swarm, 2)
            (row,) = swarm.snapshot().positions
            assert row.quantity == pytest.approx(98.901)
            assert row.realised + row.unrealised == pytest.approx(98.901 * row.mark_price - paid, abs=0.01)

            account.venue.control.inject("price AAAUSDT 80")
            await until(lambda: swarm.snapshot().positions[0].quantity < 1, what="the sale by the stop order")
            await account.stop(swarm)
            assert await account.balance("AAA") == Decimal("500.901")
            assert read_ledger(swarm.session).transfers == []

    asyncio.run(trade())
