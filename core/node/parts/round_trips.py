"""Passes the links' round-trip times to the replica, which chooses the route of its votes from them."""

from __future__ import annotations

from typing import Final

from core.market.live.quiet_period import QUIET
from core.runtime.session import GATEWAY_ID
from net.consensus.replica.core import Replica
from net.transport.endpoint import Endpoint

REPORT_INTERVAL_S: Final = 0.5
"""A busy link between hosts measures its round-trip time about this often."""


async def report_round_trips_forever(endpoint: Endpoint, replica: Replica) -> None:
    """Report in every mode, so that the choice is ready when Byzantine votes begin."""
    while True:
        await QUIET.sleep(REPORT_INTERVAL_S)
        links = endpoint.links(below=GATEWAY_ID)
        round_trips_s = {link.peer: link.round_trip_ms / 1e3 for link in links if link.round_trip_ms > 0}
        replica.observe_round_trips(round_trips_s, endpoint.round_trip_limits_s())
