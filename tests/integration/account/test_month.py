"""A month of hourly bars and a year of daily bars on one account, with everything that its owner does meanwhile.

The seed chooses the prices, the order of the incidents and their details. The exchange's record is the judge.
"""

from __future__ import annotations

import asyncio
import random
import time
from decimal import Decimal
from pathlib import Path

import pytest

from core.client.flatten import flatten, what_remains
from core.runtime.session.market import live_market
from core.state.signed_changes import TradingState
from tests.support.tiers import sized
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.virtual.position_judge import PositionJudge, Stops, whole_lots
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.timeout(1_200)]

CASH = 100_000
KEPT = {"AAA": 500, "BBB": 0}
TOGGLES = ("optimised", "optimised,m=raft", "b,p,m=bft")
BEFORE_CLOSE_S = 0.05
STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class OddCents(Strategy):
    def signals(self, market):
        signals = np.round(market.closes[:, -1] * 100) % 2
        return Targets(signals, sizes=0.1, rebalance=False, stop_loss={loss}, trailing_stop={trailing})
"""


def random_closes(chance: random.Random, bars: int) -> list[float]:
    """Return closes that wander around 100. Their last digit is odd, which means long, for most of the time."""
    closes = []
    price = 100.0
    is_long = True
    for _ in range(bars):
        price += chance.gauss(0.02 * (100 - price), 1.0)
        is_long = chance.random() < (0.92 if is_long else 0.5)
        closes.append((2 * round(price * 50) + is_long) / 100)
    return closes


class Owner:
    """Lets a swarm trade bar by bar, causes the incidents, and has every change of the account judged."""

    def __init__(
        self, account: VirtualAccount, strategy: Path, closes: dict[str, list[float]], chance: random.Random, bar_s: int
    ) -> None:
        self.judges = {asset: PositionJudge(Decimal(kept)) for asset, kept in KEPT.items()}
        self.bars_closed = 0
        self.swarm: VirtualSwarm | None = None
        self._account = account
        self._strategy = strategy
        self._closes = closes
        self._chance = chance
        self._bar_s = bar_s
        self._stops = Stops(loss=0.02, trailing=0.03)

    async def start(self) -> None:
        self._strategy.write_text(STRATEGY.format(**vars(self._stops)), encoding="utf-8")
        self.swarm = await self._account.start(strategy=str(self._strategy), toggles=self._chance.choice(TOGGLES))

    async def trade_bar(self) -> None:
        await self._close_bar()
        await self._await_last_bar()
        await self._check_trades()
        for asset, judge in self.judges.items():
            judge.check_complete(self._last_close(asset))
        await self._check_books()

    async def reboot_and_repeat_the_command(self) -> None:
        await self._account.crash(self.swarm)
        await self._miss_bars()
        await self.start()
        await self._check_first_trades()

    async def reboot_and_resume(self) -> None:
        await self._account.crash(self.swarm)
        await self._miss_bars()
        self.swarm = await self._account.resume(self.swarm.session)
        await self._check_first_trades()

    async def lose_power_during_a_cycle(self) -> None:
        await self._close_bar()
        await asyncio.sleep(self._chance.uniform(0.0, 0.1))
        await self._account.crash(self.swarm)
        await self.start()
        await self._check_first_trades()

    async def halt_and_reboot(self) -> None:
        await self.swarm.client.change_trading(TradingState.HALTED, "by the owner")
        await self._account.crash(self.swarm)
        await self.start()
        assert self.swarm.snapshot().trading == TradingState.HALTED
        await self.swarm.client.change_trading(TradingState.ACTIVE, "")

    async def edit_the_strategy(self) -> None:
        await self._account.stop(self.swarm)
        self._stops = Stops(loss=self._chance.choice([0.015, 0.025]), trailing=self._chance.choice([0.025, 0.04]))
        await self.start()
        await self._check_first_trades()

    async def trade_by_hand(self) -> None:
        asset = self._chance.choice(list(KEPT))
        judge = self.judges[asset]
        amount = self._chance.choice([20, -20]) if judge.kept >= 20 else 20
        before = await self._account.balance(asset)
        await self._account.trade_by_hand(f"{asset}USDT", amount)
        judge.traded_by_hand(before, await self._account.balance(asset))

    async def trade_by_hand_between_sessions(self) -> None:
        await self._account.shut_down(self.swarm)
        await self.trade_by_hand()
        await self.start()

    async def flatten_and_resume(self) -> None:
        for judge in self.judges.values():
            judge.flatten_requested()
        async with asyncio.timeout(5):
            await flatten(self.swarm.client, (0, 1), "by the owner")
            await what_remains(self.swarm.client, (0, 1), 5)
        await self._check_trades()
        assert not any(judge.is_open for judge in self.judges.values())
        await self.swarm.client.change_trading(TradingState.ACTIVE, "")

    def _last_close(self, asset: str) -> float:
        return self._closes[asset][self.bars_closed - 1]

    async def _close_bar(self) -> None:
        self._account.machine.suspend(-time.time() % self._bar_s - BEFORE_CLOSE_S)
        await asyncio.sleep(BEFORE_CLOSE_S + 0.001)
        self.bars_closed += 1
        for asset, judge in self.judges.items():
            judge.bar_closed(self._last_close(asset), self._stops)

    async def _miss_bars(self) -> None:
        for _ in range(self._chance.randrange(4)):
            await self._close_bar()

    def _last_step(self) -> int:
        return live_market(self.swarm.session).step_at(time.time_ns() // 1_000_000) - 1

    async def _check_first_trades(self) -> None:
        """A resumed swarm trades the last bar that it missed, and a new one a bar that closed just as it started."""
        if self._last_step() >= 0:
            await self._await_last_bar()
        await self._check_trades()

    async def _await_last_bar(self) -> None:
        step = self._last_step()

        def is_booked() -> bool:
            results = self.swarm.snapshot().results
            return results is not None and results.step >= step and not results.orders_open

        await until(is_booked, what=f"the end of every order of step {step}")

    async def _check_trades(self) -> None:
        for asset, judge in self.judges.items():
            balance = whole_lots(await self._account.balance(asset))
            if balance != judge.kept + judge.owned:
                (trade,) = await self._account.request("myTrades", symbol=f"{asset}USDT", limit=1)
                judge.check_trade(balance, float(trade["price"]), self._last_close(asset), value_max=0.12 * CASH)

    async def _check_books(self) -> None:
        for row in self.swarm.snapshot().positions:
            self.judges[row.instrument.removesuffix("USDT")].check_books(Decimal(str(row.quantity)))

    async def check_cash(self) -> None:
        cash = float(await self._account.balance("USDT"))
        await until(
            lambda: self.swarm.snapshot().cash == pytest.approx(cash, abs=0.05),
            what=lambda: f"cash of {cash} in the books, which have {self.swarm.snapshot().cash}",
        )


INCIDENTS = (
    Owner.reboot_and_repeat_the_command,
    Owner.reboot_and_resume,
    Owner.lose_power_during_a_cycle,
    Owner.halt_and_reboot,
    Owner.edit_the_strategy,
    Owner.trade_by_hand,
    Owner.trade_by_hand_between_sessions,
    Owner.flatten_and_resume,
)


async def trade_with_incidents(owner: Owner, bars: int, chance: random.Random) -> None:
    """Trade `bars` bars, and cause each incident once, while a position is open."""
    due_bars = sorted(chance.sample(range(bars * 9 // 10), len(INCIDENTS)))
    for due_bar, incident in zip(due_bars, chance.sample(INCIDENTS, len(INCIDENTS)), strict=True):
        while owner.bars_closed < due_bar or not any(judge.is_open for judge in owner.judges.values()):
            await owner.trade_bar()
        await owner.check_cash()
        print(f"after bar {owner.bars_closed}: {incident.__name__}")
        await incident(owner)
        await owner.trade_bar()
    while owner.bars_closed < bars:
        await owner.trade_bar()
    await owner.check_cash()


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.prove) for seed in range(1, 20))])
@pytest.mark.parametrize(("step", "bar_s", "bars"), [("1h", 3_600, 720), ("1d", 86_400, 365)], ids=["month", "year"])
@pytest.mark.ci_cases("year-0")
@pytest.mark.events_max(110_000, "eight incidents, most of them with a reboot")
def test_the_account_stays_right(tmp_path, monkeypatch, step, bar_s, bars, seed):
    bars = sized(20, full=bars)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    chance = random.Random(f"{step} {seed}")
    closes = {asset: random_closes(chance, bars + 100) for asset in KEPT}
    columns = {f"{asset}USDT": lambda bar, own=own: own[bar % len(own)] for asset, own in closes.items()}
    prices = write_prices(tmp_path / "prices.csv", columns, bars + 100)
    balances = ("--balance", f"USDT={CASH}", "--balance", f"AAA={KEPT['AAA']}")
    flags = {"market": "binance:AAAUSDT,BBBUSDT", "existing_holdings": "keep"}

    async def trade() -> Owner:
        async with virtual_account(tmp_path, prices, *balances, step=step, **flags) as account:
            owner = Owner(account, tmp_path / "odd_cents.py", closes, chance, bar_s)
            await owner.start()
            try:
                await trade_with_incidents(owner, bars, chance)
            except (AssertionError, TimeoutError) as failure:
                failure.add_note(
                    "\n  ".join([f"The events up to bar {owner.bars_closed}:", *owner.swarm.events()[-10:]])
                )
                raise
            return owner

    owner = asyncio.run(trade())
    assert all(judge.stops_seen for judge in owner.judges.values())
