"""Confirms that a quorum has the leader's bars of a live step, before the step is decided in a single round.

The check is needed because a single round commits the bars before any opinion arrives. When a step closes, each
follower sends the leader a digest of its own bars. The digests travel while the leader computes its proposals.

A digest also covers the instruments' states, which can change before the proposals arrive: the very bar that suggests a
halt, or its end, makes every node read the exchange's listings. So a follower accepts the states that it has confirmed,
and the change takes effect at the next step.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import time
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.node.opinions import OpinionKind
from core.state.machine import SwarmState
from net.messages import Application, Channel

WAIT_S: Final = 0.05
"""How long the leader waits for digests. The wait costs little, because a peer without bars could not judge either."""
DELAY_MAX_S: Final = 0.25
"""The longest delay of the links that is added to `WAIT_S`."""
BINDING_S: Final = 10.0
"""How long a follower accepts the states in its digest. The leader relies on a digest for half as long."""
SENT_KEPT: Final = 2
"""The proposals of a late leader can cross the digest of the next step."""


class _Confirmation(NamedTuple):
    step: int
    digest: bytes
    received_s: float


class _Sent(NamedTuple):
    bars: NDArray[np.void]
    binding_until_s: float


class BarCheck:
    """Builds a follower's digest of a step's bars, and compares the digests on the leader."""

    def __init__(self, state: SwarmState, bars_at: Callable[[int], NDArray[np.void]]) -> None:
        """`bars_at(step)` returns this node's own bars of all instruments, BAR_DTYPE."""
        self._state = state
        self._bars_at = bars_at
        self._heard: dict[int, _Confirmation] = {}
        """The latest confirmation of each peer."""
        self._arrived = asyncio.Event()
        self._sent: deque[_Sent] = deque(maxlen=SENT_KEPT)
        """The bars in this node's latest digests."""

    def message(self, step: int) -> Application:
        """Return what a follower sends to the leader when it has the bars of `step`."""
        bars = self._bars_at(step)
        self._sent.append(_Sent(bars, time.monotonic() + BINDING_S))
        return Application(Channel.OPINION, OpinionKind.BARS_DIGEST, 0, step, 0, b"", _digest(bars))

    def has_confirmed(self, step: int, instrument: int, cause: int) -> bool:
        """Return whether this node's digest of `step` gave the instrument this `Cause`, and is still binding."""
        for bars, binding_until_s in reversed(self._sent):
            is_wanted = (bars["step"] == step) & (bars["instrument"] == instrument)
            if is_wanted.any() and time.monotonic() <= binding_until_s:
                return max(0, -int(bars["volume"][is_wanted][0])) == cause
        return False

    def deliver(self, sender: int, message: Application) -> None:
        if sender in self._state.membership.voters:
            self._heard[sender] = _Confirmation(message.step, message.body, time.monotonic())
            self._arrived.set()

    async def is_confirmed(self, step: int, delay_s: float = 0.0) -> bool:
        """Return whether a quorum confirms this node's bars of `step`; always False if the step before is undecided."""
        if int(self._state.decided_step.min()) != step - 1:
            return False
        needed = self._state.opinion_quorum - 1
        own = _digest(self._bars_at(step))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S + min(delay_s, DELAY_MAX_S)):
                while len(heard := self._recent_digests(step)) < needed:
                    self._arrived.clear()
                    await self._arrived.wait()
                return heard.count(own) == len(heard)
        return False

    def _recent_digests(self, step: int) -> list[bytes]:
        oldest_s = time.monotonic() - BINDING_S / 2
        return [each.digest for each in self._heard.values() if each.step == step and each.received_s >= oldest_s]


def _digest(bars: NDArray[np.void]) -> bytes:
    return hashlib.sha256(bars.tobytes()).digest()
