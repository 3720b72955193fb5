"""Counts how long a leader leaves its work undone. No I/O.

Time is counted in checks, most of which need a response from the gateway. So an outage, an overloaded machine or a
replay of the log stops the clock, and nothing that the leader chooses, such as a deadline or a view, affects it.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable
from enum import Enum
from typing import Final

from core.model.state.order_messages import AuditResult

LATE_CHECKS: Final = 5
"""A leader is replaced once it has been late at this many checks, with the same debt or with different ones."""
FORGIVEN_PER_CHECK: Final = 0.1
"""The lateness that is forgiven at a check if the leader owes nothing and has opened new orders."""
CALM_CHECKS: Final = 3_600
"""A lengthened grace returns to normal after this many checks at which the normal one would have been enough."""


class Lapse(Enum):
    """The reasons to replace a leader. The values are shown to the user."""

    STEPS = "it does not decide each step in time"
    WASTE = "its orders run out of time, or are vetoed for the way in which it proposes them"
    ORDERS = "it does not give committed orders and their opinions to the gateway in time"
    REPORTS = "it does not commit the gateway's reports in time, so exposure stays reserved"
    EXITS = "it does not send an order that is due"
    STOPS = "it does not place a stop that is due"
    GATEWAY = "it does not appoint the gateway that is waiting to trade"
    VETOES = "it keeps reserving exposure for orders that the other nodes veto"


class Account:
    """The current leader's debts of one kind."""

    def __init__(self) -> None:
        self.ages: dict[Hashable, int] = {}
        """The number of checks at which each debt has been found."""
        self._lateness = 0.0
        self._stretch = 1
        """The factor by which the grace is lengthened."""
        self._calm_checks = 0
        self._replaced: set[int] = set()
        """The leaders that were late under the current `_stretch`, and lost office."""

    def check(self, debts: Iterable[Hashable], grace: int, excused: Collection[Hashable] = ()) -> bool:
        """Replace the debts, and age all but the `excused`. Return whether the leader must be replaced."""
        self.ages = {debt: self.ages.get(debt, 0) for debt in debts}
        oldest = 0
        for debt in self.ages:
            if debt not in excused:
                self.ages[debt] += 1
                oldest = max(oldest, self.ages[debt])
        if oldest > grace:
            self._calm_checks = 0
        if oldest <= grace * self._stretch:
            return False
        self._lateness = min(LATE_CHECKS, self._lateness + 1)
        return self._lateness >= LATE_CHECKS

    def tick(self, *, has_traded: bool) -> None:
        if has_traded and not self.ages:
            self._lateness = max(0.0, self._lateness - FORGIVEN_PER_CHECK)
        self._calm_checks += 1
        if self._calm_checks == CALM_CHECKS:
            self._stretch = 1
            self._replaced.clear()

    def close(self, leader: int, faults: int) -> None:
        if self._lateness:
            self._replaced.add(leader)
        if len(self._replaced) > faults:  # One of them was honest, so the grace is too short.
            self._stretch *= 2
            self._replaced.clear()
        self.clear()

    def clear(self) -> None:
        self.ages = {}
        self._lateness = 0.0


class LeaderDebts:
    """One follower's record of what the leader owes. Each `grace` is the number of checks that a debt may last."""

    def __init__(self) -> None:
        self._orders = Account()
        self._reports = Account()
        self._exits = Account()
        self._stops = Account()
        self._appointment = Account()
        self._accounts = (self._orders, self._reports, self._exits, self._stops, self._appointment)
        self._awaited_reports: list[int] = []
        """The gateway's last report number at each audit, while the log lacks that report."""
        self._has_traded = False

    @property
    def is_clear(self) -> bool:
        return not any(account.ages for account in self._accounts)

    def replaced(self, leader: int, faults: int) -> None:
        """Start again, because `leader` has lost office in a swarm that tolerates `faults` faulty nodes."""
        for account in self._accounts:
            account.close(leader, faults)
        self._awaited_reports = []

    def begin_check(self, *, has_traded: bool, awaits_appointment: bool, grace: int) -> Lapse | None:
        """Count what needs no audit. `has_traded` says whether the leader has opened orders since the last check."""
        self._has_traded = has_traded
        for account in self._accounts:
            account.tick(has_traded=has_traded)
        if self._appointment.check([Lapse.GATEWAY] if awaits_appointment else [], grace):
            return Lapse.GATEWAY
        return None

    def settled(self) -> None:
        """Record a check at which no order has stayed open and no exit or stop is due."""
        for account in (self._orders, self._reports, self._exits, self._stops):
            account.ages = {}
        self._awaited_reports = []

    def audited(self, audit: AuditResult, *, last_report: int, exits: Iterable[int], grace: int) -> Lapse | None:
        """Compare the gateway's response with the log's `last_report`, and its instruments with due `exits`."""
        # An honest leader may wait for the venue before it does anything else, but then it opens no further orders.
        may_be_waiting = bool(audit.working) and not self._has_traded
        if may_be_waiting or not audit.is_ready:
            return None
        # A gateway with a new journal may have fewer reports than its predecessor had.
        self._awaited_reports = [each for each in self._awaited_reports if last_report < each <= audit.last_report]
        is_new = audit.last_report > max(self._awaited_reports, default=last_report)
        if is_new and len(self._awaited_reports) <= grace + LATE_CHECKS:
            self._awaited_reports.append(audit.last_report)
        unattempted = set(exits).difference(audit.attempted)
        found = {
            Lapse.ORDERS: self._orders.check(audit.missing, grace),
            Lapse.REPORTS: self._reports.check(self._awaited_reports, grace),
            Lapse.EXITS: self._exits.check(unattempted, grace, excused=set(audit.working)),
            Lapse.STOPS: self._stops.check(audit.due_stops, grace, excused=set(audit.working)),
        }
        return next((lapse for lapse, is_found in found.items() if is_found), None)
