"""The time to the fill: how long the orders of a cycle took, and how they ended."""

from __future__ import annotations

import msgspec


class OrderTimes(msgspec.Struct, frozen=True, omit_defaults=True):
    """One time for each order of a cycle, from the cycle's start or, on a live market, from the close of its bar.

    Orders that were denied, or withdrawn by the kill switch, are left out: they were not meant to reach the venue.
    """

    filled_ms: tuple[float, ...] = ()
    """Until the gateway had the last fill, for orders that filled wholly or in part."""
    unfilled_ms: tuple[float, ...] = ()
    """Until the gateway had the response, for orders that the venue rejected or could not match."""
    expired_ms: tuple[float, ...] = ()
    """For orders that never reached the venue: their lifetime, or their age if that is longer."""
    waiting_ms: tuple[float, ...] = ()
    """For orders whose end was not known when the record was published: the same as for expired orders."""

    @property
    def all_ms(self) -> tuple[float, ...]:
        """The times of all orders. Statistics use these, so that losing an order cannot improve them."""
        return self.filled_ms + self.unfilled_ms + self.expired_ms + self.waiting_ms


class Acknowledgement(msgspec.Struct, frozen=True):
    """The times of the venue's first acknowledgement of an order of a live step."""

    step: int
    since_close_ms: float
    round_trip_ms: float
