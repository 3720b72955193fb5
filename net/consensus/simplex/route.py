"""Chooses whether a node sends its Byzantine votes only to the leader, or broadcasts them.

Broadcasting saves the leader one message delay, and costs CPU time for messages whose number grows with the square of
the number of voters. A node broadcasts while the delay is the larger of the two.

The nodes need not agree, and may change their choice at any moment: every vote reaches the leader, which relays every
certificate. A broadcast only adds copies of votes, so no round takes more delays than with the relay alone.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from math import inf
from typing import Final

from net.consensus.membership import byzantine_quorum

SAMPLES_KEPT: Final = 6
"""A link's round-trip time is the minimum of this many measurements. A mean would include the waits for a busy CPU,
which broadcasting makes worse, and a minimum of all measurements would miss that the link has become slower."""
SAMPLES_MIN: Final = 3
"""The first measurements fall into a busy start, so a link without a known limit counts only after this many."""
PACKET_COST_S: Final = 70e-6
VOTE_COST_S: Final = 25e-6
"""The time that each extra packet, and each vote in it, adds to a round if the nodes share a small machine."""
HYSTERESIS: Final = 0.6
"""A node stops broadcasting only when the delay that it saves is less than this share of the cost."""


def broadcast_cost_s(voters: int, blocks: int) -> float:
    """Estimate the time that the extra messages add to a round in which `blocks` blocks share their packets."""
    followers = voters - 1
    # Each follower sends two votes to each other follower, and the leader sends its final vote to all.
    packets = 2 * followers * (followers - 1) + followers
    return packets * (PACKET_COST_S + blocks * VOTE_COST_S)


class VoteRoute:
    """One node's choice, and the measurements behind it. The node relays until it has measured a quorum's links."""

    def __init__(self) -> None:
        self.broadcasts = False
        self.delay_s: float | None = None
        """The network's one-way delay to a quorum, or None while too few links are measured."""
        self._round_trips_s: dict[int, deque[float]] = {}
        self._blocks: deque[int] = deque(maxlen=SAMPLES_KEPT)

    def update(
        self, voters: Sequence[int], round_trips_s: Mapping[int, float], limits_s: Mapping[int, float], blocks: int
    ) -> None:
        """Choose again.

        `round_trips_s` has the latest measurement of each connected peer; an unchanged value is not a new one. `blocks`
        is the largest number of blocks in flight since the last update, or 0 if this node has not voted since then.

        `limits_s` has the network's own round-trip time to a peer, where that is known. On an overloaded machine every
        measurement is long, and broadcasting would add to the overload.
        """
        if blocks:
            self._blocks.append(blocks)
        self._record({peer: round_trips_s[peer] for peer in voters if peer in round_trips_s})
        self.delay_s = self._quorum_delay_s(len(voters), limits_s)
        if self.delay_s is None:
            return
        threshold_s = broadcast_cost_s(len(voters), max(self._blocks, default=1))
        if self.broadcasts:
            threshold_s *= HYSTERESIS
        self.broadcasts = self.delay_s > threshold_s

    def _record(self, round_trips_s: Mapping[int, float]) -> None:
        for peer in self._round_trips_s.keys() - round_trips_s.keys():
            del self._round_trips_s[peer]
        for peer, latest_s in round_trips_s.items():
            samples = self._round_trips_s.setdefault(peer, deque(maxlen=SAMPLES_KEPT))
            if not samples or samples[-1] != latest_s:
                samples.append(latest_s)

    def _quorum_delay_s(self, voters: int, limits_s: Mapping[int, float]) -> float | None:
        """Return the one-way delay to the farthest peer of the nearest quorum, or None if too few are measured."""
        peers_needed = byzantine_quorum(voters) - 1
        measured_s = sorted(
            min(*samples, limits_s.get(peer, inf))
            for peer, samples in self._round_trips_s.items()
            if len(samples) >= SAMPLES_MIN or peer in limits_s
        )
        if not 0 < peers_needed <= len(measured_s):
            return None
        return measured_s[peers_needed - 1] / 2
