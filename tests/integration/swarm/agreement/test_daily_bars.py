"""A live daily bar has the date that it has in a file, except in a session that an earlier release has started."""

from __future__ import annotations

import asyncio

import pytest

from tests.support.agreement.rig import steady, trading

pytestmark = [pytest.mark.virtual, pytest.mark.slow]
DAY_S = 86_400
ON_EVEN_DAYS = "Targets(ones * (market.time.astype('datetime64[D]').astype(int) % 2 == 0), sizes=0.1, rebalance=False)"


def test_a_live_daily_bar_has_its_date(tmp_path, monkeypatch) -> None:
    async def trade() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, ON_EVEN_DAYS, step="1d") as rig:
            (bought_s,) = [each.time_s for each in rig.all_orders() if each.side > 0]
            closed_day = int(bought_s // DAY_S) - 1
            assert closed_day % 2 == 0

    asyncio.run(trade())
