"""Reads facts about the whole swarm from the nodes' statuses, which may differ or be out of date."""

from __future__ import annotations

from dataclasses import replace

from core.market.pace import seconds_per_step
from core.model.node_status import DailyLoss, InstrumentStatus, MarketStatus, WaitingExit
from core.model.phase import RunState
from core.model.records import SwarmSnapshot
from core.model.state.signed_changes import TradingState
from core.observe.client.fits import awaited_fit
from core.observe.client.witnesses import Witnesses

STALE_AFTER_S = 3.0
MENDED_STEPS = 20
"""Steps without a failure after which a strategy's alert clears."""


class StrategyRecovery:
    """Notices that the user's strategies work again. The nodes only count the failures since their start."""

    def __init__(self) -> None:
        self._failures = 0
        self._failed_at = 0

    def update(self, snapshot: SwarmSnapshot) -> bool:
        """Return whether there have been failures, but none in the last `MENDED_STEPS` steps."""
        leader = snapshot.leader_status
        steps = 0 if leader is None else min((each.steps for each in leader.strategies), default=0)
        failures = sum(each.silent for node in snapshot.nodes for each in node.strategies)
        if failures != self._failures or steps < self._failed_at:
            self._failures, self._failed_at = failures, steps
        return failures > 0 and steps - self._failed_at >= MENDED_STEPS


def voters(snapshot: SwarmSnapshot) -> tuple[int, ...]:
    """Return the voters according to the reachable node that is furthest ahead; all nodes if none has reported."""
    told = [each.replica for each in snapshot.nodes if each.reachable and each.replica is not None]
    farthest = max(told, key=lambda replica: (replica.epoch, replica.commit_index), default=None)
    if farthest is not None and farthest.voters:
        return farthest.voters
    return tuple(each.node for each in snapshot.nodes)


def has_started(snapshot: SwarmSnapshot) -> bool:
    """Return whether the start-up is over. With long live bars, that is well before the first cycle."""
    if snapshot.trading == TradingState.HALTED and snapshot.leader is not None:
        return True  # A session that inherits a halt has no first cycle until it is resumed.
    if any(node.market for node in snapshot.nodes) and awaited_fit(snapshot) is not None:
        return True  # The first bar has closed, and positions that were taken over need their alerts.
    return snapshot.cycles_total > 0 or any(node.market and node.market.awaits_first_bar for node in snapshot.nodes)


def reached_daily_loss(snapshot: SwarmSnapshot) -> DailyLoss | None:
    """Return the day's loss if enough voters have reached its limit to veto every entry."""
    witnesses = Witnesses.of(snapshot)
    losses = sorted((each.daily_loss for each in witnesses.statuses if each.daily_loss), key=lambda each: each.worst)
    return losses[-witnesses.enough] if len(losses) >= witnesses.enough else None


def has_failed(snapshot: SwarmSnapshot) -> bool:
    """Return whether the swarm could not be started or kept running. `snapshot.phase` gives the reason."""
    return snapshot.run_state is RunState.FAILED


def waiting_exits(snapshot: SwarmSnapshot) -> tuple[WaitingExit, ...]:
    leader = snapshot.leader_status
    return () if leader is None else leader.waiting_exits


def market_of(snapshot: SwarmSnapshot) -> MarketStatus | None:
    """Return the live market's status as seen by the leader, or else by another node; None on a recording.

    Only `is_overdue` is not that node's own, because a leader cannot be asked whether it is late.
    """
    told = [node for node in snapshot.nodes if node.market is not None]
    told.sort(key=lambda node: (node.node != snapshot.leader, not node.reachable))
    market = told[0].market if told else None
    if market is not None and market.is_overdue != _is_overdue(snapshot):
        return replace(market, is_overdue=not market.is_overdue)
    return market


def step_interval_s(snapshot: SwarmSnapshot) -> float:
    """Return the time between two steps of a live or paced market; 0 if cycles follow each other at once."""
    market = market_of(snapshot)
    return market.step_ms / 1e3 if market else seconds_per_step(str(snapshot.settings.get("pace", "max")))


def _is_overdue(snapshot: SwarmSnapshot) -> bool:
    """Return whether f + 1 voters report an undecided bar or, if fewer are reachable, all of those do."""
    if awaited_fit(snapshot) is not None:
        return False  # The followers replace a leader that postpones the step for too long.
    witnesses = Witnesses.of(snapshot)
    nodes = witnesses.reachable
    reports = sum(each.market is not None and each.market.is_overdue for each in nodes)
    return reports > 0 and reports >= min(witnesses.enough, len(nodes))


def instruments_out(snapshot: SwarmSnapshot) -> tuple[InstrumentStatus, ...]:
    """Return the instruments of a live market that are late, halted or delisted."""
    market = market_of(snapshot)
    return () if market is None else market.instruments
