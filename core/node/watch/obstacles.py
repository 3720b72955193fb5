"""Finds what would delay any leader, from this node's own machine, links and log."""

from __future__ import annotations

import time
from typing import Final, NamedTuple

from core.node.context import NodeContext
from core.node.fits.coordinator import FitCoordinator
from core.node.leader.loop import LeaderLoop
from core.timing.processor_time import ProcessorClock
from net.transport.endpoint import Endpoint

OVERLOAD_SHARE: Final = 0.05
"""A machine is overloaded if the node's event loop waits for a processor for this share of the time."""
TIMER_SLACK_S: Final = 0.25
"""A check may be this late on purpose, to keep out of the quiet period around a close."""


class Obstacles(NamedTuple):
    """What has hindered the swarm since the previous check."""

    is_interrupted: bool
    """Whether trading has stopped, a quorum is out of reach, or the gateway was replaced."""
    is_overloaded: bool
    stalled_s: float
    """How long this node was ready to run, but did not."""
    awaits_fit: bool = False
    """Whether an honest leader may be postponing the due step for a fit."""


class ObstacleFinder:
    def __init__(self, context: NodeContext, *, loop: LeaderLoop, fits: FitCoordinator, endpoint: Endpoint) -> None:
        self._node = context.node
        self._state = context.state
        self._loop = loop
        self._fits = fits
        self._endpoint = endpoint
        self._processor = ProcessorClock()
        self._generation = context.state.generations.current.number
        self._checked_s = time.monotonic()

    def check(self, leader: int | None, interval_s: float) -> Obstacles:
        """Return the obstacles since the previous call, which should have been `interval_s` ago."""
        generation = self._state.generations.current.number
        can_trade = self._loop.may_trade and self._reaches_quorum(leader)
        is_interrupted = generation != self._generation or not can_trade
        self._generation = generation
        stalled_s = self._stalled_s(interval_s)
        return Obstacles(
            is_interrupted,
            is_overloaded=stalled_s > OVERLOAD_SHARE * interval_s,
            stalled_s=stalled_s,
            awaits_fit=self._fits.excuses_leader(),
        )

    def _reaches_quorum(self, leader: int | None) -> bool:
        # The leader always counts, so that it cannot excuse itself by closing its links.
        peers = [each for each in self._state.membership.voters if each != self._node]
        return 1 + sum(each == leader or self._endpoint.connected(each) for each in peers) >= self._state.opinion_quorum

    def _stalled_s(self, interval_s: float) -> float:
        """Return the wait for a processor, which only Linux reports, or the check's own delay if that is longer."""
        now_s = time.monotonic()
        late_s = now_s - self._checked_s - interval_s - TIMER_SLACK_S
        self._checked_s = now_s
        _, waited_ms = self._processor.lap()
        return max(late_s, (waited_ms or 0.0) / 1e3)
