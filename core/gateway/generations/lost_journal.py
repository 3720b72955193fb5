"""Detects a lost journal under log versions 1 and 2, which have no generations. No I/O.

Under those versions the gateway assumes that an order missing from its journal was never sent. That is false if the
journal ends before the log's last report, and further trading would send orders twice.
"""

from __future__ import annotations

from typing import Final

from net.consensus.membership import Membership, byzantine_faults

JOURNAL_LOST: Final = (
    "the gateway's journal ends before the log's last report, so orders could be sent twice; "
    "run `tradetui members rules` or restore the current journal, then `tradetui resume`"
)


class JournalCheck:
    """Tracks the nodes whose log holds more reports than the gateway's journal."""

    def __init__(self) -> None:
        self._ahead: set[int] = set()

    def hear(self, node: int, last_report: int, last_sequence: int) -> None:
        """Flag a node whose last report is ahead of the journal's. It stays flagged if the journal grows later."""
        if last_report > last_sequence:
            self._ahead.add(node)

    def refuses(self, node: int) -> bool:
        """Return whether this node's orders must be refused. A node that lies blocks only its own."""
        return node in self._ahead

    def must_halt(self, members: Membership) -> bool:
        """Return whether f + 1 voters are ahead of the journal."""
        return len(self._ahead.intersection(members.voters)) > byzantine_faults(len(members.voters))
