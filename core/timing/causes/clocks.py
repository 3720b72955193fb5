"""Puts the members' evidence on the leader's clock."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from core.timing.causes.critical_path import ProcessRecord, refined_shift_ns
from core.timing.causes.evidence import VENUE_ID, Excerpt

DRIFT: Final = 1e-4
"""How fast the clocks of two machines are assumed to drift apart."""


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

    def better(self, newer: MemberClock) -> MemberClock:
        """Return the more exact estimate; the newer one if they contradict each other, as after a reboot."""
        error_ns = self.error_ns + int(DRIFT * (newer.at_ns - self.at_ns))
        agrees = abs(self.ahead_ns - newer.ahead_ns) <= error_ns + newer.error_ns
        return self if agrees and error_ns < newer.error_ns else newer


def on_leaders_clock(
    excerpts: Mapping[int, Excerpt],
    *,
    clocks: Mapping[int, MemberClock],
    names: Mapping[int, str],
    leader: int,
    gateway: int,
) -> dict[int, ProcessRecord]:
    """Return the record of each process that has an excerpt of one cycle. The leader must be among them."""
    records = {leader: ProcessRecord(names[leader], excerpts[leader], 0)}
    for member in sorted(excerpts.keys() - {leader, VENUE_ID}):
        shift_ns = clocks[leader].ahead_ns - clocks[member].ahead_ns
        records[member] = ProcessRecord(names[member], excerpts[member], shift_ns)
        if error_ns := clocks[member].error_ns + clocks[leader].error_ns:
            correction_ns = refined_shift_ns(records[leader], records[member], (leader, member))
            shift_ns += max(-error_ns, min(correction_ns, error_ns))
            records[member] = ProcessRecord(names[member], excerpts[member], shift_ns)
    if VENUE_ID in excerpts and gateway in records:  # The embedded venue runs on its gateway's machine.
        records[VENUE_ID] = ProcessRecord(names[VENUE_ID], excerpts[VENUE_ID], records[gateway].shift_ns, gateway)
    return records
