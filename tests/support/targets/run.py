"""Plays a script on a virtual swarm, and compares the exchange's record with a backtest before each close."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import time
from collections import Counter
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import numpy as np
import pytest

from core.exchanges.local.binance.api import SpotApi
from core.exchanges.local.journal import journal_path
from core.model.state.machine import SwarmState
from core.session.process.waiting import wait_until
from core.strategy.plan.basis import Basis
from net.tasks import cancel_all
from tests.support.agreement.rig import BEFORE_CLOSE_S, HEALTHY_BARS, Rig, trading
from tests.support.processes.swarm import process_ids, running
from tests.support.stops.exchange import PLACE, JudgedExchange
from tests.support.targets.backtest import BarBacktest, Expected
from tests.support.targets.record import Record
from tests.support.targets.script import ASSETS, FALL, JITTER, Bar, Kill, Script, Victim, draw_script

TOLERANCE = 0.02
EXCESS_MAX = 0.005
"""How much more than its order a target may take, as a fraction of it. Commissions in the coin account for this."""
CASH = 1_000_000
"""The smallest order is one coin, so this much cash keeps rounding far below the tolerance."""
PRICE_BAND = 0.01
PATIENCE_S = 180.0
"""The part of an hourly bar that really passes, at most. The machine sleeps through the rest."""
QUIET_S = 1.0
"""How long a bar must stay complete before the leap. An order that is sent twice would come in this time, or with
the next close, where it counts too."""
QUOTE_INTERVAL_S = 0.4
HISTORY_BARS = 252


class Run:
    """Plays the exchange's prices and the faults. Each method raises AssertionError for a broken promise."""

    def __init__(self, rig: Rig, script: Script, folder: Path, patch: pytest.MonkeyPatch) -> None:
        venue = rig.account.venue
        journal = journal_path(folder / "exchange")
        self.counts = Counter[str]()
        self.story: list[str] = []
        self._rig = rig
        self._script = script
        self._exchange = JudgedExchange(venue, journal)
        self._record = Record(journal, venue.exchange.scale)
        self._backtest = BarBacktest(self._state().spec, rig.swarm.session.settings(), venue.exchange.settings)
        self._chance = Random(repr(script))
        self._close_s = 0.0
        self._prices: list[float] = []
        """By instrument, the price around which the exchange quotes."""
        self._expected: list[Expected] = []
        self._stopped: set[int] = set()
        """The instruments whose stop order has fired since the close."""
        self._orders_received = 0
        self._kills_at_orders: list[Kill] = []
        self._resumption: asyncio.Task[None] | None = None
        signed = SpotApi.signed

        def receive(api: SpotApi, method: str, parameters: dict[str, Any], owner: int, now_ms: int) -> Any:
            if method == PLACE and parameters["type"] == "LIMIT":
                self._kill_at_order()
            return signed(api, method, parameters, owner, now_ms)

        patch.setattr(SpotApi, "signed", receive)

    async def play(self) -> None:
        await self._await_rest()
        self._rig.swarm.skip_to_close(BEFORE_CLOSE_S)
        for number, bar in enumerate(self._script.bars, HEALTHY_BARS):
            with self._exchange.thin_book(bar.depth) if bar.depth else contextlib.nullcontext():
                await self._play_bar(number, bar)
            self._rig.swarm.skip_to_close(BEFORE_CLOSE_S)
            self._judge(number)

    async def _play_bar(self, number: int, bar: Bar) -> None:
        """Play from just before the close of bar `number` until the swarm has carried out its decision."""
        bars = range(number + 1 - HISTORY_BARS, number + 1)
        history = np.array([[self._script.close(at, each) for each in bars] for at in range(len(ASSETS))])
        closes = history[:, -1].tolist()
        opens = [round(close * (1 + move), 2) for close, move in zip(closes, bar.moves, strict=True)]
        step = self._rig.first_step + number
        self._expected = self._backtest.trade(self._books(), step, history, opens)
        self._close_s = self._rig.close_s(number)
        self._stopped.clear()
        self._orders_received = 0
        self._kills_at_orders = [kill for kill in bar.kills if kill.at_order]
        self._note(f"bar {number} closes at {closes}: {bar}; a backtest has {self._expected}")
        for asset, (before, close) in zip(ASSETS, history[:, -2:].tolist(), strict=True):
            if close > 0.9 * before:  # A fall through the stops comes as a gap, with the closing trade.
                self._exchange.move(close, asset=asset)
        self._prices = opens
        market = [asyncio.create_task(self._quote())]
        try:
            timed = [self._kill_on_time(kill) for kill in bar.kills if not kill.at_order]
            await asyncio.gather(self._fall(step, bar.fall_after_s), self._sleep_until(0.01), *timed)
            await self._await_rest(step)
        finally:
            self._kills_at_orders = []
            await cancel_all(*market)

    # The exchange

    async def _quote(self) -> None:
        """Open at the new prices before any order arrives, and then refill the books with each small move."""
        await self._sleep_until(0.002)
        while True:
            for asset, price in zip(ASSETS, self._prices, strict=True):
                self._exchange.move(round(price * (1 + self._chance.uniform(-JITTER, JITTER)), 2), asset=asset)
            await asyncio.sleep(QUOTE_INTERVAL_S)

    async def _fall(self, step: int, after_s: float | None) -> None:
        """Fire one stop order, even while its entry is incomplete. The price recovers before the next close.

        The fall waits for the decision, which would otherwise start from other books than the backtest. A position
        that the step reduces is left out: a backtest has sold it at the open, for more.
        """
        if after_s is None:
            return
        await self._sleep_until(after_s)
        await wait_until(lambda: self._state().is_decided(step), PATIENCE_S, 0.1)
        growing = [at for at, each in enumerate(self._expected) if each.after >= each.before]
        if candidates := [at for at in self._record.read().resting_stops() if at in growing]:
            at = self._chance.choice(candidates)
            self._prices[at] = round(FALL * self._prices[at], 2)
            self._exchange.move(self._prices[at], asset=ASSETS[at])
            self._stopped.add(at)
            self.counts["stops within a bar"] += 1
            self._note(f"{ASSETS[at]} falls through its stop")

    # The faults

    async def _kill_on_time(self, kill: Kill) -> None:
        await self._sleep_until(kill.after_s)
        state = self._state()
        self._kill(kill, is_in_flight=any(name not in state.stops.orders for name in state.open_decisions))

    def _kill_at_order(self) -> None:
        self._orders_received += 1
        for kill in self._kills_at_orders:
            if kill.at_order == self._orders_received:
                self._kill(kill, is_in_flight=True)

    def _kill(self, kill: Kill, *, is_in_flight: bool) -> None:
        pids = running(self._pids_of(kill.victim))
        if not pids or (kill.victim is Victim.EVERYTHING and self._is_resuming()):
            return
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self._note(f"killed {kill.victim.name}")
        self.counts["kills"] += 1
        self.counts["kills with orders in flight"] += is_in_flight
        if kill.victim is Victim.EVERYTHING:
            self._resumption = asyncio.create_task(self._resume(kill.down_s))

    def _pids_of(self, victim: Victim) -> list[int]:
        if self._is_resuming():
            return []
        if victim is Victim.EVERYTHING:
            return self._rig.swarm.pids()
        members = process_ids(self._rig.swarm.session)
        nodes = [name for name in members if name.startswith("node-")]
        leader = [name for name in nodes if name == f"node-{self._rig.leader}"]
        gateway = [self._chance.choice([name for name in members if name.startswith("gateway")])]
        names = {
            Victim.LEADER: leader,
            Victim.FOLLOWER: [self._chance.choice([name for name in nodes if name not in leader])],
            Victim.GATEWAY: gateway,
            Victim.RECORDER: ["recorder"],
            Victim.LEADER_AND_GATEWAY: leader + gateway,
            Victim.ALL_NODES: nodes,
        }
        return [members[name] for name in names[victim] if members[name]]

    async def _resume(self, down_s: float) -> None:
        account = self._rig.account
        await account.stop(self._rig.swarm)
        await self._sleep_until(0.01)  # A leap must not pass over the open.
        account.machine.suspend(down_s)
        self._rig.follow(await account.resume(self._rig.swarm.session))

    def _is_resuming(self) -> bool:
        return self._resumption is not None and not self._resumption.done()

    # The judgement

    async def _await_rest(self, step: int = 0) -> None:
        """Wait until all members run, and have carried out `step`, or until `PATIENCE_S` has passed."""
        deadline_s = time.monotonic() + PATIENCE_S
        while await wait_until(partial(self._is_at_rest, step), deadline_s - time.monotonic(), 0.2):
            orders = len(self._record.orders)
            await asyncio.sleep(QUIET_S)
            if self._is_at_rest(step) and len(self._record.orders) == orders:
                return
        self._note("the swarm has not come to rest")

    def _is_at_rest(self, step: int) -> bool:
        if self._is_resuming():
            return False
        if self._resumption is not None:
            self._resumption.result()
        pids = process_ids(self._rig.swarm.session).values()
        if not all(pids) or len(running(pids)) < len(pids) or self._rig.swarm.snapshot().venue != "connected":
            return False
        states = [node._state for node in self._rig.nodes.values()]
        is_open = any(name not in state.stops.orders for state in states for name in state.open_decisions)
        is_done = all(state.is_decided(step) and not state.due_orders() for state in states)
        return is_done and not (is_open or self._differences() or self._wrong_books() or self._lacks_stop())

    def _state(self) -> SwarmState:
        return max((node._state for node in self._rig.nodes.values()), key=lambda state: state.applied_index)

    def _books(self) -> Basis:
        """Return the books from which the backtest starts. They are the swarm's, and must agree with the exchange."""
        assert not self._wrong_books(), self._wrong_books()
        return Basis.of(self._state())

    def _wrong_books(self) -> list[str]:
        state = self._state()
        record = self._record.read()
        booked = state.spec.quantity(state.portfolio.positions).tolist()
        amounts = [*zip(ASSETS, booked, record.owned, strict=True)]
        amounts.append(("USDT", state.portfolio.cash * state.spec.quantum, record.cash))
        return [
            f"the books have {amount} {asset}, and the exchange {real}"
            for asset, amount, real in amounts
            if abs(amount - float(real)) > 0.01
        ]

    def _lacks_stop(self) -> bool:
        """Return whether a stop order has yet to be placed. No timer would fire for that during the leap."""
        distances = self._state().tracks.latest.distances
        resting = self._record.resting_stops()
        held = (at for at, coins in enumerate(self._record.owned) if coins >= 1)
        return any(distances[at].within_bar and distances[at].has_stop and at not in resting for at in held)

    def _differences(self) -> list[str]:
        """Describe each position that is not within `TOLERANCE` of the backtest's."""
        found = []
        for at, expected in enumerate(self._expected):
            held = float(self._record.read().owned[at])
            wanted = 0.0 if at in self._stopped else expected.after
            if abs(held - wanted) >= max(TOLERANCE * wanted, 1):
                found.append(f"{ASSETS[at]}: the swarm holds {held:g}, and a backtest {wanted:g}")
        return found

    def _judge(self, number: int) -> None:
        """Check the positions just before the next close, and the orders since the close of bar `number`."""
        assert not self._differences(), f"bar {number}: {self._differences()}"
        orders = [each for each in self._record.since(self._close_s - BEFORE_CLOSE_S) if not each.is_stop]
        for at, expected in enumerate(self._expected):
            close = self._script.close(at, number)
            purchases = [each for each in orders if each.instrument == at and each.side > 0]
            bought = float(sum(each.filled for each in purchases))
            allowed = max(expected.target - expected.before, 0.0) + EXCESS_MAX * expected.target
            assert bought <= allowed, f"bar {number}: bought {bought:g} {ASSETS[at]} for {expected}"
            dear = [each for each in purchases if float(each.limit_price) > close * (1 + PRICE_BAND) + 1e-9]
            assert not dear, f"bar {number}: {dear} chased the price beyond the band around {close}"
        self.counts["bars"] += 1
        self.counts["orders"] += len(orders)
        self.counts["partial fills"] += sum(0 < each.filled < each.coins for each in orders)

    async def _sleep_until(self, after_close_s: float) -> None:
        await asyncio.sleep(max(0.0, self._close_s + after_close_s - time.time()))

    def _note(self, text: str) -> None:
        self.story.append(f"{time.time() - self._close_s:+.3f} s: {text}")

    def describe(self) -> str:
        """Describe the latest bar for the message of a failure."""
        orders = [
            f"{each.time_s - self._close_s:+.3f} s: {each.name}: {each.side * each.coins:+f} {ASSETS[each.instrument]} "
            f"at {each.limit_price or 'its stop'}, filled {each.filled}"
            for each in self._record.since(self._close_s - BEFORE_CLOSE_S)
        ]
        lines = [str(self._script), *self.story[-8:], *orders[:40], *self._rig.alerts[-5:]]
        return "\n  ".join([*lines, *self._rig.swarm.events()[-25:]])


async def play_seed(folder: Path, patch: pytest.MonkeyPatch, *, seed: int, bars: int) -> Counter[str]:
    """Play the seed's script, and count what happened. A broken promise raises AssertionError, with the story."""
    script = draw_script(seed, bars)
    balances = [f"--balance={asset}={coins}" for asset, coins in zip(ASSETS, script.kept, strict=True)]
    async with trading(
        folder,
        patch,
        {asset: partial(script.close, at) for at, asset in enumerate(ASSETS)},
        script.returns,
        toggles=script.toggles,
        # The range would hold up a sale after a deep fall.
        exchange=(f"--balance=USDT={CASH}", *balances, f"--fees-in={script.fees_in}", "--price-range=0"),
        gateways=script.gateways,
        daily_loss_fraction_max=1,  # Several falls in one day would reach this limit, which ends what is due.
    ) as rig:
        run = Run(rig, script, folder, patch)
        try:
            await run.play()
        except AssertionError as failure:
            failure.add_note(run.describe())
            raise
    return run.counts
