"""Versions of the rules by which the replicated state machine applies the entries of the log.

Rules 1 are those of release 0.1, with one tick and one lot for a whole market. Under rules 2 each instrument has its
own, and the state's hash covers them; what the account gains or loses by no order is in the portfolio; and the log
changes parameters of the user's own strategy, and holds the market's prices where a strategy names limit prices. Each
epoch names its rules (`net.consensus.epoch`), so every node changes to new ones at the same entry, and an old log
replays as it was decided. docs/consensus.md says how to add a version.
"""

from __future__ import annotations

from typing import Final

RULES_OF_OWN_UNITS: Final = 2
"""The first under which each instrument has its own tick and lot."""
NEWEST_RULES: Final = 2
"""The newest that this release knows; new sessions start with them."""


class UnknownRulesError(ValueError):
    """The rules began with a later release than this one."""


def check_known(rules: int) -> None:
    """Raises UnknownRulesError for rules that this release does not know."""
    if rules > NEWEST_RULES:
        raise UnknownRulesError(f"rules {rules} need a newer release; this one supports rules up to {NEWEST_RULES}")
