"""Follows how long each exit of a live market stays open, and why, for the alert `exit from SYMBOL`."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from core.model.node_status import ExitObstacle, WaitingExit
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingState

NOTABLE_S: Final = 5.0
"""An exit that has made no progress for this long raises an alert."""


class _Wait(NamedTuple):
    since_s: float
    """The monotonic time since which the position has been `held_lots`."""
    held_lots: int
    obstacle: ExitObstacle
    is_overdue: bool = False
    """Once set, this stays until the exit ends, so that an exit which fills in parts raises one alert."""


class OpenExits:
    """Times the exits by instrument, because on short bars every cycle replaces the order."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self._waits: dict[int, _Wait] = {}
        self._reported_lots: dict[int, int] = {}
        """By instrument, the position whose withheld rebalancing has had its alert. A price that hovers at the edge of
        the no-trade band ends and begins that wait again and again."""

    def update(
        self, *, attempted: Mapping[int, ExitObstacle], withheld: Mapping[int, ExitObstacle], refused: Iterable[int]
    ) -> tuple[WaitingExit, ...]:
        """Return the exits that have met an obstacle between two bars, or that are overdue.

        `attempted` has the obstacles of due exits, and `withheld` those for which the planner has made no order.
        `refused` are the instruments whose cycle's order was denied or rejected.
        """
        state = self._state
        if not state.spec.is_live or state.trading is TradingState.HALTED:
            self._waits = {}
            return ()
        obstacles = dict.fromkeys(state.due_targets.limited(), ExitObstacle.LIMIT_PRICE)
        obstacles |= dict.fromkeys(refused, ExitObstacle.REFUSED)
        obstacles |= withheld
        for due in state.due_exits():
            obstacles[due.instrument] = attempted.get(due.instrument) or self._last_obstacle(due.instrument)
        for name, at in state.generations.in_doubt.items():
            may_have_closed = state.open_decisions[name].side * state.portfolio.positions.item(at) < 0
            if at in obstacles and may_have_closed:
                obstacles[at] = ExitObstacle.IN_DOUBT
        for at, wait in self._waits.items():
            if at not in obstacles and wait.is_overdue and wait.obstacle is ExitObstacle.FAR_STOP:
                self._reported_lots[at] = wait.held_lots
        self._waits = {at: self._continued(at, obstacle) for at, obstacle in sorted(obstacles.items())}
        waiting = []
        for at, wait in self._waits.items():
            if wait.is_overdue or at in attempted:
                is_repeated = wait.obstacle is ExitObstacle.FAR_STOP and self._reported_lots.get(at) == wait.held_lots
                is_notable = wait.is_overdue and wait.obstacle is not ExitObstacle.DUST and not is_repeated
                waiting.append(WaitingExit(state.spec.symbols[at], wait.obstacle, is_notable))
        return tuple(waiting)

    def _last_obstacle(self, at: int) -> ExitObstacle:
        return self._waits[at].obstacle if at in self._waits else ExitObstacle.UNFILLED

    def _continued(self, at: int, obstacle: ExitObstacle) -> _Wait:
        now_s = time.monotonic()
        held_lots = self._state.portfolio.positions.item(at)
        wait = self._waits.get(at)
        if wait is None or (held_lots != wait.held_lots and not wait.is_overdue):
            return _Wait(now_s, held_lots, obstacle)
        return wait._replace(obstacle=obstacle, is_overdue=now_s - wait.since_s >= NOTABLE_S)
