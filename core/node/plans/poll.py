"""Decides from the other followers' stances what a follower does whose plan differs from the leader's. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, auto

from core.model.state.plan_messages import Stance
from net.consensus.membership import byzantine_faults, byzantine_quorum


class Outcome(Enum):
    OUTVOTED = auto()
    """The leader and f followers computed the leader's plan, so an honest node did."""
    LEADER_DIFFERS = auto()
    """This node and f other followers computed this node's plan."""
    DIVERGENT = auto()
    """Neither plan has that support, so honest nodes disagree although they have the same prices."""
    PRICES_DIFFER = auto()
    """Neither plan has that support, but a bar may just have reached some nodes before the others."""


def stances_needed(voters: int) -> int:
    """Return how many stances make a quorum with the leader and this node.

    If the leader is faulty, at least f of them are honest. So it cannot make honest nodes that agree look divergent.
    """
    return byzantine_quorum(voters) - 2


def outcome_of(stances: Collection[Stance], voters: int) -> Outcome:
    """Return the outcome of at least `stances_needed` stances. OUTVOTED is final, even with fewer."""
    supporters_needed = max(1, byzantine_faults(voters))
    # This comes first, or two equal camps would replace each other's leaders for ever.
    if sum(each.shares_leaders for each in stances) >= supporters_needed:
        return Outcome.OUTVOTED
    if sum(each.shares_pollers for each in stances) >= supporters_needed:
        return Outcome.LEADER_DIFFERS
    if sum(each.has_pollers_prices for each in stances) < stances_needed(voters):
        return Outcome.PRICES_DIFFER
    return Outcome.DIVERGENT
