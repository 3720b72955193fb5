"""A random strategy for a spot account. It buys, holds, sells a part or all, and moves or withdraws its stops."""

from __future__ import annotations

import random
from typing import Final

import numpy as np

from core.lab.simulation.exchange import SYMBOLS
from core.lab.simulation.strategy import Appetite
from core.lab.simulation.world import LIMIT_LOTS, World
from core.model.proposals import BAR_DTYPE, PROPOSAL_DTYPE, STOP_REASONS, Reason
from core.model.state.entries import DecisionBatch
from core.model.state.machine import SwarmState
from core.model.stops import NO_DISTANCES, Distances

DISTANCES: Final = (
    Distances(stop_loss=0.07, within_bar=True),
    Distances(stop_loss=0.12, within_bar=True),
    Distances(trailing_stop=0.09, within_bar=True),
)


def plan_with_stops(world: World, appetite: Appetite, state: SwarmState, step: int) -> DecisionBatch:
    chance = world.market_chance
    portfolio = state.portfolio
    rows = []
    bars = []
    distances = []
    for at, symbol in enumerate(SYMBOLS):
        price = world.exchange.prices[symbol]
        unsold = max(portfolio.positions.item(at) - portfolio.reserved_sell.item(at), 0)
        expected = unsold + portfolio.reserved_buy.item(at)
        is_closing = _is_closing(state, at)
        stop_reason = state.tracks.latest.stops[at] if is_closing else 0
        target = 0 if is_closing else _choose_target(chance, expected, is_greedy=appetite.is_greedy)
        change = max(target - expected, -unsold)
        rows.append((step, abs(change), price, target, 1.0, at, np.sign(change), stop_reason or Reason.OWN))
        bars.append((step, price, price, price, price, 1, at))
        withdraws = appetite.is_greedy and chance.random() < 0.08
        distances.append(NO_DISTANCES if withdraws else chance.choice(DISTANCES))
    return DecisionBatch(
        step=step,
        proposer=0,
        proposals=np.array(rows, PROPOSAL_DTYPE),
        opinions=(),
        bars=np.array(bars, BAR_DTYPE),
        planned_index=state.applied_index,
        distances=tuple(distances),
        last_report=state.last_report,
        own_limits=(),
    )


def _is_closing(state: SwarmState, at: int) -> bool:
    """Return whether a stop has fired, and its position is not closed yet. After that, the signal starts again."""
    if not state.portfolio.positions.item(at) and not state.portfolio.reserved_buy.item(at):
        return False
    exits = state.due_targets.exits((), state.portfolio)
    has_exit = any(each.instrument == at and each.reason in STOP_REASONS for each in exits)
    return has_exit or state.tracks.latest.stops[at] != 0


def _choose_target(chance: random.Random, lots: int, *, is_greedy: bool) -> int:
    if not is_greedy:
        return lots - 1 if lots > 1 else lots + 1
    if not lots:
        return LIMIT_LOTS // 2
    more = min(lots + 2, LIMIT_LOTS)
    return chance.choice((more, more, lots, lots - 1, lots // 2, 0))
