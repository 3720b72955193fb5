"""Runs one seed: trade under faults, heal, check that trading resumes, and compare the books with the exchange."""

from __future__ import annotations

import asyncio
import contextlib
import random
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from core.lab.simulation.disks import Disks
from core.lab.simulation.exchange import SYMBOLS, Fees, Trade
from core.lab.simulation.faults import Faults
from core.lab.simulation.gateway import sandbox
from core.lab.simulation.judge import BrokenPromiseError
from core.lab.simulation.log import OrderedLog
from core.lab.simulation.node import SimulatedNode
from core.lab.simulation.peers import Peers
from core.lab.simulation.strategy import Appetite, Planner, plan_against_limit
from core.lab.simulation.world import NODES, World, on_live_market, settings_of
from core.model.state.signed_changes import TradingState

RECOVERY_S: Final = 150.0
"""Time allowed for each stage of recovery after the last fault, such as resolving orders or resuming trading."""
FAILOVER_S: Final = 45.0
"""Time for a failover, and for the new gateway to settle the orders in doubt."""
_MEMORY: Final = Path("/dev/shm")
"""An in-memory file system on Linux, used for the journals so that they never wait for a disk."""


@dataclass(frozen=True, slots=True)
class GatewayKind:
    """The configuration of one kind of gateway simulation. `tradetui sim` prints one row of results per kind."""

    gateways: int
    has_vetoes: bool = False
    """Whether decisions commit before the peers have voted on them, with many vetoes and faults in the voting."""
    judges_again: bool = False
    """Whether a new leader has the peers judge a committed batch again, instead of asking what they remember."""
    has_owner: bool = False
    """Whether the account's owner deposits, withdraws and trades by hand, and fees are paid in other assets too."""
    has_stops: bool = False
    """Whether the market is live, and stop orders rest at the exchange (`core.lab.simulation.stops`)."""


class Scenario:
    """One simulated run of gateways, nodes and exchange, fully determined by its seed and kind."""

    def __init__(self, seed: int, kind: GatewayKind) -> None:
        chance = random.Random(f"{seed} {kind.gateways} False")  # Any other text would change what each seed means.
        toggles = chance.choice(("baseline", "p", "o,p,c", "c")) + chance.choice(("", ",m=raft"))
        if kind.has_vetoes:
            toggles = chance.choice(("o,m=raft", "o,p,c,m=raft"))
        settings = settings_of(kind.gateways, toggles, chance.choice((3.0, 10.0)))
        if kind.has_stops:
            # A short interval lets more reconciliations race with a trigger.
            settings = on_live_market(settings, reconcile_interval_s=chance.choice((7.0, 30.0)))
        self.world = world = World(chance, settings)
        self.log = OrderedLog(world)
        self._appetite, self._peers = Appetite(), Peers()
        self._peers.veto_chance = 0.65 * kind.has_vetoes
        self._peers.judge_again, self._has_owner = kind.judges_again, kind.has_owner
        self._starting_cash = self.log.state.portfolio.cash
        if kind.has_owner:
            world.judge.expects_transfers = True
            world.exchange.fees = world.market_chance.choice(list(Fees))
        self._awaited: tuple[str, asyncio.Future[None]] | None = None
        world.on_moment = self._on_moment
        world.exchange.on_request = world.judge.requested
        world.exchange.on_cancel = world.judge.cancelled
        world.exchange.on_trade = self._on_trade
        world.note(f"toggles {toggles}, order_lifetime_s {world.settings.order_lifetime_s:g}")

    def run(self) -> None:
        """Run the scenario. Raises BrokenPromiseError, or any exception that the product's code does not handle."""
        world, scheduler = self.world, self.world.scheduler
        with tempfile.TemporaryDirectory(dir=_MEMORY if _MEMORY.is_dir() else None) as root, sandbox(world):
            world.root = root
            nodes = [
                SimulatedNode(world, self.log, node, appetite=self._appetite, peers=self._peers, plan=self._planner())
                for node in NODES
            ]
            faults = Faults(world, self.log, nodes, Disks(Path(root)), self._peers)
            faults.has_owner = self._has_owner
            self.log.elect(0)
            story = scheduler.world.spawn(self._play(faults))
            try:
                scheduler.run(lambda: bool(world.judge.violation) or story.done())
                violation = world.judge.violation
                if not violation:
                    story.result()
            except SystemExit:
                violation = f"process ended: {scheduler.running.name} failed; the trace shows the error"
            finally:
                self._clean_up()
        if violation:
            raise BrokenPromiseError(violation)

    def _planner(self) -> Planner:
        return partial(plan_against_limit, self.world, self._appetite)

    def _clean_up(self) -> None:
        """End the tasks of all processes, dead ones too. Nothing that happens here is counted or traced."""
        world, scheduler = self.world, self.world.scheduler
        counts, lines, events = world.counts.copy(), len(world.trace), scheduler.events
        scheduler.shut_down()
        world.counts, scheduler.events = counts, events
        del world.trace[lines:]

    def _on_trade(self, trade: Trade) -> None:
        self.world.note(f"trade {trade.id}: {trade.quantity} lots of {trade.order.client_id}")
        if not trade.order.is_by_hand:
            self.world.judge.traded(trade)
            self._on_moment("trade")

    def _on_moment(self, moment: str) -> None:
        if self._awaited is not None and self._awaited[0] == moment and not self._awaited[1].done():
            self._awaited[1].set_result(None)

    async def _until_moment(self, moment: str) -> None:
        self._awaited = moment, self.world.scheduler.world.create_future()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(6.0):
                await self._awaited[1]

    async def _play(self, faults: Faults) -> None:
        world = self.world
        chance = world.chance
        world.exchange.trouble = chance.choice((0.0, 0.3, 0.8))
        await self._until_moment("appointment")
        if chance.random() < 0.1:
            faults.put_leader_ahead()
        rounds = chance.randint(2, 3)
        for at in range(rounds):
            if at == 0 or chance.random() < 0.3:
                faults.back_up()
            self._appetite.steps = 2
            if self._peers.veto_chance:
                faults.strike_opinions()
                await self._until_moment(chance.choice(("decision", "veto", "veto")))
                faults.depose_proposer()
                self._appetite.steps = 2
            await self._until_moment(chance.choice(("decision", "order", "trade", "trade", "appointment")))
            await asyncio.sleep(chance.choice((0.0, 0.0, 0.003, 0.01, 0.5)))
            self._maybe_act_by_hand(faults)
            faults.inject()
            if self._has_owner:
                await asyncio.sleep(world.market_chance.choice((0.1, 2.0)))
                self._maybe_act_by_hand(faults)
                # The next fault may strike while the gateway notices the change, or after it has reported it.
                await asyncio.sleep(world.market_chance.uniform(0.0, 70.0) * world.market_chance.randrange(2))
            await asyncio.sleep(chance.choice((0.0, 1.0, 3.0, 8.0, 30.0)))
            if chance.random() < 0.05:
                faults.repeat_appointment()
        self._end_faults(faults)
        await self._check_recovery(faults)

    def _end_faults(self, faults: Faults) -> None:
        self.world.note("all faults end")
        self.world.exchange.trouble = 0.0
        self.world.exchange.is_liquid = True
        self._appetite.steps = 0
        self._peers.veto_chance = 0.0
        faults.heal()

    def _maybe_act_by_hand(self, faults: Faults) -> None:
        # The balances that the first gateway finds are its starting point, so the owner waits for the first trade.
        if self._has_owner and self.world.exchange.trades and self.world.market_chance.random() < 0.5:
            faults.act_by_hand()

    async def _check_recovery(self, faults: Faults) -> None:
        world, state, trades = self.world, self.log.state, self.world.exchange.trades

        def trade_again() -> None:
            self._resume_if_halted(faults)
            self._appetite.offer(int(not state.open_decisions))

        await asyncio.sleep(0.01)  # the gateways may not have responded to a kill switch yet
        await self._until(
            lambda: state.trading is TradingState.HALTED or not faults.is_halt_on_disk(),
            lambda: None,
            "a halt that a gateway confirmed is not in the log",
        )
        if self._has_owner and state.trading is TradingState.HALTED:
            await asyncio.sleep(FAILOVER_S)
            if self._is_settled():
                await self._compare_books()
        await self._settle(faults, "orders are still open or in doubt")
        world.exchange.fees = Fees.QUOTE  # so that the last fills bring any deferred cash into the log
        before, self._appetite.is_greedy = len(trades), False
        await self._until(
            lambda: {trade.order.symbol for trade in trades[before:]} == set(SYMBOLS),
            trade_again,
            "trading has not resumed on every instrument",
        )
        self._appetite.steps = 0
        await self._settle(faults, "the last orders are still open")
        await self._compare_books()

    def _is_settled(self) -> bool:
        return not self.log.state.open_decisions and self.world.scheduler.now_s > self.world.exchange.busy_until_s

    def _resume_if_halted(self, faults: Faults) -> None:
        if self.log.state.trading is not TradingState.ACTIVE or any(each.has_confirmed_halt for each in faults.started):
            faults.resume()

    async def _settle(self, faults: Faults, complaint: str) -> None:
        await self._until(self._is_settled, partial(self._resume_if_halted, faults), complaint)

    async def _compare_books(self) -> None:
        """Wait for the two reconciliations after which a gateway reports a difference, and judge the log's books."""
        world, portfolio = self.world, self.log.state.portfolio
        await asyncio.sleep(2 * world.settings.reconcile_interval_s + 10.0)
        changes = world.exchange.changes(world.exchange.trades)
        world.judge.close_books(portfolio.positions.tolist(), portfolio.cash - self._starting_cash, changes)

    async def _until(
        self, is_reached: Callable[[], bool], act: Callable[[], None], complaint: str, *, limit_s: float = RECOVERY_S
    ) -> None:
        until_s = self.world.scheduler.now_s + limit_s
        while not is_reached():
            if self.world.scheduler.now_s > until_s:
                names = ", ".join(self.log.state.open_decisions) or "none"
                raise BrokenPromiseError(f"no recovery: {complaint} after {limit_s:g} s; open orders: {names}")
            act()
            await asyncio.sleep(1.0)
