"""Paper trading has no stop orders. A strategy's stops are watched there, and the user is not warned of that."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.protection import Cover
from core.model.records import Severity
from core.observe.client.positions.outcomes import lost_protection
from core.observe.client.positions.protection import protections
from tests.support.virtual import daily_swarm as daily
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

STRATEGY = """\
from tradetui import Strategy, Targets


class Hold(Strategy):
    def signals(self, market):
        return Targets([{side}], sizes=0.1, rebalance=False, stop_loss=0.05, take_profit=0.08)
"""
OVERDUE_S = 12
"""Longer than a position may lack a stop order that should rest."""


@pytest.mark.parametrize("gain", [-6, 9], ids=["stop", "target"])
@pytest.mark.parametrize(("side", "account"), [(1, "spot"), (-1, "margin")])
@pytest.mark.ci_cases("-1-margin-stop", "-1-margin-target")
def test_a_level_is_watched_without_a_warning_and_acts_within_the_bar(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, side: int, account: str, gain: int
) -> None:
    monkeypatch.setattr(daily, "STRATEGY", STRATEGY.format(side=side))

    async def trade() -> None:
        async with daily.daily_swarm(tmp_path, [100], is_paper=True, account=account) as (swarm, exchange):
            swarm.skip_to_close()
            await until(lambda: side * swarm.snapshot().positions[0].quantity > 0, what="the position")
            await asyncio.sleep(OVERDUE_S)
            snapshot = swarm.snapshot()
            assert protections(snapshot)["AAAUSDT"].cover is Cover.WATCHED
            assert not lost_protection(snapshot)
            assert [each.text for each in snapshot.events if each.severity != Severity.INFO] == []
            exchange.control.inject(f"price AAAUSDT {100 + gain * side}")
            await until(lambda: not swarm.snapshot().positions[0].quantity, 3, "the exit")

    asyncio.run(trade())
