"""A short month of daily bars, in which the owner meddles with the swarm's account while the exchange makes trouble.

The month has rounds of four bars. In each, the swarm buys afresh, and then random events follow in a random order.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import math
import random
import time
from collections.abc import Awaitable, Callable, Iterable
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.local.journal import journal_path
from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import Alert
from core.observe.recorder.notify.sender import Alerter
from core.session.process.waiting import wait_until
from tests.support.agreement.rig import BYZANTINE, HEALTHY_BARS, RAFT, Rig, steady, trading
from tests.support.month.shared_judge import SharedAccountJudge
from tests.support.stops.exchange import Requests
from tests.support.stops.situation import KEPT, STRATEGY, TARGETS
from tests.support.waiting import until

SYMBOL = "AAAUSDT"
ALERT_S_MAX = 60.0
OWNER_PAUSE_S = 60
BOOKING_S = 10
"""Entries pause until a trade by hand is booked."""
PAUSES_S = (0.0, 0.05, 0.3, 1.5)
NOTICE_S = 3.0
"""Time for the swarm to act on what it has just learnt, including a reading of the balances."""

Event = Callable[[], Awaitable[None]]


def write_closes(chance: random.Random, rounds: int) -> list[float]:
    """Return the closes. The price rises after each signal, sometimes so far that the stop lies beyond the band."""
    closes = [steady(bar) for bar in range(HEALTHY_BARS)]
    for _ in range(rounds):
        price = chance.uniform(95, 105)
        risen = price * chance.choice([1.05, 1.1, 1.22])
        closes += [price, price, risen, risen * chance.uniform(0.99, 1.01)]
    return closes + closes[HEALTHY_BARS:]  # A round may have to be repeated.


class SharedAccount:
    """Plays the owner, the strategy and the exchange."""

    def __init__(self, rig: Rig, folder: Path, patch: pytest.MonkeyPatch, chance: random.Random) -> None:
        scale = rig.account.venue.exchange.scale
        self._lot = Fraction(scale.lots[0].step)
        self._tick = float(scale.ticks[0].step)
        self.judge = SharedAccountJudge(lot=self._lot, size=TARGETS["sizes"])
        self.story: list[str] = []
        self._rig = rig
        self._account = rig.account
        self._inject = rig.account.venue.control.inject
        self._folder = folder
        self._chance = chance
        # These are dealt, not drawn, so that even a short month has each.
        self._delays = itertools.cycle(chance.sample([True, False], 2))
        self._stop_losses = itertools.cycle(chance.sample([0.02, 0.3, math.inf], 3))
        self._requests = Requests(patch)
        self._troubles = contextlib.ExitStack()
        self._throttled_until_s = 0.0
        self._traded_by_hand_s = -math.inf
        self._heard: set[str] = set()
        """The kinds of alert that were sent, or whose cause persisted, since all losses were last explained."""
        self._is_halted = False
        patch.setattr(Alerter, "tell", lambda alerter, found: self._hear(alerter, found))

    async def play_round(self) -> None:
        if not await self._enter():
            # Days pass here in a second, so the swarm may not have learnt yet that a halt or a pause has ended.
            await self._rig.trade_bars()
            assert await self._enter(), "no entry with a stop order in two rounds"
        for event in self._draw_events():
            self._note(event.__name__.strip("_").replace("_", " "))
            await event()
            self._judged()
            await asyncio.sleep(self._chance.choice(PAUSES_S))
        await self._end_troubles()
        await self._await_explanations()
        self._account.machine.suspend(OWNER_PAUSE_S)
        await asyncio.sleep(NOTICE_S)
        await self._let_the_price_fall()
        self._judged()
        await asyncio.sleep(NOTICE_S)
        await self._await_explanations()
        await self._tidy_up()

    def _draw_events(self) -> list[Event]:
        """Return the events of a round. Coins move one way only, because the swarm sees just the net change."""
        chance = self._chance
        on_stop = chance.choice([self._cancel_the_stop, self._amend_the_stop, self._replace_the_stop, None])
        on_coins = chance.choice([self._sell_by_hand, self._sell_by_hand, self._buy_by_hand, self._deposit, None])
        if on_stop in (self._amend_the_stop, self._replace_the_stop) and on_coins != self._sell_by_hand:
            on_coins = None
        trouble = chance.choice([self._refuse_stops, self._refuse_sales, self._halt, self._limit_the_rate, None])
        fall = chance.choice([self._let_the_price_fall, None])
        events = [each for each in (on_stop, on_coins, trouble, fall, self._close_a_bar) if each is not None]
        chance.shuffle(events)
        if chance.random() < 0.5:
            down, up = sorted(chance.sample(range(len(events) + 1), 2))
            events.insert(up, chance.choice([self._resume_the_session, self._start_a_new_session]))
            events.insert(down, chance.choice([self._crash, self._stop_the_swarm]))
        return events

    # The strategy

    async def _enter(self) -> bool:
        """Begin a new signal, and return whether a stop order rests. The entry may be refused until the price rises."""
        self._want(signals=0)
        await self._rig.trade_bars()
        self._judged().signal_ended()
        self._want(signals=1)
        is_delayed = next(self._delays)
        self._note("a delayed entry" if is_delayed else "an entry")
        if is_delayed:
            with self._requests.refusing("LIMIT"):
                await self._rig.bars(1, wait_s=1.0)
        else:
            await self._rig.trade_bars()
        await self._rig.trade_bars()
        has_entered = await wait_until(lambda: self._judged().stop is not None, BOOKING_S, 0.1)
        self.judge.settle()
        self.judge.alerted(self._heard)  # A gap at the close may have fired the new stop already.
        self._heard.clear()
        return has_entered

    async def _close_a_bar(self) -> None:
        """Close the round's last bar. The strategy loses its stop, tightens it, or moves it beyond the price band."""
        stop_loss = next(self._stop_losses)
        self._note(f"stop_loss={stop_loss}")
        self._want(signals=1, stop_loss=stop_loss)
        await self._rig.close_bar()

    def _want(self, **changes: object) -> None:
        (self._folder / "targets.json").write_text(json.dumps(TARGETS | changes), encoding="utf-8")

    # The owner

    async def _cancel_the_stop(self) -> None:
        if stop := self._judged().stop:
            await self._request("order.cancel", orderId=stop.number)

    async def _amend_the_stop(self) -> None:
        if stop := self._judged().stop:
            await self._request("order.amend.keepPriority", orderId=stop.number, newQty=self._part_of(stop.lots - 1))

    async def _replace_the_stop(self) -> None:
        if stop := self._judged().stop:
            await self._request("order.cancel", orderId=stop.number)
            terms = {"quantity": self._part_of(stop.lots), "stopPrice": f"{0.98 * self._price():.2f}"}
            await self._request("order.place", side="SELL", type="STOP_LOSS", **terms)

    async def _sell_by_hand(self) -> None:
        if self._chance.random() < 0.5:
            await self._cancel_the_stop()
        lots = self._judged().position or 50 / self._lot
        await self._request("order.place", side="SELL", type="MARKET", quantity=self._part_of(lots))

    async def _buy_by_hand(self) -> None:
        await self._request("order.place", side="BUY", type="MARKET", quantity=str(self._chance.randint(5, 50)))

    async def _deposit(self) -> None:
        self._inject(self._chance.choice(["deposit AAA 80", "deposit USDT 5000"]))

    def _part_of(self, lots: Fraction | int) -> str:
        return str(max(1, math.floor(lots * self._lot * self._chance.choice([1, 1, 0.6, 0.3]))))

    async def _request(self, method: str, **parameters: object) -> None:
        try:
            await self._account.request(method, symbol=SYMBOL, **parameters)
        except ConnectorError as error:  # The exchange's troubles hit the owner too.
            self._note(f"{method} failed: {error}")

    async def _tidy_up(self) -> None:
        """Cancel the owner's orders, and allow the entries that an incident has switched off."""
        for order in self._judged().open_orders():
            if not order.is_by_swarm:
                await self._account.request("order.cancel", symbol=SYMBOL, orderId=order.number)
        await asyncio.sleep(max(0.0, self._traded_by_hand_s + BOOKING_S - time.monotonic()))
        await until(self._has_booked_departures, what="the booking of the coins that have left", every_s=0.5)
        if self._rig.swarm.snapshot().trading != TradingState.ACTIVE:
            await self._rig.swarm.client.change_trading(TradingState.ACTIVE, "")

    def _has_booked_departures(self) -> bool:
        """Return whether the books claim no kept coin. No timer fires during the leap to the next bar."""
        (row,) = self._rig.swarm.snapshot().positions
        return row.quantity <= self._judged().position * self._lot

    async def _crash(self) -> None:
        await self._account.crash(self._rig.swarm)

    async def _stop_the_swarm(self) -> None:
        await self._account.stop(self._rig.swarm)

    async def _resume_the_session(self) -> None:
        self._rig.follow(await self._account.resume(self._rig.swarm.session))

    async def _start_a_new_session(self) -> None:
        await self._end_troubles()  # A start refuses a halted symbol.
        self._rig.follow(await self._account.start())

    # The exchange

    async def _refuse_stops(self) -> None:
        self._troubles.enter_context(self._requests.refusing("STOP_LOSS"))

    async def _refuse_sales(self) -> None:
        self._troubles.enter_context(self._requests.refusing("LIMIT"))

    async def _halt(self) -> None:
        self._inject(f"halt {SYMBOL}")
        self._is_halted = True

    async def _limit_the_rate(self) -> None:
        self._inject("throttle 3s")
        self._throttled_until_s = time.time() + 4  # The exchange rounds the pause that it asks for up.

    async def _end_troubles(self) -> None:
        self._troubles.close()
        if self._is_halted:
            self._inject(f"resume {SYMBOL}")
            self._is_halted = False
        await asyncio.sleep(max(0.0, self._throttled_until_s - time.time()))

    async def _let_the_price_fall(self) -> None:
        """Trade below every stop order, and below a stop of 5 % that is only watched."""
        if not self._is_halted:
            triggers = [order.trigger_ticks for order in self._judged().open_orders() if order.trigger_ticks]
            lowest_ticks = min([0.95 * self.judge.entry_ticks, *triggers])
            self._inject(f"price {SYMBOL} {0.99 * lowest_ticks * self._tick:.2f}")

    def _price(self) -> float:
        return self._account.venue.exchange.closes[0] * self._tick

    # The judgement

    def _judged(self) -> SharedAccountJudge:
        trades_before = self.judge.counts["trades by hand"]
        self.judge.read(journal_path(self._folder / "exchange").read_bytes())
        if self.judge.counts["trades by hand"] > trades_before:
            self._traded_by_hand_s = time.monotonic()
        return self.judge

    def _hear(self, alerter: Alerter, found: Iterable[Alert]) -> None:
        """Take the place of `Alerter.tell`, which the recorder calls every second."""
        found = list(found)
        for alert in found:
            self._note(f"alert: {alert.text}")
        self._heard |= {*(alert.kind for alert in found), *alerter.watch.standing}

    async def _await_explanations(self) -> None:
        def are_explained() -> bool:
            self._judged().alerted(self._heard)
            return not self.judge.unexplained_losses()

        await until(
            are_explained, ALERT_S_MAX, lambda: f"an alert about {self.judge.unexplained_losses()}", every_s=0.5
        )
        self._heard.clear()

    def _note(self, text: str) -> None:
        self.story.append(f"{time.monotonic():.2f} s: {text}")


async def play_month(folder: Path, patch: pytest.MonkeyPatch, *, seed: int, rounds: int) -> SharedAccountJudge:
    """Play the rounds, and return the judge. A broken promise raises AssertionError, with the story."""
    # The pauses between stop orders must pass during a leap in time, as they would in a real minute.
    patch.setattr("core.orders.gateway.stops.keeper.time", SimpleNamespace(monotonic=time.time))
    chance = random.Random(seed)
    closes = write_closes(chance, rounds)
    targets = folder / "targets.json"
    targets.write_text(json.dumps(TARGETS), encoding="utf-8")
    strategy = folder / "strategy" / "scripted.py"
    strategy.parent.mkdir()
    strategy.write_text(STRATEGY.format(file=str(targets)), encoding="utf-8")
    async with trading(
        folder,
        patch,
        {"AAA": lambda bar: closes[bar] if 0 <= bar < len(closes) else steady(bar)},
        None,
        toggles=chance.choice([RAFT, BYZANTINE]),
        exchange=(f"--balance=AAA={KEPT}", "--price-range=0"),  # The range would hold up a sale after a deep fall.
        step="1d",
        strategy=str(strategy),
    ) as rig:
        account = SharedAccount(rig, folder, patch, chance)
        try:
            for _ in range(rounds):
                await account.play_round()
        except (AssertionError, TimeoutError) as failure:
            orders = map(str, list(account.judge.orders.values())[-8:])
            failure.add_note("\n  ".join(["The story:", *account.story[-30:], *orders, *rig.swarm.events()[-15:]]))
            raise
    return account.judge
