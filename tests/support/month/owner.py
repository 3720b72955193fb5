"""Lets a swarm trade bar by bar, and has every fill and stop order of the account judged."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Collection
from decimal import Decimal
from pathlib import Path

import pytest

from core.model.state.signed_changes import TradingState
from core.session.store.market import live_market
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
CLOSING_TRADE_S = 0.002
"""A stop that filled in the millisecond of the closing trade would change the close, and with it the signal."""
PLACEMENT_S_MAX = 5.0
BOOKING_S_MAX = 2.0
"""A sale between bars reaches the monitor within this time. It is too short for a reconciliation to hide a fault."""
DIP_S = 0.05
QUOTE_INTERVAL_S = 0.11
"""The exchange publishes a moved price within this time. No gateway could see a shorter dip."""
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
        stops = dict(stop_loss={loss}, trailing_stop={trailing}, within_bar={within_bar})
        return Targets(signals, sizes=read_size(), rebalance=False, **stops)
"""


class Owner:
    def __init__(
        self,
        account: VirtualAccount,
        folder: Path,
        *,
        prices: Prices,
        chance: random.Random,
        bar_s: int,
        resting: Collection[str],
    ) -> None:
        """`resting` names the assets that can have stop orders. If there are none, stops act at the close."""
        self.account = account
        self.exchange = ExchangeSide(account.venue, account.machine.network)
        self.judges = {asset: PositionJudge(value_max=0.13 * CASH) for asset in ASSETS}
        self.chance = chance
        self.bar_s = bar_s
        self.stops = Stops(loss=0.02, trailing=0.03)
        self.resting = resting
        self.within_bar = bool(resting)
        self.bars_closed = 0
        self.swarm: VirtualSwarm | None = None
        self._strategy = folder / "strategy" / "odd_cents.py"
        self._model = folder / "model.txt"
        self._prices = prices
        self._first_bar = 0
        """The bar that is step 0 of the current session."""
        self._strategy.parent.mkdir()
        self.repair_model()
        for asset in ASSETS:
            if self.within_bar and asset not in resting:
                self.exchange.refuse_stop_orders(asset)

    def damage_model(self) -> None:
        self._model.write_text("", encoding="utf-8")

    def repair_model(self) -> None:
        self._model.write_text("0.1", encoding="utf-8")

    async def start(self) -> None:
        """Start a new session. The time that this takes counts towards the minute of a passed stop."""
        source = STRATEGY.format(model=str(self._model), within_bar=self.within_bar, **vars(self.stops))
        self._strategy.write_text(source, encoding="utf-8")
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
            await asyncio.sleep(-time.time() % self.bar_s - CLOSING_TRADE_S)
            self.account.machine.suspend(CLOSING_TRADE_S + 0.001)
            self.exchange.catch_up()
            for asset, judge in self.judges.items():
                judge.bar_closed(self._prices.closes[asset][self.bars_closed], time.time(), self.stops)
            self.bars_closed += 1

    async def trade_bars(self, count: int = 1) -> None:
        for _ in range(count):
            await self.close_bars()
            await asyncio.sleep(FIRST_REPORT_S)
            await until(self._has_followed_signals, what="the purchases and sales that the signals call for")
            await self.await_stops()
            await self.await_protection()
            await self.await_books()

    async def await_recovery(self) -> None:
        """Wait until the signals are followed, and every member, stop and position is back after a fault."""

        def has_recovered() -> bool:
            snapshot = self.swarm.snapshot()
            is_whole = snapshot.venue == "connected" and all(node.reachable for node in snapshot.nodes)
            return (
                is_whole and not snapshot.orders_in_doubt and self._has_followed_signals() and not self._missing_stops()
            )

        await until(has_recovered, SALE_S_MAX, what=lambda: f"the recovery; {self._missing_stops()}", every_s=0.2)
        await self.await_stops()
        await self.await_protection()
        await self.await_books()

    def last_close(self, asset: str) -> float:
        return self._prices.closes[asset][self.bars_closed - 1]

    async def dip(self, assets: Collection[str], depth: float = 0.01) -> None:
        """Move prices for a moment to the fraction `depth` below their stops. A negative depth stays above them."""
        for asset in assets:
            judge = self.judges[asset]
            price = judge.level(self.stops) * (1 - depth)
            judge.price_reached(price, time.time(), self.stops)
            self.exchange.move_price(asset, price)
        await asyncio.sleep(self.chance.uniform(0.0, DIP_S))
        if any(asset not in self.resting for asset in assets):
            await asyncio.sleep(QUOTE_INTERVAL_S)
        for asset in assets:
            self.exchange.move_price(asset, self.last_close(asset))
        self.check_fills()

    async def await_protection(self) -> None:
        """Wait until each position that can have a stop order has one, of its size and at its level."""
        await until(lambda: not self._missing_stops(), PLACEMENT_S_MAX, what=lambda: "; ".join(self._missing_stops()))

    def _missing_stops(self) -> list[str]:
        self.check_fills()
        missing = []
        for asset in self.resting:
            judge = self.judges[asset]
            orders = self.exchange.resting_stops(asset)
            if judge.is_open and not any(judge.is_protected_by(order, self.stops) for order in orders):
                missing.append(f"a stop for {judge.owned} {asset} at {judge.level(self.stops):.3f}, not {orders}")
        return missing

    async def await_books(self, timeout_s: float = BOOKING_S_MAX) -> None:
        await until(self._books_agree, timeout_s, what="the account's positions in the books")

    def _books_agree(self) -> bool:
        return all(self.judges[asset].is_position(booked) for asset, booked in self.booked().items())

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
            orders = self.exchange.resting_stops(asset)
            assert asset in self.resting or not orders, f"{asset} should have no stop order: {orders}"
            judge.check_stop_orders(orders)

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
