"""A virtual swarm on live bars, judged by the exchange's own record and by the recorder's alerts."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable, Mapping
from pathlib import Path

import numpy as np
import pytest
from numpy.typing import NDArray

from core.exchanges.local.journal import journal_path
from core.model.node_status import ExitObstacle
from core.model.state.machine import SwarmState
from core.node.node import Node
from core.observe.recorder.notify.sender import Alerter
from core.session.store.market import live_market
from tests.support.chaos.judge import Account, Order, read_accounts, read_orders
from tests.support.faulty_leader.evidence import Evidence
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

CASH = 100_000
BYZANTINE = "optimised,m=bft"
DEFAULT = "baseline"
"""Byzantine mode with every optimisation off."""
RAFT = "optimised,m=raft"
AUTO = "optimised"
PATIENCE_S = 20.0
"""The 15 s of docs/internals/consensus.md, and time for the successor."""
LATER_WAIT_S = 4.0
BEFORE_CLOSE_S = 0.5
DELIVERY_S = 0.02
"""Lets every node apply an order's end before a leap, after which the order would seem to have run out of time."""
HEALTHY_BARS = 2

Closes = Mapping[str, Callable[[int], float]]
"""Each asset's close as a function of the bar. The swarm starts during bar 0."""

STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets, Weights, parameter


class Mine(Strategy):
    size = parameter(0.1)

    def signals(self, market):
        ones = np.ones(len(market))
        close = market.closes[:, -1]
        return {}
"""
HOLD_WITH_STOP = "Targets(ones, sizes=0.1, rebalance=False, stop_loss=0.05)"
STOP_AT_CLOSE = "Targets(ones, sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=False)"
"""No order locks the coins, and only the nodes' plan can sell them."""
LONG_ABOVE_98 = "Targets(ones * (close > 98), sizes=0.1, rebalance=False)"


def steady(bar: int) -> float:
    return 100 + bar % 2 / 100


def falling(bar: int) -> float:
    """Stay at 100 for bars 0 and 1, and then lose 6 at every bar."""
    return steady(bar) if bar < HEALTHY_BARS else max(40, 106 - 6 * bar)


class Rig:
    """Closes the bars of a running swarm, and reads what the exchange and the user have received."""

    def __init__(
        self, *, account: VirtualAccount, swarm: VirtualSwarm, evidence: Evidence, alerts: list[str], folder: Path
    ) -> None:
        self.account = account
        self.swarm = swarm
        self.nodes = evidence.nodes
        self.logs = evidence.logs
        self.alerts = alerts
        self.first_leader = -1
        """The node that led when the fault began."""
        self._market = live_market(swarm.session)
        self.first_step = self._open_step()
        """The market step of bar 0."""
        self._journal = journal_path(folder / "exchange")
        self._earlier_orders = 0

    def follow(self, swarm: VirtualSwarm) -> None:
        """Continue with a resumed or new session on the same account."""
        bar = self._open_step() - self.first_step
        self.swarm = swarm
        self._market = live_market(swarm.session)
        self.first_step = self._open_step() - bar

    def begin_fault(self) -> Node:
        """Return the leader. Orders and alerts count from now."""
        self.first_leader = self.leader
        self._earlier_orders = len(self.all_orders())
        self.alerts.clear()
        return self.nodes[self.first_leader]

    @property
    def leader(self) -> int:
        """The leader according to most nodes."""
        named = [node._agreement.leader for node in self.nodes.values()]
        return max(named, key=named.count)

    def all_orders(self) -> list[Order]:
        return read_orders(self._journal.read_bytes())

    def orders(self) -> list[Order]:
        """Return the orders that the exchange has accepted since the fault began."""
        return self.all_orders()[self._earlier_orders :]

    def accounts(self) -> list[Account]:
        """Return every state that the account has had, oldest first."""
        return read_accounts(self._journal.read_bytes(), len(self._market.traded.symbols))

    async def held(self, asset: str = "AAA") -> float:
        return float(await self.account.balance(asset))

    def close_s(self, bar: int) -> float:
        """Return the Unix time at which a bar closes."""
        return self._market.opening_ms(self.first_step + bar + 1) / 1e3

    async def close_bar(self) -> int:
        """Leap to the close of the current bar, and return its market step."""
        step = self._open_step()
        self.swarm.skip_to_close(before_s=BEFORE_CLOSE_S)
        await until(lambda: self._open_step() > step, what="the close", every_s=0.05)
        return step

    def is_settled(self, step: int) -> bool:
        """Return whether most nodes have decided `step`, and have no order that is open or could go out."""
        obstacles = self.nodes[self.leader]._leader.exit_obstacles if self.leader in self.nodes else {}
        waiting = {
            at for at, each in obstacles.items() if each not in (ExitObstacle.UNFILLED, ExitObstacle.UNCONFIRMED)
        }

        def has_work(state: SwarmState) -> bool:
            due = state.due_orders()
            is_due = any(not ((each.entry or each.level_ticks) and each.instrument in waiting) for each in due)
            return is_due or bool(state.open_decisions)

        states = [node._state for node in self.nodes.values()]
        settled = [each.is_decided(step) and not has_work(each) for each in states]
        return 2 * sum(settled) > len(states)

    async def trade_bars(self, count: int = 1, timeout_s: float = PATIENCE_S) -> None:
        """Close each of the next bars, and wait until it is settled. Idle time is costly, so prefer this to `bars`."""
        for _ in range(count):
            step = await self.close_bar()
            await until(lambda step=step: self.is_settled(step), timeout_s, lambda: self.summary("a settled bar"))
            await asyncio.sleep(DELIVERY_S)

    async def bars(self, count: int, wait_s: float = PATIENCE_S) -> None:
        """Close each of the next bars. Wait `wait_s` after the first, and at most `LATER_WAIT_S` after the others."""
        for bar in range(count):
            await self.close_bar()
            await asyncio.sleep(min(wait_s, LATER_WAIT_S) if bar else wait_s)

    def summary(self, harm: str = "") -> str:
        """Describe the swarm for the message of a failed assertion."""
        lines = [
            harm,
            f"{len(self.orders())} orders; node {self.first_leader} led first, and node {self.leader} leads",
            f"alerts: {self.alerts}",
            *self.swarm.events()[-25:],
        ]
        return "\n".join(lines)

    def _open_step(self) -> int:
        return self._market.step_at(self.swarm.machine.unix_ns() // 1_000_000)


@contextlib.asynccontextmanager
async def trading(
    folder: Path,
    patch: pytest.MonkeyPatch,
    closes: Closes,
    returns: str | None,
    toggles: str = BYZANTINE,
    exchange: tuple[str, ...] = (),
    **flags: object,
) -> AsyncIterator[Rig]:
    """Start a swarm, by default on hourly bars, and trade bars 0 and 1 without a fault.

    `returns` is the expression in `STRATEGY`, or None for the built-in agents. `exchange` has further arguments of
    `tradetui exchange`, and `flags` are settings.
    """
    patch.setenv("TRADETUI_HOME", str(folder / "home"))
    # The leader would take each leap to the next bar for a wrong clock, and use two rounds.
    patch.setattr("core.node.optimistic.single_round.CLOCK_JUMP_MS", math.inf)
    alerts: list[str] = []
    patch.setattr(Alerter, "sends", True)
    patch.setattr(Alerter, "tell", lambda _, found: alerts.extend(each.text for each in found))
    evidence = Evidence(patch)
    patch.setattr(evidence, "orders", list)  # It would read the embedded venue's journal.
    symbols = {f"{asset}USDT": close for asset, close in closes.items()}
    prices = write_prices(folder / "prices.csv", symbols)
    flags = {"market": "binance:" + ",".join(symbols), "toggles": toggles, "pattern_count": 10, **flags}
    if returns is not None:
        strategy = folder / "mine.py"
        strategy.write_text(STRATEGY.format(returns), encoding="utf-8")
        flags["strategy"] = str(strategy)
    arguments = ("--balance", f"USDT={CASH}", "--fees-in", "quote", "--price-floor", "0.8", *exchange)
    async with virtual_account(folder, prices, *arguments, **flags) as account:
        swarm = await account.start()
        rig = Rig(account=account, swarm=swarm, evidence=evidence, alerts=alerts, folder=folder)
        await rig.trade_bars(HEALTHY_BARS)
        await until(lambda: swarm.last_cycle >= HEALTHY_BARS, what="the records of the first cycles")
        try:
            yield rig
        finally:
            await account.stop(rig.swarm)


def change_proposals(node: Node, change: Callable[[NDArray[np.void]], object]) -> None:
    """Let `change` edit the rows that this node proposes."""
    cycle = node._leader._cycle
    propose = cycle._propose

    async def propose_changed(step: int) -> NDArray[np.void]:
        rows = (await propose(step)).copy()
        change(rows)
        return rows

    cycle._propose = propose_changed


def change_strategy(node: Node, signals: Callable) -> None:
    """Replace this node's `signals(market)`."""
    node._trader._ensemble.only.strategy.signals = signals
