"""After a downtime or an outage, a swarm finds the touch of a stop in the bars that it did not see."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.observe.client.positions.outcomes import fired_stops
from tests.support.agreement.rig import HEALTHY_BARS, PATIENCE_S, steady, trading
from tests.support.stops.exchange import Requests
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


@pytest.mark.parametrize("cut", ["all", "orders", "nothing"])
@pytest.mark.parametrize("dip", ["before", "after"])
@pytest.mark.ci_cases("after-all")
def test_an_entry_that_is_booked_late_is_stopped_only_by_a_dip_after_its_fill(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, dip: str, cut: str
) -> None:
    monkeypatch.setattr(BinanceConnector, "enforces_deadlines", False)
    requests = Requests(monkeypatch)
    entering = "Targets(ones * (close > 98), sizes=0.1, rebalance=False, stop_loss=0.05)"
    closes = {"AAA": lambda bar: 97 if bar < HEALTHY_BARS else 100}

    async def main() -> None:
        async with trading(tmp_path, monkeypatch, closes, entering) as rig:

            def dip_and_recover() -> None:
                for price in (90, 100):
                    rig.account.venue.control.inject(f"price AAAUSDT {price}")

            requests.lose_next("LIMIT")
            await rig.close_bar()
            await until(lambda: rig.swarm.snapshot().orders_in_doubt, what="the doubt")
            # The exchange runs in the process of the test.
            links = {"all": rig.swarm.cut("test"), "orders": rig.swarm.cut("gateway", ["test"])}
            with links.get(cut, contextlib.nullcontext()):
                await asyncio.sleep(4 if cut in links else 0)  # The gateway gives a silent connection up after 3 s.
                events = [dip_and_recover, requests.deliver_lost]
                for event in events if dip == "before" else reversed(events):
                    await rig.bars(1, wait_s=0.2)
                    event()
                await rig.bars(2, wait_s=0.2)
            await until(lambda: len(rig.all_orders()) > 1, 60, rig.summary)
            if dip == "before":
                await rig.trade_bars()
                assert await rig.held() > 90, rig.summary()
            else:
                await until(lambda: not any(rig.accounts()[-1].positions_e8), PATIENCE_S, rig.summary)

    asyncio.run(main())
