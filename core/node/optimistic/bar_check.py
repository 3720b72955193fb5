"""Confirms that a quorum has the leader's bars of a live step, before the step is decided in a single round.

The check is needed because a single round commits the bars before any opinion arrives. When a step closes, each
follower sends the leader a digest of its own bars. The digests travel while the leader computes its proposals.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Callable
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.node.opinions import OpinionKind
from core.state.machine import SwarmState
from net.messages import Application, Channel

WAIT_S: Final = 0.05
"""How long the leader waits for digests. The wait costs little, because a peer without bars could not judge either."""
DELAY_MAX_S: Final = 0.25
"""The longest delay of the links that is added to `WAIT_S`."""


class BarCheck:
    """Builds a follower's digest of a step's bars, and compares the digests on the leader."""

    def __init__(self, state: SwarmState, bars_at: Callable[[int], NDArray[np.void]]) -> None:
        """`bars_at(step)` returns this node's own bars of all instruments, BAR_DTYPE."""
        self._state = state
        self._bars_at = bars_at
        self._heard: dict[int, tuple[int, bytes]] = {}
        """The latest step and digest of each peer."""
        self._arrived = asyncio.Event()

    def message(self, step: int) -> Application:
        """Return what a follower sends to the leader when it has the bars of `step`."""
        return Application(Channel.OPINION, OpinionKind.BARS_DIGEST, 0, step, 0, b"", self._digest(step))

    def deliver(self, sender: int, message: Application) -> None:
        if sender in self._state.membership.voters:
            self._heard[sender] = message.step, message.body
            self._arrived.set()

    async def is_confirmed(self, step: int, delay_s: float = 0.0) -> bool:
        """Return whether a quorum confirms this node's bars of `step`; always False if the step before is undecided."""
        if int(self._state.decided_step.min()) != step - 1:
            return False
        needed = self._state.opinion_quorum - 1
        own = (step, self._digest(step))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S + min(delay_s, DELAY_MAX_S)):
                while len(heard := [each for each in self._heard.values() if each[0] == step]) < needed:
                    self._arrived.clear()
                    await self._arrived.wait()
                return heard.count(own) == len(heard)
        return False

    def _digest(self, step: int) -> bytes:
        return hashlib.sha256(self._bars_at(step).tobytes()).digest()
