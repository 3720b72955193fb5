"""View renewal: how a replica that gave up a view alone comes to vote again (R9 of `net.consensus.simplex.core`).

A NULLIFY vote is final, so its voter abstains until the next view. If at most f nodes gave up view v, the others keep
committing and no next view comes. The nodes therefore move to view v + n, which has the same leader:

1. The abstaining node, once it receives the leader's messages again, gives up view v + n - 1 in advance.
2. Every node that sees both of its votes does the same, and keeps voting in v meanwhile.
3. A quorum of these *advance votes* starts view v + n, as any quorum of NULLIFY votes starts the following view.

This module only chooses when to cast NULLIFY votes, and the proofs never depend on that. They need three facts:

- A NULLIFY vote truthfully reports the node's votes in its view. An advance vote reports none, and the node has not
  been in that view. It is synced and kept at a checkpoint, so it binds a restarted node too.
- A node votes for no proposal in a view that it gave up. The returning node votes in v + n, never in v. If a renewal
  fails and view v + n - 1 is reached later, those that gave it up in advance abstain in it.
- A view's first block extends everything that may have been committed. Each voter checks a quorum of NULLIFY votes for
  every view from v to v + n - 1, as after n failed leaders.

A faulty node cannot change the leader this way, and its requests are rate-limited. Nor can it keep a faulty leader in
office, because a voter agrees only after the leader has committed what it owes.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from net.consensus.outbox import Outbox
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import BftViews
from net.consensus.submissions import Content

REQUESTS_BURST = 4
"""Number of renewals that one node may request in a row, before it must wait between them."""


class _TokenBucket:
    """Allows `REQUESTS_BURST` uses at once, and one more for each `interval_s` that passes."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._full_at = float("-inf")

    def take(self, now: float) -> bool:
        if self._full_at - now > (REQUESTS_BURST - 1) * self._interval_s:
            return False
        self._full_at = max(self._full_at, now) + self._interval_s
        return True


@dataclass(slots=True)
class _Attempt:
    """This node's progress in renewing one view."""

    view: int
    owed: set[Content] | None = None
    """The contents that the leader must commit before this node votes for the renewal; None until they are fixed."""


class ViewRenewal:
    """Decides when this node casts an advance vote, and resends the votes that a renewal needs."""

    def __init__(self, state: BftState, views: BftViews, settings: ConsensusSettings, out: Outbox) -> None:
        self._state = state
        self._views = views
        self._settings = settings
        self._out = out
        self._patience_s = 2 * settings.progress_timeout_s
        interval_s = settings.progress_timeout_max_s
        self._requested: defaultdict[int, _TokenBucket] = defaultdict(lambda: _TokenBucket(interval_s))
        self._attempt: _Attempt | None = None
        self.check_at: float | None = None
        """When `check` must be called next; None while no node has given up the current view."""

    def check(self, now: float) -> None:
        """Take the next step of a renewal if one is due. Call this on every tick, and after a NULLIFY vote arrives."""
        state = self._state
        if self._attempt is not None and self._attempt.view != state.view:
            self._attempt = None
            self.check_at = None
        if self._attempt is None:
            if state.nullifications.count(state.view) and state.voting:
                self._attempt = _Attempt(state.view)
                # Wait for further NULLIFY votes: a leader that f + 1 nodes give up is replaced, not renewed.
                self.check_at = now + 2 * self._settings.resend_interval_s
        elif self.check_at is not None and now >= self.check_at:
            self.check_at = now + self._settings.resend_interval_s
            # Relay the votes even if the view seems to end: a faulty node may have sent its vote only to this one.
            self._out.send_all(state.nullifications.votes(state.view))
            if self._is_renewable():
                self._advance(self._attempt, now)

    def _is_renewable(self) -> bool:
        """Return whether the current view goes on, as far as this node knows, without the nodes that gave it up."""
        state = self._state
        abstainers = self._voters_against(state.view)
        is_ending = state.leader in abstainers or len(abstainers) > state.faults
        return not is_ending and state.committed_view <= state.view

    def _voters_against(self, view: int) -> set[int]:
        return {vote.voter for vote in self._state.nullifications.votes(view)}

    def _advance(self, attempt: _Attempt, now: float) -> None:
        state = self._state
        ahead = state.view_before_renewal(state.view)
        # Relay the votes, so that a faulty node cannot start a renewal at only some of the nodes.
        self._resend(ahead)
        if state.nullifications.of(ahead, state.node) is None and self._agrees(attempt, ahead, now):
            self._views.nullify_in_advance(ahead, now)

    def _resend(self, ahead: int) -> None:
        """Broadcast the advance votes of the abstaining nodes and of this node."""
        state = self._state
        voters = self._voters_against(state.view) | {state.node}
        self._out.send_all(vote for vote in state.nullifications.votes(ahead) if vote.voter in voters)

    def _agrees(self, attempt: _Attempt, ahead: int, now: float) -> bool:
        """Return whether to cast the advance vote now. If so, count it against an abstaining node's limit."""
        state = self._state
        if state.nullified:
            # Without a link to the leader, this node would give up the renewed view as well.
            return self._views.hears_leader(now)
        if not self._has_leader_delivered(attempt, now):
            return False
        requesters = self._voters_against(state.view) & self._voters_against(ahead)
        return any(self._requested[node].take(now) for node in sorted(requesters))

    def _has_leader_delivered(self, attempt: _Attempt, now: float) -> bool:
        """Return whether the leader has committed what this node expected of it.

        A new view resets the timeouts, so a faulty leader could otherwise stall or censor forever through renewals.
        Submitters broadcast an omitted content once per progress timeout, so it is known after two of them.
        """
        state = self._state
        has_started = state.in_first_view or state.committed_view == state.view
        if not has_started or now < self._views.entered_at + self._patience_s:
            return False
        if attempt.owed is None:
            attempt.owed = set(state.wanted)
        attempt.owed.intersection_update(state.wanted)
        return not attempt.owed
