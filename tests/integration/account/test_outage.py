"""Exits go on without an operator, judged by the exchange's balances."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

import pytest

from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import alerts
from core.observe.client.flatten import flatten
from tests.support.agreement.rig import LONG_ABOVE_98, steady, trading
from tests.support.tiers import sized
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

STRATEGY = """\
from tradetui import Strategy, Targets


class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0, 1.0], sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=False)
"""


@pytest.fixture
def flags(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    (tmp_path / "hold.py").write_text(STRATEGY, encoding="utf-8")
    return {"market": "binance:AAAUSDT,BNBUSDT", "strategy": str(tmp_path / "hold.py")}


async def wait_for_sale(account: VirtualAccount, asset: str, timeout_s: float) -> None:
    async with asyncio.timeout(timeout_s):
        while await account.balance(asset) >= 1:
            await asyncio.sleep(1)


@pytest.mark.parametrize(
    ("step", "bars", "gateways", "low"), [("1d", 1, 1, 90), ("1h", 24, 2, 70), ("1d", 1, 1, 20)], ids=str
)
@pytest.mark.ci_cases("1d-1-1-90")
def test_a_stop_that_was_passed_during_an_outage_sells_when_the_link_is_back(
    tmp_path: Path, flags: dict[str, object], step: str, bars: int, gateways: int, low: int
) -> None:
    closes = {"AAAUSDT": lambda bar: 100 if bar < 2 else low, "BNBUSDT": lambda bar: 100}
    prices = write_prices(tmp_path / "prices.csv", closes)

    async def trade() -> None:
        async with virtual_account(tmp_path, prices, "--balance", "USDT=100000", step=step, **flags) as account:
            swarm = await account.start(gateways=gateways)
            await account.trade_bars(swarm, 2)
            assert await account.balance("AAA") > 90
            with swarm.cut("test"):  # the exchange runs in this process
                await asyncio.sleep(6)
                for _ in range(bars):
                    swarm.skip_to_close(before_s=-1)
                await asyncio.sleep(sized(2 if gateways == 1 else 60, full=300))
                swarm.kill("gateway")
            await wait_for_sale(account, "AAA", 60)
            assert swarm.snapshot().trading == TradingState.ACTIVE
            assert await account.balance("BNB") > 90

    asyncio.run(trade())


@pytest.mark.ci_cases("None")
@pytest.mark.parametrize("change", [None, "deposit USDT 5000", "withdraw USDT 5000"])
@pytest.mark.events_max(60_000, "the outage must outlast the default of 30 s")
def test_the_entry_of_a_bar_that_closed_in_a_long_outage_follows_by_itself(tmp_path, monkeypatch, change):
    async def trade() -> None:
        closes = {"AAA": lambda bar: 97 if bar < 2 else steady(bar)}
        async with trading(tmp_path, monkeypatch, closes, LONG_ABOVE_98) as rig:
            with rig.swarm.cut("gateway", ["test"]):  # The exchange runs in this process.
                await asyncio.sleep(4)  # The gateway gives a silent connection up after 3 s.
                if change:
                    rig.account.venue.control.inject(change)
                await rig.close_bar()
                await asyncio.sleep(31)
            await until(rig.all_orders, 60, rig.summary)
            cash = await rig.held("USDT")
            await until(lambda: rig.swarm.snapshot().cash == pytest.approx(cash), 2, "books that agree")

    asyncio.run(trade())


def test_a_lock_is_reported_and_commissions_in_bnb_do_not_hold_up_its_exit(
    tmp_path: Path, flags: dict[str, object]
) -> None:
    prices = write_prices(tmp_path / "prices.csv", {"AAAUSDT": lambda bar: 100, "BNBUSDT": lambda bar: 100})
    # Two purchases leave just over a whole number of lots, and the sale of AAA takes the balance below it.
    exchange = ("--balance", "USDT=100000", "--balance", "BNB=10.18", "--fees-in", "bnb")

    async def trade() -> None:
        async with virtual_account(tmp_path, prices, *exchange, **flags) as account:
            terms = {"side": "SELL", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "110"}
            order = await account.request("order.place", symbol="BNBUSDT", **terms)
            swarm = await account.start(reconcile_interval_s=600, existing_holdings="trade")
            await account.trade_bars(swarm)

            def is_reported() -> bool:
                texts = [each.text for each in alerts(swarm.snapshot(), time.time_ns())]
                return "the stop of BNBUSDT cannot act: another order locks coins" in texts

            await until(is_reported, 5, "the alert")
            await account.request("order.cancel", symbol="BNBUSDT", orderId=order["orderId"])
            await flatten(swarm.client, (0, 1), "a test")
            await wait_for_sale(account, "BNB", 3)

    asyncio.run(trade())
