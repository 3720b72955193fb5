"""Lets a swarm trade bar by bar, and has every fill of the account judged."""

from __future__ import annotations

import asyncio
import random
import time
from decimal import Decimal
from pathlib import Path

import pytest

from core.runtime.session.market import live_market
from core.state.signed_changes import TradingState
from tests.support.month.exchange import ExchangeSide
from tests.support.month.judge import SALE_S_MAX, PositionJudge, Stops
from tests.support.month.prices import ASSETS, Prices
from tests.support.virtual.account import VirtualAccount
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

CASH = 100_000
KEPT_AAA = 500
TOGGLES = ("optimised", "optimised,m=raft", "b,p,m=bft")
BEFORE_CLOSE_S = 0.05
FIRST_REPORT_S = 0.155
"""Nodes report nothing for this long after a close, so earlier snapshots would only cost CPU time."""
STRATEGY = """\
from pathlib import Path

import numpy as np
from tradetui import Strategy, Targets


def read_size():
    return float(Path({model!r}).read_text())


class OddCents(Strategy):
    def start(self, market):
        read_size()

    def signals(self, market):
        signals = np.round(market.closes[:, -1] * 100) % 2
        return Targets(signals, sizes=read_size(), rebalance=False, stop_loss={loss}, trailing_stop={trailing})
"""


class Owner:
    def __init__(
        self, account: VirtualAccount, folder: Path, prices: Prices, chance: random.Random, bar_s: int
    ) -> None:
        self.account = account
        self.exchange = ExchangeSide(account.venue, account.machine.network)
        self.judges = {asset: PositionJudge(value_max=0.13 * CASH) for asset in ASSETS}
        self.chance = chance
        self.bar_s = bar_s
        self.stops = Stops(loss=0.02, trailing=0.03)
        self.bars_closed = 0
        self.swarm: VirtualSwarm | None = None
        self._strategy = folder / "strategy" / "odd_cents.py"
        self._model = folder / "model.txt"
        self._prices = prices
        self._first_bar = 0
        """The bar that is step 0 of the current session."""
        self._strategy.parent.mkdir()
        self.repair_model()

    def damage_model(self) -> None:
        self._model.write_text("", encoding="utf-8")

    def repair_model(self) -> None:
        self._model.write_text("0.1", encoding="utf-8")

    async def start(self) -> None:
        """Start a new session. The time that this takes counts towards the minute of a passed stop."""
        self._strategy.write_text(STRATEGY.format(model=str(self._model), **vars(self.stops)), encoding="utf-8")
        self._stay_down()
        self.swarm = await self.account.start(
            strategy=str(self._strategy),
            toggles=self.chance.choice(TOGGLES),
            market_address=self.exchange.market_address,
        )
        self._first_bar = self.bars_closed - live_market(self.swarm.session).step_at(time.time_ns() // 1_000_000)
        await self.await_stops()

    async def resume_session(self) -> None:
        self._stay_down()
        self.swarm = await self.account.resume(self.swarm.session)
        await self.await_stops()

    def _stay_down(self) -> None:
        """Usually let a part of the bar pass, because a session that starts just after a close still trades it."""
        left_s = -time.time() % self.bar_s
        self.account.machine.suspend(self.chance.choice([0.0, 0.1, 0.3, 0.5]) * left_s)
        self.came_up()

    def came_up(self) -> None:
        self.check_fills()
        for judge in self.judges.values():
            judge.came_up(time.time())

    def leap_to_close(self, before_s: float) -> None:
        self.account.machine.suspend(max(0.0, -time.time() % self.bar_s - before_s))

    async def close_bars(self, count: int = 1) -> None:
        for _ in range(count):
            self.check_fills()
            self.leap_to_close(BEFORE_CLOSE_S)
            await asyncio.sleep(-time.time() % self.bar_s + 0.001)
            for asset, judge in self.judges.items():
                judge.bar_closed(self._prices.closes[asset][self.bars_closed], time.time(), self.stops)
            self.bars_closed += 1

    async def trade_bars(self, count: int = 1) -> None:
        for _ in range(count):
            await self.close_bars()
            await asyncio.sleep(FIRST_REPORT_S)
            await until(self._has_followed_signals, what="the purchases and sales that the signals call for")
            await self.await_stops()
            self.check_fills()
            for asset, booked in self.booked().items():
                self.judges[asset].check_books(booked)

    def _has_followed_signals(self) -> bool:
        self.check_fills()
        return all(judge.has_followed_signal for judge in self.judges.values())

    async def await_stops(self) -> None:
        """Wait, without a leap in time, until each passed stop has sold and the swarm has finished the last bar."""
        step = self.bars_closed - 1 - self._first_bar

        def has_sold() -> bool:
            self.check_fills()
            return not any(judge.awaits_stop for judge in self.judges.values())

        def is_booked() -> bool:
            snapshot = self.swarm.snapshot()
            if snapshot.trading == TradingState.HALTED:
                return True
            results = snapshot.results
            return results is not None and results.step >= step and not results.orders_open

        await until(has_sold, SALE_S_MAX, what="the sale of each position whose stop was passed")
        if step >= 0:
            await until(is_booked, what=f"the end of every order of step {step}")

    def booked(self) -> dict[str, Decimal]:
        rows = self.swarm.snapshot().positions
        return {row.instrument.removesuffix("USDT"): Decimal(str(row.quantity)) for row in rows}

    def check_fills(self) -> None:
        for asset, judge in self.judges.items():
            for fill in self.exchange.take_fills(asset):
                judge.check_fill(fill)

    def take_stop_delays_s(self) -> list[float]:
        """Return the delay of each stop that has sold since the last call."""
        delays_s = []
        for judge in self.judges.values():
            delays_s += judge.stop_delays_s
            judge.stop_delays_s.clear()
        return delays_s

    async def check_cash(self) -> None:
        cash = float(await self.account.balance("USDT"))
        await until(
            lambda: self.swarm.snapshot().cash == pytest.approx(cash, abs=0.05),
            what=lambda: f"cash of {cash} in the books, which have {self.swarm.snapshot().cash}",
            every_s=0.5,
        )
