"""The random strategy of the simulated nodes, and when it trades."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

import numpy as np

from core.lab.simulation.exchange import SYMBOLS
from core.lab.simulation.world import LIMIT_LOTS, World
from core.model.proposals import PROPOSAL_DTYPE
from core.model.state.entries import DecisionBatch
from core.model.state.machine import SwarmState
from core.node.prices import Prices


@dataclass(slots=True)
class Appetite:
    """The parameters of the simulated strategy, which the scenario changes during a run."""

    steps: int = 0
    """Number of market steps left to trade. Steps cost most of the CPU time, so the rest of a run only waits."""
    is_greedy: bool = True
    """True: trade large amounts. False: trade one lot, in a direction that no limit denies."""
    _waiting: list[asyncio.Event] = field(default_factory=list)

    def offer(self, steps: int) -> None:
        """Set `steps`, and wake the leaders that wait for a live bar."""
        self.steps = steps
        while self._waiting:
            self._waiting.pop().set()

    async def wait_for_step(self) -> None:
        while not self.steps:
            self._waiting.append(asyncio.Event())  # An event belongs to the loop of one process.
            await self._waiting[-1].wait()


class OfferedBars(Prices):
    """A live market whose bars close when the scenario offers a step, whatever the time."""

    is_live = True

    def __init__(self, state: SwarmState, appetite: Appetite) -> None:
        super().__init__(state)
        self._appetite = appetite

    async def next_step(self) -> int:
        await self._appetite.wait_for_step()
        return int(self._state.decided_step.max()) + 1


Planner = Callable[[SwarmState, int], DecisionBatch]
"""Returns the proposals of a step. The node adds itself as the proposer, the opinions and the deadline."""


def plan_against_limit(world: World, appetite: Appetite, state: SwarmState, step: int) -> DecisionBatch:
    """Propose orders that push against the position limit, on either side."""
    rows = []
    for at, held in enumerate(state.portfolio.positions.tolist()):
        side = -1 if held > 0 else 1
        lots = 1
        if appetite.is_greedy:
            side = side if abs(held) > 2 else (1, -1)[at]
            lots = world.chance.randint(LIMIT_LOTS // 2, LIMIT_LOTS - 2)
        rows.append((step, lots, world.exchange.prices[SYMBOLS[at]], 0, 1.0, at, side, 0))
    return DecisionBatch(step=step, proposer=0, proposals=np.array(rows, PROPOSAL_DTYPE), opinions=())
