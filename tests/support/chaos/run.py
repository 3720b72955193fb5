"""One chaos run: set up a swarm, apply a seed's schedule, let the swarm settle, and judge it."""

from __future__ import annotations

import asyncio
import json
import math
import random
import shutil
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import psutil

from core.model.orders import FINAL
from core.observe.client.alerts import alerts
from core.observe.client.client import SwarmClient
from core.orders.accounting.orders.sources import Report, complete_reports, order_sources
from tests.support.chaos import account, judge
from tests.support.chaos.faults import Faults
from tests.support.chaos.schedule import Action, Deed, Fault, Kind, action, actions, schedule
from tests.support.hosts import market
from tests.support.hosts.host import CommandError
from tests.support.hosts.swarm import HostedSwarm, session_of
from tests.support.waiting import NO_TIMEOUT, until

POLL_S = 0.1
RECONCILE_S = 6
DIFFERENCE_MAX_S = 2 * RECONCILE_S + judge.PAUSE_MAX_S
"""How long the books may differ from the account without an alert, while the swarm could trade."""
BOOKS_ALERTS = ("books differ", "orders in doubt", "orders await their deadline")
"""The kinds of alert that tell the user not to trust the books."""
SETTINGS = {
    "reconcile_interval_s": RECONCILE_S,
    "price_band_bps": 500,
    "checkpoint_interval_entries": 64,  # so that members that lag or join need a checkpoint
    "election_timeout_ms": 900,  # heartbeats take most of the CPU time; this makes pauses longer, not shorter
}
FILLS_MIN_S = 200 / 180
LIMITS = judge.Limits(
    100 * market.ORDER_MAX, 100 * market.POSITION_MAX, 100 * market.GROSS_MAX, account.PRICE_CENTS_MIN
)


@dataclass(frozen=True)
class Plan:
    seed: int
    mode: str
    length_s: float = 180.0
    gap_s: float = 7.5

    def command(self) -> str:
        flags = f"--seeds {self.seed} --modes {self.mode} --seconds {self.length_s:g} --gap {self.gap_s:g}"
        return f"python -m tests.support.chaos {flags}"


@dataclass
class Outcome:
    counts: Counter[str] = field(default_factory=Counter)
    """Orders, fills, and orders that were doubled, lost or beyond the limits."""
    faults: Counter[str] = field(default_factory=Counter)
    halts: Counter[str] = field(default_factory=Counter)
    pause_s: float = 0.0
    instrument_pause_s: float = 0.0
    difference_s: float = 0.0
    processor_s: float = 0.0
    problems: list[str] = field(default_factory=list)
    """Why the run failed; empty if it passed."""


class _GaveUpError(Exception):
    """The swarm did not reach a state in time."""


@asynccontextmanager
async def _within(timeout_s: float, what: str) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:
        raise _GaveUpError(f"waited {timeout_s:g} s in vain for {what}") from None


async def run(plan: Plan, folder: Path) -> Outcome:
    """Run in a sandbox. `folder` receives a timeline, each host's log and, after a failure, each host's disk."""
    return await Run(plan, folder).run()


class Run:
    def __init__(self, plan: Plan, folder: Path) -> None:
        self._plan, self._folder = plan, folder
        self._outcome = Outcome()
        self._timeline: list[tuple[float, str]] = []
        self._spans: list[judge.Span] = []
        """When the swarm could have traded."""
        self._start_s = time.time()
        self._swarm = HostedSwarm(folder, lambda host, code: self._faults.on_exit(host, code), account.MovingExchange)
        self._shown: list[tuple[float, judge.Books]] = []
        """The books that the monitor showed, with the time."""
        self._seen: set[object] = set()
        """The events that are in the timeline."""
        self._alerted_s: list[float] = []
        self._unseen = Counter[int]()
        """By instrument, the lots that the owner has moved, in either direction."""

    async def run(self) -> Outcome:
        swarm, outcome = self._swarm, self._outcome
        await swarm.found(SETTINGS | {"toggles": f"optimised,m={self._plan.mode}"})
        self._monitor = SwarmClient(session_of(swarm.operator), owns_swarm=False, push_interval_s=1.0, keep_cycles=8)
        self._faults = faults = Faults(swarm, self._monitor, self._note)
        await self._monitor.connect()
        books = None
        try:
            await self._trade()
            books = await self._close_books()
        except* (_GaveUpError, CommandError, ValueError) as errors:
            outcome.problems += map(str, errors.exceptions)
        outcome.faults, outcome.halts = faults.applied, faults.halts
        outcome.problems += faults.crashes
        self._judge(books)
        outcome.processor_s = sum(sum(each.cpu_times()[:4]) for each in psutil.process_iter())
        lines = (f"{at_s - self._start_s:7.2f} {text}\n" for at_s, text in sorted(self._timeline))
        (self._folder / "timeline.txt").write_text(f"0 is {self._start_s:.3f}\n{''.join(lines)}", encoding="utf-8")
        if outcome.problems:
            with suppress(shutil.Error):  # the processes still run, and may remove files
                shutil.copytree(swarm.operator.home.parent, self._folder / "disks")
        return outcome

    def _note(self, text: str) -> None:
        self._timeline.append((time.time(), text))
        with (self._folder / "timeline.txt").open("a", encoding="utf-8") as file:  # in case the run is killed
            file.write(f"{time.time() - self._start_s:7.2f} {text}\n")

    def _orders(self) -> list[judge.Order]:
        return judge.read_orders(self._swarm.exchange.record())

    async def _until_all_trade(self) -> None:
        since_s = time.time()

        def traded() -> set[object]:
            return {order.instrument for order in self._orders() if order.time_s > since_s}

        await until(lambda: len(traded()) >= len(market.SYMBOLS), NO_TIMEOUT, every_s=0.5)

    async def _trade(self) -> None:
        plan, faults = self._plan, self._faults
        async with asyncio.TaskGroup() as tasks:
            helpers = [tasks.create_task(self._keep_timeline())]
            async with _within(150, "the first orders"):
                await self._until_all_trade()
            self._start_s = time.time()
            helpers += map(tasks.create_task, (self._keep_spans(), faults.replace_hosts(), faults.resume_after_halts()))
            planned = schedule(plan.seed, plan.mode, plan.length_s, plan.gap_s)
            applying = [tasks.create_task(self._apply(fault)) for fault in planned]
            applying += [
                tasks.create_task(self._act(each)) for each in actions(plan.seed, planned, len(market.SYMBOLS))
            ]
            await asyncio.sleep(plan.length_s)
            faults.is_over = True
            async with _within(90, "the operator's repairs"):
                await asyncio.gather(*applying)
                await until(lambda: faults.is_repaired, NO_TIMEOUT)
            async with _within(45, "orders in every instrument after the last fault"):
                await self._until_all_trade()
            for task in helpers:
                task.cancel()

    async def _apply(self, fault: Fault) -> None:
        await asyncio.sleep(fault.start_s)
        await self._faults.apply(fault)

    async def _act(self, chosen: Action) -> None:
        await asyncio.sleep(chosen.start_s)
        if chosen.instrument is not None:
            self._unseen[chosen.instrument] += abs(chosen.amount)
        problem = await self._swarm.exchange.act(chosen)
        self._outcome.counts["actions by hand"] += not problem
        self._note(f"OWNER {chosen}{problem and f' may have failed: {problem}'}")

    def _books(self) -> judge.Books:
        """Return the positions and cash that the monitor shows."""
        snapshot = self._monitor.snapshot()
        held = {row.instrument: round(row.quantity) for row in snapshot.positions}
        return judge.Books({}, [held.get(each, 0) for each in market.SYMBOLS], round(100 * snapshot.cash))

    def _accounts(self) -> list[judge.Account]:
        return judge.read_accounts(self._swarm.exchange.record(), len(market.SYMBOLS))

    async def _keep_spans(self) -> None:
        while True:
            await until(self._faults.could_trade, NO_TIMEOUT)
            self._note("the swarm could trade")
            start_s = time.time()
            self._spans.append((start_s, start_s))
            while self._faults.could_trade():
                self._spans[-1] = (start_s, time.time())
                await asyncio.sleep(POLL_S)
            self._note("the swarm cannot trade")

    async def _keep_timeline(self) -> None:
        """Copy what the monitor shows: events, and changes of state."""
        seen, before = self._seen, ""
        while True:
            snapshot = self._monitor.snapshot()
            self._shown.append((time.time(), self._books()))
            if any(each.kind in BOOKS_ALERTS for each in alerts(snapshot, time.time_ns())):
                self._alerted_s.append(time.time())
            for event in snapshot.events:
                if event not in seen:
                    seen.add(event)
                    self._note(f"    {event.source}: {event.text}")
            nodes = (f"{each.node} {each.activity if each.reachable else 'away'}" for each in snapshot.nodes)
            gateways = (f"{each.name} {each.state}" for each in snapshot.gateways)
            state = "; ".join((*nodes, *gateways, f"venue {snapshot.venue}", f"{snapshot.orders_in_doubt} in doubt"))
            if before != (before := state):
                self._note(f"  monitor: {state}")
            await asyncio.sleep(0.5)

    async def _close_books(self) -> judge.Books:
        """Halt trading, act by hand around a takeover, and read what the swarm has booked."""
        await self._swarm.operator.tradetui("kill")
        await asyncio.sleep(2)  # until the monitor's next news

        def is_settled() -> bool:
            snapshot = self._monitor.snapshot()
            return snapshot.results is not None and not snapshot.results.orders_open and not snapshot.orders_in_doubt

        async with _within(45, "the results of all orders"):
            await until(is_settled, NO_TIMEOUT)
        timeline = asyncio.create_task(self._keep_timeline())
        await self._act_during_halt()
        with suppress(TimeoutError):  # the judge then names the differences
            async with asyncio.timeout(DIFFERENCE_MAX_S):
                while judge.differences(self._accounts()[-1], self._books()):
                    await asyncio.sleep(0.5)
        timeline.cancel()
        books = self._books()
        await self._verify()
        filled, closed = Counter[str](), set()
        with order_sources(self._swarm.gather(Path("/run/gathered"))) as sources:
            for report in complete_reports(sources):
                if isinstance(report, Report):
                    filled[report.name] += report.lots
                    closed.update([report.name] if report.state in FINAL else [])
        return replace(books, filled_lots={name: filled[name] for name in closed})

    async def _act_during_halt(self) -> None:
        """Sell by hand, and freeze the active gateway before or after it can have noticed, so that the standby acts."""
        source, count = random.Random(f"{self._plan.seed} halt"), len(market.SYMBOLS)
        await self._act(Action(0.0, Deed.TRADE, source.randrange(count), -10))
        await asyncio.sleep(source.uniform(0.0, 2.5 * RECONCILE_S))
        self._faults.is_over = False
        freeze = self._faults.apply(Fault(0.0, 8.0, Kind.FREEZE, "active gateway"))
        await asyncio.gather(freeze, self._act(action(source, source.uniform(0.0, 8.0), count)))

    async def _verify(self) -> None:
        """Run `tradetui verify`, which may find the bits that were flipped and nothing else."""
        file = self._folder / "verify.json"
        try:
            await self._swarm.operator.tradetui("verify", "--json", file)
        except CommandError:
            if not file.exists():
                raise
        for finding in json.loads(file.read_bytes())["findings"]:
            is_flipped = finding["subject"].partition("/")[0] in self._faults.damaged
            if finding["rule"] != "files are intact" or not is_flipped:
                self._outcome.problems.append(f"verify: {finding}")

    def _judge(self, books: judge.Books | None) -> None:
        outcome, orders = self._outcome, self._orders()
        for order in orders:
            text = f"      order {order.name[:8]} {market.SYMBOLS[order.instrument]} {order.side * order.lots:+}"
            self._timeline.append((order.time_s, text))
        accounts = self._accounts()
        for order in orders:  # a purchase may pay 0.1 % of its lots as the fee
            self._unseen[order.instrument] += sum(order.fills) / 1_000 * (order.side > 0)
        unseen = {instrument: math.ceil(lots) for instrument, lots in self._unseen.items()}
        found = {
            "doubled": judge.doubled(orders, books or judge.Books({}, [])),
            "lost": judge.lost(orders, books, accounts) if books else [],
            "differences": judge.differences(accounts[-1], books) if books else [],
            "beyond limits": judge.beyond_limits(orders, LIMITS, unseen),
        }
        outcome.counts.update(orders=len(orders), fills=sum(len(order.fills) for order in orders))
        for what, cases in found.items():
            outcome.counts[what] = len(cases)
            outcome.problems += [f"{what}: {case}" for case in cases[:5]]
        if outcome.counts["fills"] < FILLS_MIN_S * self._plan.length_s:
            outcome.problems.append(f"only {outcome.counts['fills']} fills")

        trusted_s = judge.agreements(accounts, self._shown) + self._alerted_s
        at_s, outcome.difference_s = judge.longest_pause(trusted_s, self._spans)
        if outcome.difference_s > DIFFERENCE_MAX_S:
            since_s = at_s - self._start_s
            outcome.problems.append(
                f"the books differed without an alert for {outcome.difference_s:.1f} s from {since_s:.1f} s on"
            )
        at_s, outcome.pause_s = judge.longest_pause([order.time_s for order in orders], self._spans)
        if outcome.pause_s > judge.PAUSE_MAX_S:
            outcome.problems.append(f"no order for {outcome.pause_s:.1f} s from {at_s - self._start_s:.1f} s on")
        for instrument, symbol in enumerate(market.SYMBOLS):
            times_s = [order.time_s for order in orders if order.instrument == instrument]
            at_s, pause_s = judge.longest_pause(times_s, self._spans)
            pause_s -= market.ROUND_S  # the strategy's own interval is no pause
            outcome.instrument_pause_s = max(outcome.instrument_pause_s, pause_s)
            if pause_s > judge.INSTRUMENT_PAUSE_MAX_S:
                outcome.problems.append(f"{symbol} paused for {pause_s:.1f} s from {at_s - self._start_s:.1f} s on")
