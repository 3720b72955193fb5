"""Confirms that a quorum has the leader's bars of a live step that is decided in a single round.

The check is needed because a single round commits the bars before any opinion arrives. When a step closes, each
follower sends a digest of its own bars, with its clock. The leader either waits for the digests, or expects them to
match and begins an early round (`core.node.optimistic.early_round`).

A digest also covers the instruments' states, which can change before the proposals arrive: the very bar that suggests a
halt, or its end, makes every node read the exchange's listings. So a follower accepts the states that it has confirmed,
and the change takes effect at the next step.
"""

from __future__ import annotations

import hashlib
import time
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.model.state.machine import SwarmState
from core.node.opinions import OpinionKind
from core.node.wakeup import Wakeup
from net.messages import Application, Channel

WAIT_S: Final = 0.05
"""The leader's shortest wait for digests. The wait costs little, because a peer without bars could not judge either."""
DELAY_MAX_S: Final = 0.25
"""The longest delay of the links that is added to `WAIT_S`."""
PROMPT_S: Final = 0.25
"""Digests that come later than this, apart from the links' delay, suggest that the next ones could cost a view."""
BINDING_S: Final = 10.0
"""How long a follower accepts the states in its digest. The leader relies on a digest for half as long."""
SENT_KEPT: Final = 2
"""The proposals of a late leader can cross the digest of the next step."""


class _Confirmation(NamedTuple):
    step: int
    digest: bytes
    received_s: float
    sent_ms: int
    """The Unix time on the sender's clock."""


class _Proposed(NamedTuple):
    step: int
    digest: bytes
    prompt_until_s: float


class _Sent(NamedTuple):
    bars: NDArray[np.void]
    digest: bytes
    binding_until_s: float


class BarCheck:
    """Builds a follower's digest of a step's bars, and compares the digests that arrive."""

    def __init__(self, state: SwarmState, bars_at: Callable[[int], NDArray[np.void]]) -> None:
        """`bars_at(step)` returns this node's own bars of all instruments, BAR_DTYPE."""
        self._state = state
        self._bars_at = bars_at
        self._heard: dict[int, _Confirmation] = {}
        """The latest confirmation of each peer."""
        self._arrived = Wakeup()
        self._sent: deque[_Sent] = deque(maxlen=SENT_KEPT)
        """The bars in this node's latest digests."""
        self._proposed = _Proposed(-1, b"", 0.0)
        """This node's first attempt at the last step that it led. A later attempt may use its peers' bars."""
        self._prompt_step: int | None = None
        """The last step whose first attempt a quorum confirmed promptly."""
        self._doubted_step = -1

    def digest(self, step: int) -> bytes:
        return _digest(self._bars_at(step))

    def message(self, step: int, now_ms: int = 0) -> Application:
        """Return what a follower sends when it has the bars of `step`."""
        bars = self._bars_at(step)
        digest = _digest(bars)
        self._sent.append(_Sent(bars, digest, time.monotonic() + BINDING_S))
        self._arrived.set()
        return Application(Channel.OPINION, OpinionKind.BARS_DIGEST, max(0, now_ms), step, 0, b"", digest)

    def has_confirmed(self, step: int, instrument: int, cause: int) -> bool:
        """Return whether this node's digest of `step` gave the instrument this `Cause`, and is still binding."""
        for bars, _, binding_until_s in reversed(self._sent):
            is_wanted = (bars["step"] == step) & (bars["instrument"] == instrument)
            if is_wanted.any() and time.monotonic() <= binding_until_s:
                return max(0, -int(bars["volume"][is_wanted][0])) == cause
        return False

    def deliver(self, sender: int, message: Application) -> None:
        if sender in self._state.membership.voters:
            self._heard[sender] = _Confirmation(
                step=message.step, digest=message.body, received_s=time.monotonic(), sent_ms=message.request_id
            )
            self._note_if_prompt()
            self._arrived.set()

    def doubt(self, step: int) -> None:
        """Expect the digests up to `step` to differ."""
        self._doubted_step = step

    def begin_step(self, step: int, delay_s: float) -> bool:
        """Note that this node leads `step`. Return whether a quorum's digests are still missing, but should match."""
        if step == self._proposed.step:
            return False
        is_trusted = self._prompt_step == step - 1 and self._follows_decided(step) and step > self._doubted_step
        own = self.digest(step)
        self._proposed = _Proposed(step, own, time.monotonic() + PROMPT_S + min(delay_s, DELAY_MAX_S))
        self._note_if_prompt()
        heard = self._recent_digests(step)
        return is_trusted and heard.count(own) == len(heard) < self._needed

    def _note_if_prompt(self) -> None:
        step, digest, prompt_until_s = self._proposed
        if time.monotonic() <= prompt_until_s and self._recent_digests(step).count(digest) >= self._needed:
            self._prompt_step = step

    async def is_confirmed(self, step: int, delay_s: float = 0.0, patience_s: float = 0.0) -> bool:
        """Return whether the first digests of a quorum match this node's; always False after an undecided step."""
        if not self._follows_decided(step):
            return False
        timeout_s = max(patience_s, WAIT_S + min(delay_s, DELAY_MAX_S))
        await self._arrived.until(lambda: len(self._recent_digests(step)) >= self._needed, timeout_s)
        return self._recent_digests(step).count(self.digest(step)) >= self._needed

    async def until_quorum_has(self, step: int, digest: bytes, timeout_s: float, *, leader: int | None = None) -> bool:
        """Return whether a quorum has the bars with the leader's `digest`. A follower names the `leader`."""

        def is_seen() -> bool:
            followers = self._recent_digests(step, without=leader).count(digest)
            if leader is not None and any(each.digest == digest for each in self._sent):
                followers += 1
            return followers >= self._needed

        def is_refuted() -> bool:
            dissenters = sum(each != digest for each in self._recent_digests(step, without=leader))
            return len(self._state.membership.voters) - dissenters < self._state.opinion_quorum

        await self._arrived.until(lambda: is_seen() or is_refuted(), timeout_s)
        return is_seen()

    def shares_clock(self, now_ms: int, skew_ms: int) -> bool:
        """Return whether the clocks of a quorum, going by their last digests, are within `skew_ms` of `now_ms`."""
        now_s = time.monotonic()
        clocks_ms = (each.sent_ms + 1e3 * (now_s - each.received_s) for each in self._of_voters())
        return sum(abs(clock_ms - now_ms) <= skew_ms for clock_ms in clocks_ms) >= self._needed

    @property
    def _needed(self) -> int:
        """The number of followers that make a quorum with the leader."""
        return self._state.opinion_quorum - 1

    def _follows_decided(self, step: int) -> bool:
        return int(self._state.decided_step.min()) == step - 1

    def _of_voters(self, without: int | None = None) -> list[_Confirmation]:
        voters = self._state.membership.voters
        return [each for peer, each in self._heard.items() if peer in voters and peer != without]

    def _recent_digests(self, step: int, without: int | None = None) -> list[bytes]:
        oldest_s = time.monotonic() - BINDING_S / 2
        return [each.digest for each in self._of_voters(without) if each.step == step and each.received_s >= oldest_s]


def _digest(bars: NDArray[np.void]) -> bytes:
    return hashlib.sha256(bars.tobytes()).digest()
