"""Runs one seed: the leader of a trading swarm turns faulty, and the swarm must recover in time."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from random import Random

import pytest

from core.model.proposals import Reason
from core.model.state.entries import GatewayBatch
from core.model.state.remembered_codec import decode_values
from net.consensus.payload_batch import payloads_of
from net.messages import Committed
from tests.support.chaos import judge
from tests.support.faulty_leader.behaviours import BEHAVIOURS
from tests.support.faulty_leader.evidence import Evidence
from tests.support.faulty_leader.leader import FaultyLeader, Replacement
from tests.support.faulty_leader.oracle import Oracle, decisions_in, leader_of
from tests.support.processes.books import check_books
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.account import HISTORY_BARS, write_prices
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

CONSENSUS_BOUND_S = 3.0
"""The progress timeout of 1 s, and 2 s for the change of view."""
WATCH_BOUND_S = 17.0
"""The 15 s of docs/internals/consensus.md, and 2 s for the change of view."""
VETOED_STEPS_MAX = 10
"""The 9 cycles of docs/internals/consensus.md, and one by which the reports of the vetoes may lag."""
RECOVERY_S = 3.0
"""The time that a successor gets to end the open orders and to send a due exit."""
RESUMING_CYCLES_MAX = 30

STOPPED = 0
"""The instrument whose live price falls through its stop at `STOP_BAR`, when the fault begins."""
STOP_BAR = 1
STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets, remembered


class Restless(Strategy):
    last_step = remembered(-1)

    def signals(self, market):
        self.last_step = market.step
        sizes = 0.01 + 0.004 * (market.step % 17)
        return Targets(np.ones(len(market)), sizes=sizes, stop_loss=0.02, within_bar=False)
"""


class Market(StrEnum):
    LIVE = "live"
    RECORDED = "recorded"
    """The built-in strategy, whose cycles do not wait for fills and log no bars."""
    LOCKSTEP = "lockstep"
    """A user's strategy on a recording."""


@dataclass(frozen=True)
class Scenario:
    seed: int
    behaviour: type[FaultyLeader]
    market: Market
    delay_ms: int

    @classmethod
    def of(cls, seed: int) -> Scenario:
        """Return a seed's scenario. Six passes through the behaviours give each one every market and link."""
        turn, index = divmod(seed, len(BEHAVIOURS))
        behaviour = BEHAVIOURS[index]
        market = list(Market)[(turn + index) % len(Market)]
        if behaviour.needs_exit or (behaviour.needs_bars and market is Market.RECORDED):
            market = Market.LIVE
        return cls(seed=seed, behaviour=behaviour, market=market, delay_ms=20 * ((turn + index) % 2))

    def __str__(self) -> str:
        return f"{self.seed}-{self.behaviour.__name__}-{self.market}-{self.delay_ms}ms"


def run_scenario(scenario: Scenario, folder: Path, patch: pytest.MonkeyPatch) -> None:
    """Raise AssertionError if the swarm breaks a guarantee. Call this on a virtual machine."""

    async def trade() -> VirtualSwarm:
        async with started_trial(scenario, folder, patch) as trial:
            await trial.run()
            return trial.swarm

    check_books(asyncio.run(trade()).session)


@contextlib.asynccontextmanager
async def started_trial(scenario: Scenario, folder: Path, patch: pytest.MonkeyPatch) -> AsyncIterator[Trial]:
    """Run a swarm whose leader turns faulty at its next single round."""
    patch.setenv("TRADETUI_HOME", str(folder / "home"))
    # The leader would take each leap to the next bar for a wrong clock, and use two rounds.
    patch.setattr("core.node.optimistic.single_round.CLOCK_JUMP_MS", math.inf)
    evidence = Evidence(patch)
    async with _swarm(scenario, folder) as swarm:
        chance = Random(f"{swarm.machine.seed} {scenario.seed}")
        if scenario.market is not Market.LIVE:
            await swarm.cycles(chance.randrange(3))
        faulty = scenario.behaviour(evidence.nodes, await swarm.leader(), chance)
        yield Trial(scenario, swarm, evidence, faulty)


@contextlib.asynccontextmanager
async def _swarm(scenario: Scenario, folder: Path) -> AsyncIterator[VirtualSwarm]:
    flags: dict[str, object] = {"toggles": "b,s,o,x,p,c", "pattern_count": 10, "recording_mb_max": 0}
    if scenario.delay_ms:
        flags["link"] = f"delay={scenario.delay_ms}ms"
    if scenario.market is not Market.RECORDED:
        strategy = folder / "restless.py"
        strategy.write_text(STRATEGY, encoding="utf-8")
        flags["strategy"] = str(strategy)
        flags["default_limits"] = "cautious"  # The oracle checks that no lie gets an order past the limits.
    closes = {"AAA": lambda bar: 100 if bar < STOP_BAR else 96, "BBB": lambda bar: 50 + bar % 2 / 100}
    prices = str(write_prices(folder / "prices.csv", closes))
    async with contextlib.AsyncExitStack() as stack:
        if scenario.market is Market.LIVE:
            arguments = ("--bar", "1h", "--data", prices, "--from", str(HISTORY_BARS))
            _, address = await stack.enter_async_context(running_exchange(folder / "exchange", *arguments))
            flags |= {"market": "binance:AAA,BBB", "market_address": f"http://{address}", "step": "1h"}
        else:
            flags["pace"] = "2/s"
        if scenario.market is Market.LOCKSTEP:
            flags["data"] = prices
        yield await stack.enter_async_context(virtual_swarm(folder, **flags))


class Trial:
    """Follows the swarm from the fault to its recovery, through the log of one honest node."""

    def __init__(self, scenario: Scenario, swarm: VirtualSwarm, evidence: Evidence, faulty: FaultyLeader) -> None:
        self._market = scenario.market
        self.swarm = swarm
        self._evidence = evidence
        self._faulty = faulty
        self._state = evidence.nodes[faulty.peers[0]]._state
        self._commits = evidence.logs[faulty.peers[0]].commits
        self._first_commit = len(self._commits)

    async def run(self) -> None:
        try:
            await self._await_fault()
            await self._await_replacement()
            await self._await_recovery()
            await self._await_trading()
            await self.swarm.rest()
        finally:  # A wrong order matters more than the timeout that it may have caused.
            self.check_orders()
        self._check_logs()
        self._check_books()

    async def _close_bar(self) -> None:
        if self._market is Market.LIVE:
            # Open orders would expire in the leap.
            await until(lambda: not (self._state.open_decisions or self._state.due_exits()), what="the end of orders")
            self.swarm.skip_to_close(before_s=0.5)

    async def _await_fault(self) -> None:
        await self._close_bar()
        if self._market is Market.LIVE:
            assert self._account().positions_e8[STOPPED] > 0, "there is no position to exit"
        await until(lambda: self._faulty.has_misbehaved, what="a fault in a single round")
        first = self._faulty.batches[0]
        assert not first.opinions
        if self._market is Market.LIVE:
            assert first.proposals["reason"][STOPPED] == Reason.STOP_LOSS

    def _successors_commits(self) -> list[Committed]:
        return [each for each in self._commits[self._first_commit :] if leader_of(each) != self._faulty.id]

    async def _await_replacement(self) -> None:
        match self._faulty.replacement:
            case Replacement.CONSENSUS:
                await until(self._successors_commits, CONSENSUS_BOUND_S, "the leader's replacement")
            case Replacement.WATCH:
                await until(self._successors_commits, WATCH_BOUND_S, "the leader's replacement")
            case Replacement.VETO_BUDGET:
                for steps in range(2, VETOED_STEPS_MAX + 1):
                    await until(lambda: self._state.is_decided(self._faulty.batches[-1].step), what="a vetoed step")
                    await self._close_bar()
                    await until(lambda goal=steps: self._successors_commits() or len(self._faulty.batches) >= goal)
                    if self._successors_commits():
                        return
                await until(self._successors_commits, CONSENSUS_BOUND_S, "the leader's replacement")

    async def _await_recovery(self) -> None:
        step = self._faulty.batches[-1].step
        timeout_s = RECOVERY_S
        if self._faulty.replacement is Replacement.OPTIONAL:
            timeout_s += WATCH_BOUND_S

        def is_released() -> bool:
            decisions = self._state.open_decisions.values()
            return self._state.is_decided(step) and all(each.step > step for each in decisions)

        timeout_s -= await until(is_released, timeout_s, "the release of the reserved exposure")
        if self._market is Market.LIVE:
            await until(lambda: not self._account().positions_e8[STOPPED], timeout_s, "the exit", every_s=0.1)

    async def _await_trading(self) -> None:
        """Wait until the venue fills an order of a new single round."""
        known = len(self._commits)

        def has_traded() -> bool:
            decisions = decisions_in(self._commits[known:])
            orders = self._evidence.orders()
            filled = [decisions[each.name].batch for each in orders if each.fills and each.name in decisions]
            return any(not batch.opinions and not isinstance(batch, GatewayBatch) for batch in filled)

        for _ in range(RESUMING_CYCLES_MAX):
            await self._close_bar()
            await self.swarm.cycles(1, RECOVERY_S)
            if has_traded():
                return
        raise AssertionError("trading in single rounds has not resumed")

    def _account(self) -> judge.Account:
        return judge.read_accounts(self._evidence.venue_journal.read_bytes(), len(self._state.spec.instruments))[-1]

    def check_orders(self) -> None:
        oracle = Oracle(
            keys=self._state.membership.voter_keys,
            limits=self._state.limits,
            decisions=decisions_in(self._commits),
            requests=self._evidence.requests,
            orders=self._evidence.orders(),
        )
        violations = oracle.violations()
        assert not violations, "\n".join(violations)
        payloads = {payload for each in self._commits for payload in payloads_of(each.entry)}
        assert payloads.isdisjoint(self._faulty.forbidden), "a false batch was committed"

    def _check_logs(self) -> None:
        for peer in self._faulty.peers:
            pairs = zip(self._commits, self._evidence.logs[peer].commits, strict=False)
            assert all(ours.entry == theirs.entry for ours, theirs in pairs), "the logs differ"
        successors = {leader_of(each) for each in self._successors_commits()}
        assert len(successors) <= 1, f"an honest leader was replaced: nodes {successors} led after the fault"

    def _check_books(self) -> None:
        for peer in self._faulty.peers:
            portfolio = self._evidence.nodes[peer]._state.portfolio
            books = judge.Books(filled_lots={}, positions=portfolio.positions.tolist(), cash=portfolio.cash)
            differences = judge.differences(self._account(), books)
            assert not differences, differences
            values = self._evidence.nodes[peer]._state.remembered
            if self._market is not Market.RECORDED:
                assert decode_values(values.latest["restless"]) == {"last_step": values.step}
            assert not (portfolio.reserved_buy + portfolio.reserved_sell).any(), "exposure is still reserved"
