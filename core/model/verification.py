"""Whether a node compares the leader's orders with its own plan, or checks only their limits."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final


class Verification(StrEnum):
    """How one node checks the leader's orders. Members exchange the values, so they must not change."""

    PLANS = "plans"
    """The node signs only the plan that it has computed itself."""
    OUTVOTED = "outvoted"
    """The node's own plan has recently differed from one that the leader and other nodes computed."""
    DIVERGENT = "divergent"
    """Recently no other node shared this node's plan or the leader's, so this node checked only the limits."""
    BUILT_IN = "built-in"
    MEMORY = "memory"
    NEWS = "news"
    BOOKS = "books"
    OLD_RULES = "old rules"
    """Occurs only in the recordings of earlier releases."""

    @property
    def exemption(self) -> str:
        """Why the plans of this session are never compared; empty if they are."""
        return _EXEMPTIONS.get(self, "")


_EXEMPTIONS: Final = {
    Verification.BUILT_IN: "the built-in agents trade",
    Verification.MEMORY: "each node weights several agents by its own memory",
    Verification.NEWS: "the strategy reads news",
    Verification.BOOKS: "the strategy reads order books",
    Verification.OLD_RULES: "the session ran under older rules",
}


def refusal_prefix(step: int, leader: int) -> str:
    """Return the start of a follower's event about a refused plan. Monitors search stored events for it."""
    return f"step {step}: refusing the plan of node {leader}: "


def refused_leader(event_text: str) -> int | None:
    """Return the leader that an event with a `refusal_prefix` names; None for any other event."""
    found = re.match(r"step \d+: refusing the plan of node (\d{1,9}): ", event_text)
    return int(found[1]) if found else None
