"""Decides when a leader resigns because of its gateway link, its vetoes, its strategy or an overdue step.

`core.node.resignation` lists all reasons. Times are monotonic seconds.

When the gateway is down for everybody, nobody resigns. Under vetoes, each node gets one turn as leader. If all of them
are vetoed, the last one stays, and the next round of turns begins only after `FIRST_ROUND_S`, then after twice that
time, and so on.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.node_status import StrategyStatus
from core.model.proposals import Veto, veto_quorum
from core.model.state.entries import Applied, DecisionBatch
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingChange, TradingState
from core.node.agreement import Agreement
from core.node.followers import LogFollower
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.resignation import Resigner
from core.strategy.trader import Trader
from net.messages import Committed

PATIENCE_S: Final = 3.0
"""How long a fault must last. Nodes notice the loss or the return of a gateway at slightly different times."""
CYCLES_MIN: Final = 3
"""Number of consecutive denied cycles that counts as a fault."""
FIRST_ROUND_S: Final = 600.0
CHECK_INTERVAL_S: Final = 0.25

_AS_ORDERED: Final = frozenset({Veto.NONE, Veto.DUPLICATE, Veto.HALTED, Veto.REDUCING, Veto.DAILY_LOSS})
"""Vetoes that are no fault. Each restriction among them has its own alert."""
_OF_THE_LEADER: Final = frozenset(
    {
        *(Veto.CLOCK_SKEW, Veto.STALE_DATA, Veto.STALE_STATE, Veto.BAR_DIFFERS),
        *(Veto.PRICE_BAND, Veto.POSITION_LIMIT, Veto.EXPOSURE_LIMIT, Veto.NOTIONAL_LIMIT),
    }
)
"""Vetoes that suggest a faulty leader, unless the leader raised them itself. Any leader would get the other vetoes."""


@dataclass(frozen=True, slots=True)
class Resignation:
    successors: Sequence[int]
    """The voters that could lead instead."""
    reason: str


class _Streak:
    """Consecutive cycles in which orders were denied."""

    def __init__(self) -> None:
        self.cycles = 0
        self._vetoes: Counter[int] = Counter()
        self._step = -1
        self._first_s = self._last_s = 0.0

    def add(self, step: int, vetoes: Sequence[int], now_s: float) -> None:
        if not self.cycles:
            self._first_s = now_s
        self.cycles += step != self._step
        self._step, self._last_s = step, now_s
        self._vetoes.update(vetoes)

    @property
    def is_fault(self) -> bool:
        return self.cycles >= CYCLES_MIN and self._last_s - self._first_s >= PATIENCE_S

    @property
    def reason(self) -> str:
        return Veto(self._vetoes.most_common(1)[0][0]).name.lower().replace("_", " ")


class ResignationPolicy(LogFollower):
    """Decides when this node resigns as leader.

    It runs on followers too, so that a new leader knows which earlier leaders had their orders vetoed.
    """

    def __init__(self, node: int, state: SwarmState) -> None:
        self._node = node
        self._state = state
        self._denied = _Streak()
        self._vetoed = _Streak()
        """This node's own vetoed cycles since it became leader."""
        self._accepted_step = -1
        self._tried: set[int] = set()
        """The leaders whose orders were vetoed in the current round of resignations."""
        self._round_s = FIRST_ROUND_S
        self._round_ends_s = 0.0
        self._has_turn = True
        self._cut_since_s: float | None = None
        self._failing_since_s: float | None = None
        self._again_s = 0.0

    @property
    def denied_cycles(self) -> str:
        """An alert text while every order of several consecutive cycles has been denied; otherwise empty."""
        streak = self._denied
        return (
            f"every order of the last {streak.cycles:,} cycles was vetoed or denied: {streak.reason}"
            if streak.is_fault
            else ""
        )

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        if not recovered:
            self.applied(applied, time.monotonic())

    def applied(self, entry: Applied, now_s: float) -> None:
        """Count the accepted and denied decisions of a committed entry."""
        for _, part in entry.parts:
            batch = part.payload
            if isinstance(batch, TradingChange) and not part.problem:
                self._denied = _Streak()
                self._vetoed = _Streak()
            if not isinstance(batch, DecisionBatch) or not batch.decides_step:
                continue
            if part.accepted:
                self._accepted(batch.step)
            elif part.denied and batch.step != self._accepted_step:
                self._count(batch, part.vetoes, now_s)

    def _accepted(self, step: int) -> None:
        self._accepted_step = step
        if self._denied.cycles:
            self._denied, self._vetoed = _Streak(), _Streak()
            self._tried.clear()
            self._round_s, self._has_turn = FIRST_ROUND_S, True

    def _count(self, batch: DecisionBatch, vetoes: Sequence[int], now_s: float) -> None:
        sides, own = batch.proposals["side"].tolist(), batch.limit_vetoes
        denied = {row: veto for row, veto in enumerate(vetoes) if sides[row] and veto not in _AS_ORDERED}
        if self._state.trading is not TradingState.ACTIVE:
            # The operator has forbidden entries, whichever other veto came first.
            held = self._state.portfolio.positions.take(batch.proposals["instrument"]).tolist()
            denied = {row: veto for row, veto in denied.items() if sides[row] * held[row] < 0}
        if denied:
            self._denied.add(batch.step, list(denied.values()), now_s)
        disputed = [veto for row, veto in denied.items() if veto in _OF_THE_LEADER and not any(own[row : row + 1])]
        if not disputed:
            return
        if not self._tried:
            self._round_ends_s = now_s + self._round_s
        self._tried.add(batch.proposer)
        if batch.proposer == self._node:
            self._vetoed.add(batch.step, disputed, now_s)

    def check(
        self, now_s: float, *, leads: bool, reaches_gateway: bool, voters: Sequence[int], connected: Collection[int]
    ) -> Resignation | None:
        """Return a resignation if one is due. `connected` holds the live peers that report a link to the gateway."""
        if self._tried and now_s >= self._round_ends_s:
            self._tried.clear()
            self._round_s, self._has_turn, self._vetoed = 2 * self._round_s, True, _Streak()
        if not leads:
            self._vetoed, self._cut_since_s = _Streak(), None
            self._has_turn = self._node not in self._tried
            return None
        able = [voter for voter in voters if voter != self._node and voter in connected]
        if reaches_gateway or len(able) < veto_quorum(len(voters)):
            self._cut_since_s = None
        elif self._cut_since_s is None:
            self._cut_since_s = now_s
        if now_s < self._again_s:
            return None
        if self._cut_since_s is not None and now_s - self._cut_since_s >= PATIENCE_S:
            return self._due(able, f"it cannot reach the gateway, but {len(able)} other nodes can", now_s)
        untried = [voter for voter in able if voter not in self._tried]
        if self._has_turn and self._vetoed.is_fault and untried:
            reason = f"the other nodes vetoed its orders in {self._vetoed.cycles:,} cycles: {self._vetoed.reason}"
            return self._due(untried, reason, now_s)
        return None

    def check_strategies(
        self, now_s: float, faults: Sequence[str], voters: Sequence[int], failed: Mapping[int, int]
    ) -> Resignation | None:
        """Return a resignation if one is due because other nodes run more of the user's strategies.

        `faults` has the error of each strategy that is failing here, and is empty unless this node leads.
        `failed` has the number of such strategies for each live peer that reaches the gateway.
        """
        able = [voter for voter in voters if failed.get(voter, len(faults)) < len(faults)]
        if len(able) < veto_quorum(len(voters)):
            self._failing_since_s = None
        elif self._failing_since_s is None:
            self._failing_since_s = now_s
        if self._failing_since_s is None or now_s < max(self._again_s, self._failing_since_s + PATIENCE_S):
            return None
        untried = [voter for voter in able if voter not in self._tried]
        return self._due(untried or able, f"its strategy fails, unlike on {len(able)} nodes: {faults[0]}", now_s)

    def overdue(self, now_s: float, voters: Sequence[int], connected: Collection[int]) -> Resignation | None:
        """Return the resignation for an overdue step, unless none of the `connected` peers could lead."""
        able = [voter for voter in voters if voter != self._node and voter in connected]
        if not able:
            return None
        # Each node prefers the next one, so that two sick nodes do not keep choosing each other.
        able.sort(key=lambda voter: (voter < self._node, voter))
        return self._due(able, "it has not decided a step in time; check this node and its host", now_s)

    def _due(self, successors: Sequence[int], reason: str, now_s: float) -> Resignation:
        """Return a resignation, and allow it `PATIENCE_S` to take effect before the next."""
        self._again_s = now_s + PATIENCE_S
        return Resignation(successors, reason)


class StrategyFailures:
    """Derives from the strategies' counters which of them are failing now."""

    def __init__(self) -> None:
        self._before: dict[int, StrategyStatus] = {}
        self._faults: dict[int, str] = {}

    def update(self, strategies: Sequence[StrategyStatus]) -> list[str]:
        """Return the error of each strategy that did not load, or whose latest calls all failed."""
        for index, status in enumerate(strategies):
            before = self._before.get(index)
            if before is not None and _outcomes(before) == _outcomes(status):
                continue
            earlier_successes = 0 if before is None else before.steps - before.silent
            has_worked = status.steps - status.silent > earlier_successes
            self._faults[index] = "" if has_worked else status.fault
            self._before[index] = status
        return [fault for fault in self._faults.values() if fault]


def _outcomes(status: StrategyStatus) -> tuple[int, int, str]:
    return status.steps, status.silent, status.fault


@dataclass(frozen=True, slots=True, kw_only=True)
class ResignationChecks:
    """Performs the I/O for `ResignationPolicy`, on every node."""

    policy: ResignationPolicy
    state: SwarmState
    agreement: Agreement
    gossip: NodeGossip
    resigner: Resigner

    async def watch_gateway(self, gateways: GatewayLinks) -> None:
        """Gossip whether this node reaches the gateway, and resign when the policy requires."""
        while True:
            await QUIET.sleep(CHECK_INTERVAL_S)
            reaches_gateway = gateways.reaches_gateway()
            if not reaches_gateway:
                QUIET.rouse()
            self.gossip.publish_gateway_link(reaches_gateway)
            due = self.policy.check(
                time.monotonic(),
                leads=self.agreement.leads(),
                reaches_gateway=reaches_gateway,
                voters=self.state.membership.voters,
                connected=self.gossip.peers_with_gateway_link(),
            )
            if due is not None:
                self.resigner.resign(due.successors, due.reason)

    async def watch_strategies(self, trader: Trader) -> None:
        """Gossip how many strategies are failing here, and resign when the policy requires.

        Where the nodes compare their plans, this replaces the leader even before its failure would change an order.
        """
        gossip = self.gossip
        failures = StrategyFailures()
        while True:
            faults = failures.update(trader.strategies)
            gossip.publish_failed_strategies(len(faults))
            own = faults if self.agreement.leads() else []
            failed = {peer: gossip.failed_strategies(peer) for peer in gossip.peers_with_gateway_link()} if own else {}
            due = self.policy.check_strategies(time.monotonic(), own, self.state.membership.voters, failed)
            if due is not None:
                self.resigner.resign(due.successors, due.reason)
            await QUIET.sleep(CHECK_INTERVAL_S)

    def resign_overdue(self, restart_loop: Callable[[float], None]) -> None:
        """End the leader's cycle, so that it sends nothing more, and resign, if another node can lead."""
        due = self.policy.overdue(time.monotonic(), self.state.membership.voters, self.gossip.peers_with_gateway_link())
        if due is not None:
            restart_loop(PATIENCE_S)  # The transfer can fail.
            self.resigner.resign(due.successors, due.reason)
