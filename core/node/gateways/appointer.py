"""Decides which gateway a leader appoints, and when. No I/O.

Safety does not depend on these rules: a needless failover only costs time (`core.model.state.generations`).
"""

from __future__ import annotations

from typing import Final

from core.model.records import VenueState
from core.model.state.generations import Candidacy, Generation

ABSENT_S: Final = 1.0
"""How long the active gateway may be unreachable before a standby replaces it; longer than a brief link failure."""
CUT_OFF_S: Final = 2.0
"""How long the active gateway may be disconnected from its venue before a standby replaces it."""
TURN_S: Final = 5.0
TURNS_MAX: Final = 4
"""Maximum number of times that the gateways replace each other, `TURN_S` apart, while none reaches the venue.

They alternate because the venue may return for only one of them, and a broken standby must not stay active. Each turn
adds to the log and begins a new journal, so a long outage needs a limit.
"""


class Appointer:
    """What one node knows about the gateways. Times are seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._connected: set[int] = set()
        self._offers: dict[int, Candidacy] = {}
        self._serving: dict[int, tuple[int, VenueState]] = {}
        """The generation (appointment number) and the venue state that each connected gateway last reported."""
        self._trouble: tuple[int, float] | None = None
        """The number of the appointed gateway generation that is not trading, and the time at which it stopped."""
        self._cut_off: int | None = None
        """The first generation that lost the venue during the current outage."""

    @property
    def has_offers(self) -> bool:
        return bool(self._offers)

    def connected(self, gateway: int) -> None:
        self._connected.add(gateway)

    def offered(self, candidacy: Candidacy) -> None:
        self._offers[candidacy.gateway] = candidacy
        self._serving.pop(candidacy.gateway, None)

    def serves(self, gateway: int, generation: int, venue: VenueState) -> None:
        """Record that `gateway` is serving as `generation`. `venue` is UNKNOWN while it first connects to the venue."""
        self._serving[gateway] = generation, venue
        self._offers.pop(gateway, None)

    def lost(self, gateway: int) -> None:
        self._connected.discard(gateway)
        self._offers.pop(gateway, None)
        self._serving.pop(gateway, None)

    def venue(self, current: Generation) -> VenueState:
        """Return the venue state that the appointed gateway reported; UNKNOWN if it is unreachable or not serving."""
        generation, venue = self._serving.get(current.gateway, (-1, VenueState.UNKNOWN))
        return venue if generation == current.number else VenueState.UNKNOWN

    def wants_standby(self, current: Generation, now_s: float) -> bool:
        """Return whether a failover is due, as this node sees it. Call it at short intervals."""
        venue = self.venue(current)
        if venue is VenueState.CONNECTED:
            self._trouble = self._cut_off = None
            return False
        if self._trouble is None or self._trouble[0] != current.number:
            self._trouble = current.number, now_s
        waited_s = now_s - self._trouble[1]
        if current.gateway not in self._connected:
            return waited_s >= ABSENT_S
        if waited_s < CUT_OFF_S:
            return False
        if self._serving.get(current.gateway, (-1,))[0] == current.number:
            if venue is not VenueState.DOWN:  # still connecting or reconciling, which would take a standby as long
                return False
            if self._cut_off is None:
                self._cut_off = current.number
            if turns := current.number - self._cut_off:
                return turns < TURNS_MAX and waited_s >= TURN_S
        return True

    def reaches_gateway(self, current: Generation, now_s: float) -> bool:
        """Return whether this node could trade as leader: it reaches the appointed gateway or a possible successor."""
        return self.venue(current) is not VenueState.UNKNOWN or self.choose(current, now_s) is not None

    def choose(self, current: Generation, now_s: float) -> Candidacy | None:
        """Return the offer of the gateway that a leader should appoint now, or None."""
        offers = {gateway: offer for gateway, offer in self._offers.items() if offer.succeeds == current.number}
        if current.gateway in offers:  # the appointed gateway has restarted or resigned
            return offers[current.gateway]
        return offers[min(offers)] if offers and self.wants_standby(current, now_s) else None
