"""A bot trades alike, however often it is stopped, killed, resumed or harmlessly edited between two bars.

The seed chooses the prices and the interruptions. The run that is not interrupted is the judge.
"""

from __future__ import annotations

import asyncio
import itertools
import random
import time
from collections.abc import Sequence
from dataclasses import dataclass
from decimal import Decimal
from enum import Enum, auto
from pathlib import Path

import pytest

from core.market.live.live_market import parse_step
from core.model.orders import STOP_PREFIX
from core.model.scale import scale_of
from core.observe.ledger.chain import read_ledger
from core.orders.accounting.orders.sources import Report, complete_reports, order_sources
from core.session.store import Session
from core.session.store.market import live_market
from tests.support.tiers import sized
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.virtual.stand_ins import RUNNING_MACHINE
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

BAR_S = parse_step("1h") / 1e3
PAUSE_S_MAX = 400
"""A bar has room for two interruptions, with a pause before each stop and each start."""
STOP_BAR = 2
SYMBOLS = ("AAAUSDT", "BBBUSDT")
VENUES = {"exchange": {}, "paper": {"venue_address": "", "venue_keys": "", "starting_cash": 10_000}}
STRATEGY = """
import numpy as np
from tradetui import Strategy, Targets, remembered

class Mine(Strategy):
    history = 5
    rises = remembered(0)

    def signals(self, market):
        self.rises += int(market.closes[1, -1] > market.closes[1, -2])
        signals = [market.step % 5 != 4, (market.step + self.rises) % 3 != 2]
        time, price, reason, bars_ago = market.last_exits
        hours_ago = np.nan_to_num((market.time - time) / np.timedelta64(1, "h"))
        sizes = 0.1 + self.rises / 50 + (reason == "stop loss") / 20 + 0.02 / (1 + bars_ago) + hours_ago / 300
        sizes += np.nan_to_num(price / market.closes[:, -1]) / 50
        # The stop acts only because it does not loosen.
        return Targets(signals, sizes=sizes, stop_loss=0.1 + 0.3 * (market.bars_held > 0), rebalance=False)
"""


class Ending(Enum):
    STOP = auto()
    CRASH = auto()
    CRASH_AGAIN_AT_THE_START = auto()


class Return(Enum):
    SAME_COMMAND = auto()
    START_COMMAND = auto()
    EDITED_COMMENT = auto()
    EDITED_SETTING = auto()


@dataclass(frozen=True, kw_only=True)
class Interruption:
    after_bars: int
    ending: Ending
    way_back: Return
    running_s: float
    down_s: float


@dataclass(frozen=True, kw_only=True)
class Outcome:
    orders: list[tuple[object, ...]]
    entries: list[tuple[object, ...]]
    totals: dict[str, Decimal]


def draw_closes(chance: random.Random, bars: int) -> dict[str, list[float]]:
    """Return random walks. The first symbol falls through its stop in `STOP_BAR`."""
    closes = {}
    for symbol in SYMBOLS:
        moves = [chance.uniform(0.98, 1.025) for _ in range(bars + 2)]
        if symbol == SYMBOLS[0]:
            moves[STOP_BAR] = 0.87  # The exchange's price range lets no sale fill below 0.85.
        closes[symbol] = list(itertools.accumulate(moves, lambda close, move: close * move, initial=100.0))[1:]
    return closes


def draw_interruptions(chance: random.Random, bars: int, count: int) -> list[Interruption]:
    """Return interruptions in their order, at most two in a bar. Every second one edits something."""
    moments = sorted(chance.sample(2 * list(range(bars)), count))
    resumptions = (Return.SAME_COMMAND, Return.START_COMMAND)
    edits = (Return.EDITED_COMMENT, Return.EDITED_SETTING)
    ways = [chance.choice(edits if number % 2 else resumptions) for number in range(count)]
    chance.shuffle(ways)
    return [
        Interruption(
            after_bars=moment,
            ending=chance.choice(list(Ending)),
            way_back=way,
            running_s=chance.choice((0.0, chance.uniform(0, PAUSE_S_MAX))),
            down_s=chance.choice((0.0, chance.uniform(0, PAUSE_S_MAX))),
        )
        for moment, way in zip(moments, ways, strict=True)
    ]


class Bot:
    """Runs one command on an account, and remembers its edits and sessions."""

    def __init__(self, account: VirtualAccount, strategy: Path) -> None:
        self._account = account
        self._strategy = strategy
        self._flags: dict[str, object] = {}
        self.sessions: list[Session] = []

    async def start(self) -> VirtualSwarm:
        swarm = await self._account.repeat(**self._flags)
        if swarm.session not in self.sessions:
            self.sessions.append(swarm.session)
        return swarm

    async def interrupt(self, swarm: VirtualSwarm, interruption: Interruption) -> VirtualSwarm:
        account = self._account
        account.machine.suspend(interruption.running_s)
        if interruption.ending is Ending.STOP:
            await account.stop(swarm)
        else:
            await account.crash(swarm)
        if interruption.ending is Ending.CRASH_AGAIN_AT_THE_START:
            await account.crash(await account.resume(swarm.session))
        account.machine.suspend(interruption.down_s)
        if interruption.way_back is Return.START_COMMAND:
            return await account.resume(swarm.session)
        if interruption.way_back is Return.EDITED_COMMENT:
            self._strategy.write_text(self._strategy.read_text(encoding="utf-8") + "# edited\n", encoding="utf-8")
        elif interruption.way_back is Return.EDITED_SETTING:
            self._flags["restart_delay_ms"] = 500 + len(self.sessions)
        successor = await self.start()
        assert (successor.session == swarm.session) == (interruption.way_back is Return.SAME_COMMAND), account.printed
        return successor


async def run_bot(
    folder: Path, venue: str, closes: dict[str, list[float]], bars: int, interruptions: Sequence[Interruption]
) -> list[Session]:
    """Trade `bars` hourly bars at a new exchange, and return the bot's sessions."""
    folder.mkdir()
    strategy = folder / "mine.py"
    strategy.write_text(STRATEGY, encoding="utf-8")
    paths = {symbol: path_of(closes[symbol]) for symbol in SYMBOLS}
    prices = write_prices(folder / "prices.csv", paths)
    flags = {"market": f"binance:{','.join(SYMBOLS)}", "strategy": str(strategy), **VENUES[venue]}
    # These prices jump at the close, so a narrow band would deny or accept an order by a race with the quote.
    flags["price_band_bps"] = 2_500
    RUNNING_MACHINE.get().suspend(BAR_S - time.time() % BAR_S + 60)  # Every run begins a minute into a bar.
    async with virtual_account(folder, prices, "--balance", "USDT=10000", **flags) as account:
        bot = Bot(account, strategy)
        swarm = await bot.start()
        for bar in range(bars):
            for interruption in (each for each in interruptions if each.after_bars == bar):
                swarm = await bot.interrupt(swarm, interruption)
            if bar == STOP_BAR:
                await fire_stop(account, swarm, closes[SYMBOLS[0]][bar])
            await account.trade_bars(swarm)
        await account.stop(swarm)
    return bot.sessions


def path_of(closes: Sequence[float]):
    return lambda bar: 100 + bar % 3 / 100 if bar < 0 else closes[min(bar, len(closes) - 1)]


async def fire_stop(account: VirtualAccount, swarm: VirtualSwarm, price: float) -> None:
    """Let the first symbol fall within the bar. At the close, a watched stop would race with the decision."""
    await until(lambda: swarm.snapshot().positions and swarm.snapshot().positions[0].quantity > 1, what="the position")
    account.venue.control.inject(f"price {SYMBOLS[0]} {price:.2f}")
    await until(lambda: swarm.snapshot().positions[0].quantity < 1, what="the stop's sale")


def outcome_of(sessions: Sequence[Session]) -> Outcome:
    """Return what the bot did, with times as bars since its first start, and amounts in decimals."""
    began_ms = live_market(sessions[0]).start_ms
    orders = []
    for session in sessions:
        market = live_market(session)
        scale = scale_of(market.spec)
        with order_sources(session) as sources:
            reports = [each for each in complete_reports(sources) if isinstance(each, Report) and each.terms]
        # A successor may place a resting stop again. Its fill is in the ledger.
        for report in {each.name: each for each in reports if not each.name.startswith(STOP_PREFIX)}.values():
            at, side, lots, limit, step = report.terms
            assert report.ts_ns
            if market.step_at(report.ts_ns // 1_000_000) == step == 0:
                step = -1  # The log has no negative step, so an exit before a session's first close counts as step 0.
            bar = (market.opening_ms(step) - began_ms) // market.step_ms
            orders.append((bar, SYMBOLS[at], side * lots * scale.lots[at].step, limit * scale.ticks[at].step))
    ledger = read_ledger(sessions[-1])
    entries = []
    for each in ledger.entries:
        bar = (each.time_ns // 1_000_000 - began_ms) // market.step_ms
        entries.append((bar, each.symbol, each.kind, each.reason, each.quantity, each.price, each.cash, each.fee))
    totals = {name: getattr(ledger, name) for name in ("first_equity", "transferred", "cash", "equity")}
    # Orders for different symbols are sent together, and may end in any order.
    return Outcome(orders=sorted(orders), entries=sorted(entries, key=lambda each: each[:2]), totals=totals)


@pytest.mark.events_max(110_000, "the same bars are traded twice, once by several sessions")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(sized(1, full=10)))
@pytest.mark.parametrize("venue", VENUES)
@pytest.mark.ci_cases("exchange-0")
def test_orders_and_ledgers_are_equal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, venue: str, seed: int) -> None:
    bars, count = (8, 6) if seed else (4, 2)
    chance = random.Random(f"{venue} {seed}")
    closes = draw_closes(chance, bars)
    interruptions = draw_interruptions(chance, bars, count)
    print(*interruptions, sep="\n")

    outcomes = []
    for name, planned in (("steady", []), ("interrupted", interruptions)):
        monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / name / "home"))
        outcomes.append(outcome_of(asyncio.run(run_bot(tmp_path / name, venue, closes, bars, planned))))
    steady, interrupted = outcomes
    assert any("stop" in entry[3] for entry in steady.entries)
    assert interrupted.orders == steady.orders
    assert interrupted.entries == steady.entries
    assert interrupted.totals == steady.totals
