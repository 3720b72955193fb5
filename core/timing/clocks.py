"""Relates the members' monotonic clocks to each other. All processes on one machine share a clock."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

DRIFT: Final = 1e-4
"""How fast the clocks of two machines are assumed to drift apart."""


class ClockOffset(NamedTuple):
    """How far one clock is ahead of a reference clock, give or take `error_ns`."""

    ahead_ns: int
    error_ns: int

    def narrowed(self, outward_ns: Iterable[int], inward_ns: Iterable[int]) -> ClockOffset:
        """Narrow the offset to the range in which no message arrives before it is sent.

        `outward_ns` has the time of receipt less the time of sending for each message from the reference, and
        `inward_ns` for each message to it. Each time is read from its own process's clock.
        """
        if not self.error_ns:
            return self
        highest_ns = min([self.ahead_ns + self.error_ns, *outward_ns])
        lowest_ns = -min([self.error_ns - self.ahead_ns, *inward_ns])
        # If the bounds contradict each other, as after a host's suspension, the error spans the contradiction.
        return ClockOffset((lowest_ns + highest_ns) // 2, abs(highest_ns - lowest_ns) // 2 + 1)


@dataclass(frozen=True, slots=True)
class MemberClock:
    """How far a member's monotonic clock is ahead of ours, give or take `error_ns`, as measured at `at_ns`."""

    ahead_ns: int
    error_ns: int
    at_ns: int

    @classmethod
    def measured(cls, sent_ns: int, their_ns: int, received_ns: int) -> MemberClock:
        """Estimate from one request. A reading between its sending and its response is taken for our own clock's."""
        if sent_ns <= their_ns <= received_ns:
            return cls(0, 0, received_ns)
        return cls(their_ns - (sent_ns + received_ns) // 2, (received_ns - sent_ns) // 2 + 1, received_ns)

    def error_at_ns(self, time_ns: int) -> int:
        """Return the possible error at a time on our clock. It grows with drift, unless the clock is our own."""
        return self.error_ns + int(DRIFT * abs(time_ns - self.at_ns)) if self.error_ns else 0

    def better(self, newer: MemberClock) -> MemberClock:
        """Return the more exact estimate; the newer one if they contradict each other, as after a reboot."""
        error_ns = self.error_at_ns(newer.at_ns)
        agrees = abs(self.ahead_ns - newer.ahead_ns) <= error_ns + newer.error_ns
        return self if agrees and error_ns < newer.error_ns else newer


class MemberClocks(dict[int, MemberClock]):
    """The best estimate of each member's clock, by peer id."""

    def measure(self, member: int, sent_ns: int, their_ns: int, received_ns: int) -> None:
        """Learn from a response in which the member's clock read `their_ns`."""
        clock = MemberClock.measured(sent_ns, their_ns, received_ns)
        self[member] = self.get(member, clock).better(clock)


def offset_from(clocks: Mapping[int, MemberClock], member: int, leader: int, leaders_ns: int) -> ClockOffset:
    """Estimate a member's offset from the leader's clock, at the time when that clock read `leaders_ns`."""
    if member == leader:
        return ClockOffset(0, 0)
    own = clocks[member]
    leaders = clocks[leader]
    our_ns = leaders_ns - leaders.ahead_ns
    return ClockOffset(own.ahead_ns - leaders.ahead_ns, own.error_at_ns(our_ns) + leaders.error_at_ns(our_ns))
