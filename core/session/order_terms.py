"""The fee and the deadline that a session's settings give its orders."""

from __future__ import annotations

from typing import Final

from core.model.state.cash import USUAL_FEE_PPM
from core.model.state.deadlines import Deadlines
from core.session.settings import Settings


def reserved_fee_ppm(settings: Settings, listed_ppm: int = USUAL_FEE_PPM) -> int:
    """Return the fee for which orders leave cash, in millionths. `listed_ppm` is a live market's public taker fee.

    An account at an outside venue may pay more than the public fee, and the nodes cannot read its rate.
    """
    if settings.venue_address:
        return 2 * max(listed_ppm, USUAL_FEE_PPM)
    if settings.venue_fee_bps >= 0:
        return round(settings.venue_fee_bps * 100)
    return max(listed_ppm, 0)


INSTRUMENT_MS: Final = 10
"""Added to the lifetime for each instrument, because a large market takes longer to decide and to send."""


def deadlines_of(settings: Settings, instruments: int) -> Deadlines:
    lifetime_ms = round(settings.order_lifetime_s * 1e3) + INSTRUMENT_MS * instruments
    return Deadlines(lifetime_ms, round(settings.clock_skew_max_ms))
