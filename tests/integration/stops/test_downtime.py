"""A resumed session finds the touch of a watched stop in the bars that it did not see."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.observe.client.positions.outcomes import fired_stops
from tests.support.agreement.rig import HEALTHY_BARS, PATIENCE_S, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

HOLD = "Targets(ones, sizes=0.1, rebalance=False, stop_loss=0.05)"


@pytest.mark.parametrize("rests", [False, True], ids=["watched", "resting"])
@pytest.mark.parametrize("missed_closes", [0, 1, 3])
@pytest.mark.ci_cases("3-watched")
def test_a_dip_during_a_reboot_sells_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, missed_closes: int, rests: bool
) -> None:
    async def main() -> None:
        exchange = () if rests else ("--inject", "max-stops AAAUSDT 0")
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, HOLD, exchange=exchange) as rig:
            await rig.account.crash(rig.swarm)
            for price in (94, 100):
                rig.account.venue.control.inject(f"price AAAUSDT {price}")
                await asyncio.sleep(1)
            for _ in range(missed_closes):
                await rig.close_bar()
            rig.follow(await rig.account.resume(rig.swarm.session))
            if not missed_closes:
                await rig.close_bar()
            await until(lambda: not any(rig.accounts()[-1].positions_e8), PATIENCE_S, rig.summary)
            await until(lambda: fired_stops(rig.swarm.snapshot()), 5, "the alert")
            await asyncio.sleep(0.5)
            assert not any("reached its stop loss at" in text for text in rig.swarm.events())
            await rig.trade_bars()
            assert [order.side for order in rig.all_orders()] == [1, -1], rig.summary()

    asyncio.run(main())


def test_a_dip_before_a_late_purchase_does_not_touch_the_raised_level(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    adding = "Targets(ones, sizes=np.where(close > 103, 0.2, 0.02), stop_loss=0.05)"
    closes = {"AAA": lambda bar: steady(bar) if bar < HEALTHY_BARS else 104}

    async def main() -> None:
        async with trading(tmp_path, monkeypatch, closes, adding) as rig:
            held_before = await rig.held()
            await rig.account.crash(rig.swarm)
            missed_step = await rig.close_bar()
            for price in (97, 104):  # The level is 95 now, and above 98 after the purchase at 104.
                await asyncio.sleep(1)
                rig.account.venue.control.inject(f"price AAAUSDT {price}")
            rig.follow(await rig.account.resume(rig.swarm.session))
            await until(lambda: rig.is_settled(missed_step), PATIENCE_S, rig.summary)
            await asyncio.sleep(0.5)
            await rig.trade_bars()
            assert await rig.held() > held_before, rig.summary()

    asyncio.run(main())
